"""The store's clients, of this version and of the latest release, read what etcd's API has written at level 4."""

import os
import subprocess

import pytest
from cluster import PATIENCE, PROGRAM, prefix

EARLIER = os.environ.get("CORACLE_EARLIER", "")
MIB = 1 << 20

pytestmark = pytest.mark.skipif(not EARLIER, reason="needs the latest release in CORACLE_EARLIER")


def test_clients_of_the_store_list_long_keys_and_read_long_values(cluster):
    one, _ = cluster.form("--etcd-large")
    # More than one page of a listing.
    keys = [f"long/{number:03}".ljust(4096, "k") for number in range(100)]
    for key in keys:
        one.put(key, "short")
    one.put("large", value := "v" * (3 * MIB // 2))
    for program in PROGRAM, EARLIER:
        client = [program, "client", "--servers", cluster.address(1), "--timeout", "30s"]

        def run(*words, client=client):
            return subprocess.run([*client, *words], capture_output=True, text=True, timeout=PATIENCE)

        assert [line.split()[0] for line in run("list", "long/").stdout.splitlines()] == keys
        assert value in run("get", "large").stdout
        refused = run("get", keys[0])
        assert refused.returncode == 1 and "512 bytes" in refused.stderr
        revision = one.put(keys[0], "changed")
        one.put(keys[0], "short")
        watch = [*client, "watch", "--from", str(revision), "long/"]
        with subprocess.Popen(watch, stdout=subprocess.PIPE, text=True) as watcher:
            line = watcher.stdout.readline()
            watcher.kill()
        assert keys[0] in line and "changed" in line
    assert one.call("kv/deleterange", **prefix("long/"))["deleted"] == "100"

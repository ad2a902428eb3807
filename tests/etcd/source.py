"""A real etcd on loopback, for `coracle import` to copy."""

import os
import ssl
import subprocess
from collections.abc import Iterable
from pathlib import Path

from cluster import PATIENCE, PROGRAM, Cluster, Json, Server, encode, until

# tests/parts/lib/etcd.sh sets this.
ETCD_PROGRAMS = os.environ.get("ETCD_PROGRAMS", "etcd").split(":")
EVERYTHING = {"key": encode("\0"), "range_end": encode("\0")}


class Etcd:
    """One member, at the address of the cluster that will take its place."""

    def __init__(self, program: str, cluster: Cluster) -> None:
        self.program, self.folder, self.host = program, cluster.folder, cluster.host
        self.backup = self.folder / "etcd.backup"
        self.server = Server(self.host, 9, None)
        self.process: subprocess.Popen[bytes] | None = None

    def start(self, *flags: str, tls: ssl.SSLContext | None = None) -> Server:
        self.server = Server(self.host, 9, tls)
        url, peer = self.server.url, f"http://{self.host}:21009"
        common = f"""--name=only --data-dir={self.folder}/etcd --initial-cluster=only={peer} --max-txn-ops=5000
            --listen-peer-urls={peer} --initial-advertise-peer-urls={peer} --max-request-bytes=4000000
            --listen-client-urls={url} --advertise-client-urls={url}"""
        with open(self.folder / "etcd.log", "ab") as log:
            self.process = subprocess.Popen([self.program, *common.split(), *flags], stdout=log, stderr=log)
        until(lambda: self.server.call("kv/range", key=encode("absent")))
        return self.server

    def close(self) -> None:
        if self.process:
            self.process.kill()
            self.process.wait()

    def put_all(self, keys: Iterable[str], value: str = "", lease: int = 0) -> None:
        puts = [{"request_put": {"key": encode(key), "value": encode(value), "lease": lease}} for key in keys]
        for first in range(0, len(puts), 500):
            self.server.call("kv/txn", success=puts[first : first + 500])

    def command(self, *options: str | Path, endpoints: str = "") -> list[str | Path]:
        """The command that imports it, on a machine that is not set up unless the test writes coracle.toml."""
        environment = ("env", "-i", "TERM=xterm", f"CORACLE_CONFIG={self.folder}/coracle.toml")
        return [*environment, PROGRAM, "import", self.backup, "--endpoints", endpoints or self.server.url, *options]

    def copy(self, *options: str | Path, endpoints: str = "", stdin: str = "", status: int = 0) -> str:
        """Imports it, and returns all output. A failure must leave the file as it was."""
        before = self.backup.exists() and self.backup.read_bytes()
        command = self.command(*options, endpoints=endpoints)
        done = subprocess.run(command, input=stdin, capture_output=True, text=True, timeout=PATIENCE)
        assert done.returncode == status, done.stderr
        assert status == 0 or before == (self.backup.exists() and self.backup.read_bytes())
        return done.stderr + done.stdout


def dump(server: Server, **options: object) -> Json:
    return server.call("kv/range", "", **EVERYTHING, **options)


def revision(response: Json) -> int:
    return int(response["header"]["revision"])

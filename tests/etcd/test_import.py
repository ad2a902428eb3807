"""`coracle import` against real etcd servers."""

import json
import os
import pty
import re
import signal
import socket
import ssl
import subprocess
import termios
import threading
import time
from contextlib import closing, contextmanager, suppress

import pytest
from cluster import PATIENCE, PROGRAM, WITNESS, Refused, encode, until
from source import ETCD_PROGRAMS, Etcd, dump, revision
from test_certificates import context, issue
from test_operations import LEASE, hold, renew


@pytest.fixture(params=ETCD_PROGRAMS)
def etcd(request, cluster):
    with closing(Etcd(request.param, cluster)) as etcd:
        yield etcd


def restore(cluster, etcd, *options):
    """Restores the backup on the first server, and returns the second, which has joined."""
    cluster.run("restore", etcd.backup, "--data-dir", cluster.folder / "1")
    cluster.options = options
    cluster.start(1, [])
    for node in 2, WITNESS:
        cluster.start(node, ["--join", cluster.address(1)])
    cluster.settle()
    return cluster.servers[1]


def summary(cluster, etcd):
    return json.loads(cluster.run("inspect", "--json", etcd.backup))


@contextmanager
def relay(etcd, meanwhile):
    """Yields an endpoint that leads to etcd, and calls `meanwhile` after the first 100 KB from there."""

    def forward(source, sink, hook):
        passed = 0
        with suppress(OSError):
            while chunk := source.recv(1 << 16):
                passed += len(chunk)
                if hook and passed > 100_000:
                    hook, _ = None, hook()
                sink.sendall(chunk)
        with suppress(OSError):
            sink.shutdown(socket.SHUT_RDWR)

    def serve():
        with listener.accept()[0] as near, socket.create_connection((etcd.host, etcd.server.port)) as far:
            threading.Thread(target=forward, args=(near, far, None), daemon=True).start()
            forward(far, near, meanwhile)

    with socket.create_server((etcd.host, 0)) as listener:
        threading.Thread(target=serve, daemon=True).start()
        yield f"{etcd.host}:{listener.getsockname()[1]}"


def fill(etcd):
    """Stores a megabyte, which takes several pages."""
    etcd.put_all((f"k/{number:04}" for number in range(1000)), "v" * 1000)


def require_password(etcd):
    for words in (
        "user add root:se:cret",
        "role add root",
        "user grant-role root root",
        "user add narrow:other",
        "role add narrow",
        "role grant-permission narrow --prefix read k/",
        "user grant-role narrow narrow",
        "auth enable",
    ):
        subprocess.run(etcd.server.etcdctl(*words.split()), check=True, timeout=PATIENCE)


def test_keys_keep_their_revisions_and_versions_and_new_revisions_are_higher(cluster, etcd):
    old = etcd.start()
    etcd.put_all((f"k/{number}" for number in range(3000)), "first")
    for value in "second", "", "fourth":
        old.put("k/7", value)
    old.call("kv/deleterange", key=encode("k/8"))
    old.call("kv/put", key="/wD/", value="AP8A")
    old.put("l" * 4096, "v" * (3 << 19))
    old.call("lease/grant", ID=-5, TTL=600)
    etcd.put_all(["leased", "leased\0"], lease=-5)
    before = dump(old)
    old.call("kv/compaction", revision=revision(before))

    output = etcd.copy()
    assert "copied 3003 keys and 1 lease," in output and f"as of version {revision(before)} " in output
    assert "etcd-large" in output and "went on" not in output
    assert etcd.backup.stat().st_mode & 0o777 == 0o600
    restoring = [PROGRAM, "restore", etcd.backup, "--data-dir", cluster.folder / "drill"]
    assert "etcd-large" in subprocess.run(restoring, capture_output=True, text=True, check=True).stderr
    assert dump(old) == before

    new = restore(cluster, etcd, "--etcd-large")
    assert dump(new)["kvs"] == before["kvs"]
    (seven,) = new.call("kv/range", key=encode("k/7"))["kvs"]
    unchanged = {"key": seven["key"], "target": "MOD", "mod_revision": seven["mod_revision"]}
    written = new.call("kv/txn", compare=[unchanged], success=[{"request_put": {"key": seven["key"]}}])
    assert written["succeeded"] and revision(written) > revision(before)
    (after,) = new.call("kv/range", key=seven["key"])["kvs"]
    assert (after["create_revision"], after["version"]) == (seven["create_revision"], "5")
    with pytest.raises(Refused, match="compacted"):
        dump(new, revision=revision(before) - 1)
    with new.watch("k/", revision(before) - 1) as messages:
        assert int(next(messages)["compact_revision"]) > revision(before)


def test_leases_run_out_and_can_be_revoked_but_not_renewed(cluster, etcd):
    old = etcd.start()
    hold(old, "long")
    old.call("lease/grant", ID=8, TTL=15)
    etcd.put_all(["short"], lease=8)
    until(lambda: int(old.call("lease/timetolive", ID=LEASE)["TTL"]) < 597)
    assert "2 keys and 2 leases" in etcd.copy()

    new = restore(cluster, etcd)
    lease = new.call("lease/timetolive", ID=LEASE)
    assert 0 < int(lease["TTL"]) <= 597 and lease["grantedTTL"] == "600"
    assert renew(new) == 0
    with pytest.raises(Refused, match="lease not found"):
        new.call("kv/put", key=encode("more"), lease=LEASE)
    until(lambda: new.get("short") is None)
    assert new.get("long") == ""
    new.call("lease/revoke", ID=LEASE)
    assert new.get("long") is None


def test_changes_of_leased_keys_during_the_copy_are_left_out(cluster, etcd):
    old = etcd.start()
    fill(etcd)
    hold(old, "z/leased")
    before = dump(old)

    def change():
        old.call("kv/put", key=encode("z/added"), lease=LEASE)
        old.call("lease/revoke", ID=LEASE)

    with relay(etcd, change) as endpoint:
        output = etcd.copy(endpoints=endpoint)
    assert f"went on from revision {revision(before)} to {revision(before) + 2} " in output
    new = restore(cluster, etcd)
    until(lambda: new.get("z/leased") is None)
    assert dump(new)["kvs"] == before["kvs"][:-1]


def test_any_other_change_during_the_copy_saves_nothing(etcd):
    old = etcd.start()
    fill(etcd)
    hold(old, "z/leased")
    for key, change in (
        ("the key k/0998", lambda: old.put("k/0998", "changed")),
        ("the key k/added", lambda: old.put("k/added")),
        ("a key", lambda: old.call("kv/deleterange", key=encode("k/0999"))),
        ("a key", lambda: old.call("kv/put", key=encode("k/0997"), lease=LEASE)),
    ):
        with relay(etcd, change) as endpoint:
            assert f"but {key} has changed in etcd" in etcd.copy(endpoints=endpoint, status=1)
        assert not etcd.backup.exists()


def test_a_compaction_or_a_crash_during_the_copy_saves_nothing(etcd):
    old = etcd.start()
    fill(etcd)
    etcd.copy()
    with relay(etcd, lambda: old.call("kv/compaction", revision=old.put("later"))) as endpoint:
        assert "compacted; stop the clients" in etcd.copy(endpoints=endpoint, status=1)
    with relay(etcd, etcd.close) as endpoint:
        assert f"{endpoint}: the connection broke" in etcd.copy(endpoints=endpoint, status=1)


def test_all_that_does_not_fit_is_named(etcd):
    old = etcd.start()
    old.put("\0hidden")
    old.put("l" * 4097)
    old.put("large", "v" * ((3 << 19) + 1))
    old.call("lease/grant", ID=0xABC, TTL=600)
    etcd.put_all(map(str, range(4097)), lease=0xABC)
    output = etcd.copy("--store-bytes=1MiB", "--store-keys=4000", status=1)
    for text in (
        "4100 keys would fill a store of 4000: raise --store-keys",
        "bytes would fill a store of 1048576: raise --store-bytes",
        "the lease 0000000000000abc has 4097 keys",
        r'the key "\x00hidden" starts with a zero byte',
        'the value of "large" has 1572865 bytes',
        'lll"... has 4097 bytes',
    ):
        assert text in output
    etcd.put_all(f"\0{number}" for number in range(200))
    assert etcd.copy(status=1).endswith("and 104 more\n")


def test_the_limits_are_those_of_this_machine_and_reach_a_new_one(cluster, etcd):
    etcd.start()
    fill(etcd)
    etcd.copy("--store-bytes=100MiB")
    config = cluster.folder / "coracle.toml"
    place = f"--name=a --address={cluster.address(1)} --data-dir={cluster.folder}/1 --no-start"
    cluster.run("--config-file", config, "restore", etcd.backup, *place.split())
    assert 'store-bytes = "100MiB"' in config.read_text()
    config.write_text(config.read_text().replace("100MiB", "512KiB"))
    assert "would fill a store of 524288" in etcd.copy(status=1)


def test_an_empty_etcd_is_copied_with_a_warning(cluster, etcd):
    etcd.start()
    assert "those of the v2 API are not copied" in etcd.copy("--user=needless:password")
    assert restore(cluster, etcd).put("k") > 1


def test_a_password_comes_from_the_option_or_from_standard_input(cluster, etcd):
    hold(etcd.start(), "k/held")
    require_password(etcd)
    assert "pass --user" in etcd.copy(status=1)
    assert "invalid user ID or password" in etcd.copy("--user=root:wrong", status=1)
    assert "who may read all keys" in etcd.copy("--user=narrow:other", status=1)
    assert "standard input is empty" in etcd.copy("--user=root", status=1)
    etcd.copy("--user=root:se:cret")
    etcd.copy("--user=root", stdin="se:cret\n")
    assert summary(cluster, etcd)["keys"] == 1


def test_a_token_that_ends_during_the_copy_is_replaced(cluster, etcd):
    old = etcd.start()
    fill(etcd)
    require_password(etcd)
    token = old.call("auth/authenticate", name="root", password="se:cret")["token"]

    def end_tokens():
        old.call("auth/user/changepw", token, name="root", password="se:cret")

    with relay(etcd, end_tokens) as endpoint:
        etcd.copy("--user=root:se:cret", endpoints=endpoint)
    with pytest.raises(Refused, match="invalid auth token"):
        old.call("kv/range", token, key=encode("k"))
    assert summary(cluster, etcd)["keys"] == 1000


def test_a_terminal_hides_the_password_and_shows_a_bar(etcd):
    etcd.start()
    fill(etcd)
    require_password(etcd)
    screen, terminal = pty.openpty()
    termios.tcsetwinsize(terminal, (24, 100))
    shown = bytearray()

    def wait_for(pattern):
        while not re.search(pattern, shown):
            shown.extend(os.read(screen, 4096))

    with relay(etcd, lambda: wait_for(rb"\d+ of 1,000 keys")) as endpoint:
        command = etcd.command("--user=root", endpoints=endpoint)
        with subprocess.Popen(command, stdin=terminal, stdout=terminal, stderr=terminal) as process:
            os.close(terminal)
            wait_for(b"Password of root: ")
            os.write(screen, b"se:cret\n")
            assert process.wait(PATIENCE) == 0
    wait_for(b"saved")
    os.close(screen)
    assert b"copying etcd" in shown and b"cret" not in shown


def test_tls_verifies_etcd_and_presents_a_certificate(cluster, etcd):
    pki, foreign = issue(cluster, "pki"), issue(cluster, "foreign")
    # etcd's JSON gateway presents the server's certificate as a client, which needs one without a purpose.
    names = f"-subj /CN=etcd -addext subjectAltName=IP:{etcd.host} -addext basicConstraints=CA:FALSE"
    files = f"-CA {pki}/ca.crt -CAkey {pki}/ca.key -keyout {pki}/etcd.key -out {pki}/etcd.crt"
    subprocess.run(f"openssl req -x509 -newkey rsa:2048 -nodes {names} {files}".split(), check=True)
    flags = f"--cert-file={pki}/etcd.crt --key-file={pki}/etcd.key --client-cert-auth --trusted-ca-file={pki}/ca.crt"
    etcd.start(*flags.split(), tls=context(pki, pki / "app")).put("k")
    bare = etcd.server.url.removeprefix("https://")
    trust, identity = f"--cacert={pki}/ca.crt", (f"--cert={pki}/app.crt", f"--key={pki}/app.key")

    for options, endpoints, text in [
        ((), "", "needs --cacert"),
        ((), bare, "If it uses TLS, pass --cacert"),
        ((trust, *identity), f"http://{bare}", "is not encrypted"),
        ((trust,), "", "--cert"),
        ((trust, f"--cert={foreign}/app.crt", f"--key={foreign}/app.key"), "", "--cert"),
        ((f"--cacert={foreign}/ca.crt", *identity), "", "invalid peer certificate"),
        ((trust, identity[0], f"--key={foreign}/app.key"), "", "app.key: it is not the key of"),
        ((f"--cacert={pki}/app.key",), "", "app.key: it contains no certificate"),
        ((f"--cacert={pki}/absent",), "", "absent: No such file"),
    ]:
        assert text in etcd.copy(*options, endpoints=endpoints, status=1)
    etcd.copy(trust, identity[0], status=2)
    etcd.copy(trust, *identity, endpoints=bare)
    # Without extensions, OpenSSL before 3.2 issues a certificate of X.509 version 1.
    request = subprocess.check_output(f"openssl req -new -subj /CN=plain -key {pki}/etcd.key".split())
    sign = f"openssl x509 -req -CA {pki}/ca.crt -CAkey {pki}/ca.key -out {pki}/plain.crt"
    subprocess.run(sign.split(), input=request, check=True)
    etcd.copy(trust, f"--cert={pki}/plain.crt", f"--key={pki}/etcd.key")
    assert summary(cluster, etcd)["keys"] == 1


@pytest.mark.parametrize(
    ("key", "days", "name", "refusal"),
    [
        ("rsa:2048", 1, "", ""),
        ("rsa:2048", 0, "", "expired"),
        ("rsa:2048", 1, "192.0.2.1", "not valid for name"),
        ("ec -pkeyopt ec_paramgen_curve:P-521", 1, "", "P-521"),
    ],
)
def test_a_self_signed_certificate_is_trusted_by_itself(cluster, etcd, key, days, name, refusal):
    own = cluster.folder / "own"
    names = f"-subj /CN=etcd -addext subjectAltName=IP:{name or etcd.host} -addext basicConstraints=CA:TRUE"
    request = subprocess.check_output(f"openssl req -new -newkey {key} -nodes {names} -keyout {own}.key".split())
    sign = f"openssl x509 -req -key {own}.key -copy_extensions copy -days {days} -out {own}.crt"
    subprocess.run(sign.split(), input=request, check=True)
    # A certificate of zero days is valid in this second only.
    time.sleep(0 if days else 2)
    lax = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    lax.check_hostname, lax.verify_mode = False, ssl.CERT_NONE
    etcd.start(f"--cert-file={own}.crt", f"--key-file={own}.key", tls=lax).put("k")
    assert (refusal or "v2 API") in etcd.copy(f"--cacert={own}.crt", status=1 if refusal else 0)
    if not refusal:
        assert "--cacert must have" in etcd.copy(f"--cacert={issue(cluster, 'pki')}/ca.crt", status=1)


def test_members_that_do_not_answer_are_skipped_and_named(etcd):
    etcd.start()
    with socket.socket() as closed:
        closed.bind((etcd.host, 0))
        down = f"{etcd.host}:{closed.getsockname()[1]}"
        etcd.copy(endpoints=f"{down},{etcd.server.url}")
        etcd.process.send_signal(signal.SIGSTOP)
        output = etcd.copy("--timeout=1s", endpoints=f"{down},{etcd.server.url}", status=1)
    assert f"{down}: Connection refused" in output and f"{etcd.server.url}: no answer within 1s" in output


def test_many_keys_are_copied_exactly_in_split_ranges(cluster, etcd):
    old = etcd.start()
    etcd.put_all(f"/registry/{kind}/{number}" for kind in ("events", "pods") for number in range(12_000))
    etcd.copy()
    assert dump(restore(cluster, etcd, "--etcd-large"), count_only=True)["count"] == dump(old, count_only=True)["count"]


def run(cluster, *words, stdin=None):
    environment = {**os.environ, "CORACLE_CONFIG": ""}
    return subprocess.run(
        [PROGRAM, *words], stdin=stdin, capture_output=True, text=True, cwd=cluster.folder, env=environment
    )


def test_only_an_empty_file_or_a_backup_is_replaced(cluster, etcd):
    etcd.start()
    etcd.backup.write_text("notes")
    assert "is not a backup of coracle" in etcd.copy(status=1)
    etcd.backup.write_text("")
    assert "kept as" not in etcd.copy() + etcd.copy()
    done = run(cluster, "import", etcd.backup)
    assert done.returncode == 2 and "--endpoints" in done.stderr


def test_a_snapshot_is_left_alone_and_the_advice_imports_it(cluster, etcd):
    etcd.start().put("saved", "value")
    snapshot = cluster.folder / "snapshot.db"
    subprocess.run(etcd.server.etcdctl("snapshot", "save", str(snapshot)), check=True, timeout=PATIENCE)
    before = snapshot.read_bytes()
    for words in (
        ("import", snapshot),
        ("import", snapshot, "--endpoints", etcd.server.url),
        ("restore", snapshot, "--data-dir", "new"),
        ("restore", "-", "--data-dir", "new"),
    ):
        with snapshot.open("rb") as stdin:
            done = run(cluster, *words, stdin=stdin)
        assert done.returncode == 1 and "it is a snapshot of etcd" in done.stderr
    assert snapshot.read_bytes() == before
    etcd.close()

    advice = done.stderr.replace("127.0.0.1", etcd.host).replace("SNAPSHOT", snapshot.name)
    unpack, serve, copy = (line.split("(")[0].strip(" &").split()[1:] for line in advice.splitlines()[1:4])
    subprocess.run(["etcdctl", *unpack], check=True, cwd=cluster.folder, timeout=PATIENCE)
    etcd.process = subprocess.Popen([etcd.program, *serve], cwd=cluster.folder, stderr=subprocess.DEVNULL)
    until(lambda: run(cluster, *copy).returncode == 0)
    assert restore(cluster, etcd).get("saved") is not None

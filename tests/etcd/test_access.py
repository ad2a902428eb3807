"""Tokens, TLS, and who may serve the API."""

import asyncio
import secrets
import ssl
import subprocess

import aetcd
import grpc
import pytest
from cluster import PATIENCE, WITNESS, Refused, Server, encode

TOKEN = secrets.token_hex(16)


@pytest.fixture
def tokens(tmp_path):
    path = tmp_path / "tokens"
    path.touch(0o600)
    path.write_text(TOKEN)
    return "--http-token-file", str(path)


def test_json_and_grpc_need_a_token_and_tls(cluster, tokens, tmp_path):
    certificate, key = str(tmp_path / "certificate"), str(tmp_path / "key")
    request = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=test -addext".split()
    subprocess.run([*request, f"subjectAltName=IP:{cluster.host}", "-out", certificate, "-keyout", key], check=True)
    tls = ssl.create_default_context(cafile=certificate)
    one, two = cluster.form(*tokens, "--http-cert", certificate, "--http-key", key, tls=tls, token=TOKEN)

    for token, why in ("", "user name is empty"), ("wrong", "invalid auth token"):
        for path in "kv/put", "kv/range", "watch", "lease/keepalive":
            with pytest.raises(Refused, match=why):
                one.call(path, token, key=encode("k"))
    with pytest.raises(Refused, match="authentication failed"):
        one.call("auth/authenticate", name="any", password="wrong")
    token = one.call("auth/authenticate", name="any", password=TOKEN)["token"]
    two.call("kv/put", token, key=encode("k"), value=encode("secret"))
    assert one.call("cluster/member/list")["members"][1]["clientURLs"] == [two.url]
    with pytest.raises(Refused, match="(?i)https"):
        Server(one.host, one.node, None).call("kv/range", token, key=encode("k"))

    def get(*options):
        return subprocess.run(one.etcdctl("--cacert", certificate, *options, "get", "k"), capture_output=True)

    assert get(f"--user=any:{TOKEN}").stdout == b"k\nsecret\n"
    assert b"user name is empty" in get().stderr
    assert b"authentication failed" in get("--user=any:wrong").stderr


def test_a_library_watches_with_a_password(cluster, tokens):
    server, _ = cluster.form(*tokens, token=TOKEN)

    async def watch():
        async with aetcd.Client(server.host, server.port, username="any", password=TOKEN) as client:
            events = aiter(await client.watch(b"k"))
            await client.put(b"k", b"v")
            return (await anext(events)).kv.value

    assert asyncio.run(watch()) == b"v"


def test_a_connection_has_1024_calls_without_a_token(cluster, tokens):
    server, _ = cluster.form(*tokens, token=TOKEN)
    with grpc.insecure_channel(f"{server.host}:{server.port}") as channel:
        start = channel.unary_stream("/grpc.health.v1.Health/Watch")
        streams = [start(b"", timeout=PATIENCE) for _ in range(1024)]
        assert all(map(next, streams))
        with pytest.raises(grpc.RpcError, match="1,024 calls without a token"):
            next(start(b"", timeout=PATIENCE))


def test_authenticating_without_need_says_so(servers):
    with pytest.raises(Refused, match="authentication is not enabled"):
        servers[0].call("auth/authenticate", name="any", password=TOKEN)


def test_a_witness_refuses_to_serve(cluster):
    command = [*cluster.command(WITNESS), "--etcd", f"{cluster.host}:21103"]
    result = subprocess.run(command, capture_output=True, text=True, timeout=PATIENCE)
    assert result.returncode == 2 and "--witness" in result.stderr and "--etcd" in result.stderr

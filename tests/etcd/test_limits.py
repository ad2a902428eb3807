"""What happens at each limit."""

from itertools import islice

import grpc
import pytest
from aetcd import rpc
from cluster import PATIENCE, Refused, encode, prefix

MIB = 1 << 20


def test_a_transaction_has_128_operations(servers):
    puts = [{"request_put": {"key": encode(f"many/{number}")}} for number in range(129)]
    with pytest.raises(Refused, match="too many operations"):
        servers[0].call("kv/txn", success=puts)
    assert "count" not in servers[1].call("kv/range", **prefix("many/"))
    servers[0].call("kv/txn", success=puts[:128])
    assert servers[1].call("kv/range", **prefix("many/"))["count"] == "128"


def test_a_key_has_512_bytes_and_a_value_1_mib(servers):
    key, value = "k" * 512, "v" * MIB
    servers[0].put(key, value)
    for too_large in (key + "k", ""), (key, value + "v"):
        with pytest.raises(Refused, match="request is too large"):
            servers[0].put(*too_large)
    assert servers[1].get(key) == value


def test_a_full_store_refuses_puts_until_keys_are_deleted(cluster):
    one, two = cluster.form("--store-bytes", "64KiB")
    one.put("a", "v" * 40_000)
    puts = [{"request_put": {"key": encode(key), "value": encode("v" * 20_000)}} for key in "bc"]
    with pytest.raises(Refused, match="database space exceeded") as error:
        two.call("kv/txn", success=puts)
    assert error.value.code == 8 and two.get("b") is None
    two.call("kv/deleterange", key=encode("a"))
    assert two.call("kv/txn", success=puts)["succeeded"]


def test_a_stalled_watcher_catches_up(cluster):
    # More than a stream's 8 MiB of queued events, and less than the history's 16 MiB.
    cluster.form()
    server, _ = cluster.roles()
    options = [("grpc.http2.bdp_probe", 0)]
    with grpc.insecure_channel(f"{server.host}:{server.port}", options) as channel:
        create = rpc.WatchRequest(create_request=rpc.WatchCreateRequest(key=b"k", range_end=b"l"))
        stalled = rpc.WatchStub(channel).Watch(iter([create]), timeout=PATIENCE)
        assert next(stalled).created
        put = rpc.KVStub(grpc.insecure_channel(f"{server.host}:{server.port}")).Put
        written = [put(rpc.PutRequest(key=b"k%d" % it, value=bytes(MIB // 4))).header.revision for it in range(52)]
        revisions = (event.kv.mod_revision for response in stalled for event in response.events)
        assert list(islice(revisions, len(written))) == written
        latest = server.put("k")
        assert next(revisions) == latest


def test_a_lease_has_4096_keys(servers):
    lease = servers[0].call("lease/grant", TTL=600)["ID"]
    for batch in range(32):
        keys = (encode(f"leased/{batch}/{number}") for number in range(128))
        servers[0].call("kv/txn", success=[{"request_put": {"key": key, "lease": lease}} for key in keys])
    with pytest.raises(Refused, match="a lease can have at most 4096 keys"):
        servers[0].call("kv/put", key=encode("leased/more"), lease=lease)
    servers[0].call("lease/revoke", ID=lease)

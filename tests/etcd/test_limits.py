"""What happens at each limit."""

from itertools import islice

import grpc
import pytest
from aetcd import rpc
from cluster import PATIENCE, Refused, encode, prefix, until

MIB = 1 << 20


def test_a_transaction_has_128_operations(servers):
    puts = [{"request_put": {"key": encode(f"many/{number}")}} for number in range(129)]
    with pytest.raises(Refused, match="too many operations"):
        servers[0].call("kv/txn", success=puts)
    assert "count" not in servers[1].call("kv/range", **prefix("many/"))
    servers[0].call("kv/txn", success=puts[:128])
    assert servers[1].call("kv/range", **prefix("many/"))["count"] == "128"


def test_a_key_has_4_kib_and_a_value_one_and_a_half_mib(cluster):
    one, two = cluster.form("--etcd-large")
    until(lambda: cluster.level(1) == 4)
    key, value = "k" * 4096, "v" * (3 * MIB // 2)
    for server, other in (one, two), (two, one):
        server.put(key, value := value.swapcase())
        assert other.get(key) == value
    for too_large in (key + "k", ""), (key, value + "v"):
        with pytest.raises(Refused, match="request is too large"):
            one.put(*too_large)
    for node in 1, 2:
        with cluster.killed(node):
            pass
    assert until(lambda: two.get(key)) == value


@pytest.mark.parametrize("need", ["key", "value", "lease"])
def test_level_4_is_reached_by_the_first_request_that_needs_it(cluster, need):
    one, two = cluster.form()
    one.put("k" * 512, "v" * MIB)
    assert cluster.level(1) == 3
    if need == "key":
        one.put("k" * 513)
    elif need == "value":
        one.put("k", "v" * (MIB + 1))
        with pytest.raises(Refused, match="--etcd-large"):
            one.put("k", "v" * (3 * MIB // 2))
    else:
        assert one.call("lease/grant", ID=-7, TTL=600)["ID"] == "-7"
        two.call("kv/put", key=encode("k"), lease=-7)
        assert one.call("kv/range", key=encode("k"))["kvs"][0]["lease"] == "-7"
        assert two.call("lease/keepalive", ID=-7)["result"]["TTL"] == "600"
        one.call("lease/revoke", ID=-7)
        assert two.get("k") is None
        with pytest.raises(Refused, match="reserved"):
            one.call("lease/grant", ID=-(2**63), TTL=600)
    until(lambda: cluster.level(1) == 4)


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


def test_a_setting_limits_the_history(cluster):
    one, _ = cluster.form("--history-bytes", "24MiB")
    revisions = []
    for _ in range(30):
        answer = one.call("kv/put", key=encode("k"), value=encode("v" * MIB))
        revisions.append(answer["header"]["revision"])
    assert one.call("kv/range", key=encode("k"), revision=revisions[-20], count_only=True)["count"] == "1"
    with pytest.raises(Refused, match="compacted"):
        one.call("kv/range", key=encode("k"), revision=revisions[0])

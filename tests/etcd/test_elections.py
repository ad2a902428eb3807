"""The Lock and Election services."""

import subprocess
from concurrent.futures import ThreadPoolExecutor

import grpc
import pytest
from cluster import PATIENCE, Refused, decode, encode, prefix, result_of, until


@pytest.fixture
def pool():
    with ThreadPoolExecutor() as pool:
        yield pool


def grant(server):
    return server.call("lease/grant", TTL=600)["ID"]


def wait_for_line(server, name, length):
    until(lambda: int(server.call("kv/range", **prefix(f"{name}/")).get("count", 0)) == length)


def test_a_lock_passes_in_order_when_it_is_unlocked_or_its_lease_ends(servers, pool):
    one, two = servers
    leases = [grant(one) for _ in range(4)]
    held = one.call("lock/lock", name=encode("order"), lease=leases[0])
    assert decode(held["key"]) == f"order/{int(leases[0]):x}"
    assert two.call("lock/lock", name=encode("order"), lease=leases[0])["key"] == held["key"]
    waiting = []
    for lease in leases[1:]:
        waiting.append(pool.submit(two.call, "lock/lock", name=encode("order"), lease=lease))
        wait_for_line(one, "order", 1 + len(waiting))

    one.call("lease/revoke", ID=leases[2])
    with pytest.raises(Refused, match="session is expired"):
        waiting[1].result(PATIENCE)
    assert not waiting[0].done()
    one.call("lock/unlock", key=held["key"])
    waiting[0].result(PATIENCE)
    assert not waiting[2].done()
    one.call("lease/revoke", ID=leases[1])
    waiting[2].result(PATIENCE)
    with pytest.raises(Refused, match="lease not found"):
        one.call("lock/lock", name=encode("order"), lease=leases[1])


def test_a_cancelled_call_leaves_the_line_and_etcdctl_waits_in_the_same_one(servers):
    one, two = servers
    held = one.call("lock/lock", name=encode("shared"))
    with grpc.insecure_channel(f"{two.host}:{two.port}") as channel:
        call = channel.unary_unary("/v3lockpb.Lock/Lock").future(b"\x0a\x06shared")
        wait_for_line(one, "shared", 2)
        call.cancel()
        wait_for_line(one, "shared", 1)
    with subprocess.Popen(two.etcdctl("lock", "shared", "true")) as other:
        wait_for_line(one, "shared", 2)
        assert other.poll() is None
        one.call("lock/unlock", key=held["key"])
        assert other.wait(PATIENCE) == 0


def test_a_waiter_keeps_its_place_while_the_leader_dies(cluster, pool):
    cluster.form()
    leader, other = cluster.roles()
    held = leader.call("lock/lock", name=encode("lock"), lease=grant(leader))
    waiting = pool.submit(other.call, "lock/lock", name=encode("lock"), lease=grant(other))
    wait_for_line(other, "lock", 2)
    cluster.kill(leader.node)
    until(lambda: other.put("elected"))
    assert not waiting.done()
    other.call("lock/unlock", key=held["key"])
    assert waiting.result(PATIENCE)["key"] != held["key"]


def test_an_observer_sees_each_leader_and_each_proclamation(servers, pool):
    one, two = servers
    name = encode("president")
    with pytest.raises(Refused, match="election: no leader"):
        one.call("election/leader", name=name)
    first = one.call("election/campaign", name=name, lease=grant(one), value=encode("a"))["leader"]
    with two.post("election/observe", {"name": name}, {}) as response:
        values = (decode(result_of(line)["kv"]["value"]) for line in response)
        assert next(values) == "a"
        second = pool.submit(two.call, "election/campaign", name=name, lease=grant(two), value=encode("b"))
        wait_for_line(one, "president", 2)
        one.call("election/proclaim", leader=first, value=encode("a2"))
        assert two.call("election/leader", name=name)["kv"]["value"] == encode("a2") and not second.done()
        one.call("election/resign", leader=first)
        one.call("election/proclaim", leader=second.result(PATIENCE)["leader"], value=encode("b2"))
        assert [next(values) for _ in range(3)] == ["a2", "b", "b2"]
    for stale in first, first | {"rev": 0}:
        with pytest.raises(Refused, match="election: not leader"):
            one.call("election/proclaim", leader=stale, value=encode("late"))
    with pytest.raises(Refused, match="must be provided"):
        one.call("election/resign")

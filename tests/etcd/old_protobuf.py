"""python-etcd3, which needs an older protobuf than aetcd and so runs in a process of its own."""

import etcd3
import pytest


@pytest.fixture
def clients(servers):
    with etcd3.client(servers[0].host, servers[0].port) as a, etcd3.client(servers[1].host, servers[1].port) as b:
        yield a, b


def test_keys_and_nested_transactions(clients):
    a, b = clients
    assert a.put_if_not_exists("k", "one") and not b.put_if_not_exists("k", "two")
    build = b.transactions
    inner = build.txn([build.value("k") == "one"], [build.put("k", "three")], [])
    succeeded, responses = b.transaction([build.version("k") == 1], [inner, build.get("k")], [])
    assert succeeded and responses[1][0][0] == b"three"
    assert a.delete("k") and b.get("k") == (None, None)


def test_a_watch_sees_a_lease_end(clients):
    a, b = clients
    events, cancel = b.watch_prefix("leased/")
    lease = a.lease(600, lease_id=123)
    a.put("leased/k", "v", lease)
    assert lease.refresh()[0].TTL == 600 and list(b.get_lease_info(123).keys) == [b"leased/k"]
    lease.revoke()
    assert [type(next(events)) for _ in range(2)] == [etcd3.events.PutEvent, etcd3.events.DeleteEvent]
    cancel()


def test_a_replay_comes_in_one_response(clients):
    a, b = clients
    first, last = (a.put("replayed", value).header.revision for value in "ab")
    b.get("replayed")
    response = b.watch_once_response("replayed", start_revision=first)
    assert [it.mod_revision for it in response.events] == [first, last]


def test_a_watch_before_a_compaction_fails(clients):
    a, b = clients
    old, new = (a.put("compacted", value).header.revision for value in "ab")
    b.compact(new)
    with pytest.raises(etcd3.exceptions.RevisionCompactedError) as error:
        next(b.watch("compacted", start_revision=old)[0])
    assert error.value.compacted_revision == new


def test_lock(clients):
    first, second = (it.lock("lock", ttl=600) for it in clients)
    assert first.acquire() and not second.acquire(timeout=0)
    assert first.release() and second.acquire()
    assert not first.is_acquired()

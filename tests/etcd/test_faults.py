"""Histories and watches while servers are killed, paused and restarted."""

import random
import threading
import time
import uuid
from concurrent.futures import ThreadPoolExecutor

import grpc
import pytest
from aetcd import rpc
from cluster import PATIENCE, WITNESS, Refused, decode, encode, is_transient, until
from history import Operation, State, check

KEY = encode("register")
SMALL_LOG = "--log-entries", "64"


def read(server):
    response = server.call("kv/range", key=KEY)
    return State.of(response["kvs"][0]), int(response["header"]["revision"])


def perform(server, it):
    if not it.value:
        it.saw, _ = read(server)
        return
    put = {"key": KEY, "value": encode(it.value), "prev_kv": True}
    if it.expected is None:
        written = response = server.call("kv/put", **put)
    else:
        compare = [{"key": KEY, "target": "MOD", "mod_revision": it.expected}]
        otherwise = [{"request_range": {"key": KEY}}]
        response = server.call("kv/txn", compare=compare, success=[{"request_put": put}], failure=otherwise)
        if not response.get("succeeded"):
            it.saw = State.of(response["responses"][0]["response_range"]["kvs"][0])
            return
        written = response["responses"][0]["response_put"]
    it.saw = State.of(written["prev_kv"])
    it.wrote = State(it.saw.version + 1, int(response["header"]["revision"]), it.value)


def work(server, history, stop):
    revision = 1
    while not stop.wait(0.005):
        value = uuid.uuid4().hex
        it = Operation(
            time.monotonic(), **random.choice([{}, {"value": value}, {"value": value, "expected": revision}])
        )
        history.append(it)
        try:
            perform(server, it)
            it.ended, revision = time.monotonic(), (it.wrote or it.saw).revision
        except Exception as error:
            if not is_transient(error):
                raise
            it.was_refused = isinstance(error, ConnectionRefusedError) or "no leader" in str(error)
            stop.wait(0.05)


def follow(servers, state, seen, stop):
    """Resumes a watch at any of these servers, and reads again only after `compacted`."""
    after = state.revision
    while state.value != "last" and not stop.is_set():
        server = random.choice(servers)
        try:
            with server.watch("register", after + 1) as messages:
                for message in messages:
                    if message.get("canceled"):
                        assert int(message["compact_revision"]) > after + 1
                        state, after = read(server)
                        break
                    for event in message["events"]:
                        new = State.of(event["kv"])
                        assert new.version == state.version + 1 and new.revision > after
                        state, after = new, new.revision
                        seen.append(new)
                    if state.value == "last":
                        break
        except Exception as error:
            if not is_transient(error):
                raise
            stop.wait(0.05)


def test_histories_are_linearizable_and_watches_complete(cluster):
    servers = cluster.form(*SMALL_LOG)
    servers[0].put("register", "first")
    first, _ = read(servers[0])
    history, watched, stop, abort = [], [first], threading.Event(), threading.Event()

    def writes():
        return sum(bool(it.wrote) for it in history)

    def write_more(count, seconds=float("inf")):
        goal, deadline = writes() + count, time.monotonic() + seconds
        until(lambda: writes() >= goal or time.monotonic() > deadline or any(it.done() for it in workers))

    pool = ThreadPoolExecutor(9)
    try:
        watchers = [pool.submit(follow, it, first, watched, abort) for it in (servers[:1], servers[1:], servers)]
        workers = [pool.submit(work, server, history, stop) for server in servers * 3]
        for fault in cluster.killed, cluster.paused:
            for role in 0, 1, 0:
                write_more(30)
                with fault(cluster.roles()[role].node):
                    # A survivor that had not caught up yet rightly waits for the other server.
                    write_more(80, seconds=5)
                cluster.settle()
        with cluster.killed(1), cluster.killed(2), cluster.killed(WITNESS):
            pass
        write_more(30)
        stop.set()
        for worker in workers:
            worker.result()
        cluster.settle()
        history.append(Operation(time.monotonic(), value="last"))
        perform(servers[0], history[-1])
        for watcher in watchers:
            watcher.result(PATIENCE)
    finally:
        stop.set()
        abort.set()
        pool.shutdown(wait=False)
    check(history, watched)
    swaps = {bool(it.wrote) for it in history if it.expected and it.saw}
    assert swaps == {True, False} and len(watched) > 200


ONE, TWO = State(1, 10, "a"), State(2, 20, "b")
WRITE = Operation(1, 2, "b", saw=ONE, wrote=TWO)


@pytest.mark.parametrize(
    ("history", "why"),
    [
        ([WRITE, Operation(3, 4, saw=ONE)], "ended before"),
        ([WRITE, Operation(0, 0.5, saw=TWO)], "ended before"),
        ([WRITE, Operation(3, 4, "c", saw=ONE, wrote=State(2, 30, "c"))], "forked"),
        ([WRITE, Operation(3, 4, saw=State(3, 30, "b"))], "twice"),
        ([Operation(1, 2, "b", expected=5, saw=ONE, wrote=TWO)], "wrong revision"),
        ([Operation(1, value="b", was_refused=True), Operation(3, 4, saw=TWO)], "failed write"),
    ],
)
def test_the_checker_rejects(history, why):
    with pytest.raises(AssertionError, match=why):
        check(history, [ONE])


def test_an_open_watch_skips_nothing_silently_at_a_snapshot(cluster):
    cluster.form(*SMALL_LOG)
    leader, follower = cluster.roles()
    with follower.watch("k") as messages:
        with cluster.paused(follower.node):
            for number in range(150):
                until(lambda number=number: leader.put("k", str(number)))
        versions = []
        for message in messages:
            versions += [int(it["kv"]["version"]) for it in message.get("events", [])]
            if len(versions) >= 150:
                break
    assert versions == list(range(1, len(versions) + 1))
    assert len(versions) >= 150 or (message["canceled"] and message["compact_revision"])
    assert "continues from a snapshot" in cluster.log(follower.node)

    # A watch from a read's revision works, although the history begins at the snapshot.
    revision = int(until(lambda: follower.call("kv/range", key=encode("k")))["header"]["revision"])
    with follower.watch("new", revision) as messages:
        leader.put("new", "v")
        assert decode(next(messages)["events"][0]["kv"]["value"]) == "v"


def test_without_a_majority_only_streams_that_need_a_leader_end(cluster):
    server, other = cluster.form()
    create = rpc.WatchRequest(create_request=rpc.WatchCreateRequest(key=b"k"))
    with grpc.insecure_channel(f"{server.host}:{server.port}") as channel, server.watch("k") as patient:
        needy = rpc.WatchStub(channel).Watch(iter([create]), metadata=[("hasleader", "true")], timeout=PATIENCE)
        assert next(needy).created
        with cluster.killed(other.node), cluster.killed(WITNESS):
            with pytest.raises(grpc.RpcError, match="etcdserver: no leader"):
                next(needy)
            assert server.call("maintenance/status")["errors"] == ["etcdserver: no leader"]
            members = server.call("cluster/member/list")["members"]
            assert [it.get("clientURLs") for it in members] == [[server.url], [other.url], None]
            with pytest.raises(Refused, match="no leader"), server.watch("k", needs_leader=True):
                pass
        until(lambda: other.put("k", "back"))
        assert decode(next(patient)["events"][0]["kv"]["value"]) == "back"
        assert "errors" not in server.call("maintenance/status")

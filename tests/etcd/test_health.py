"""Probes, the status, progress notifications, and a store that fills up."""

import json
import urllib.error
import urllib.request

import grpc
import pytest
from cluster import PATIENCE, WITNESS, encode, result_of, until

SERVING, NOT_SERVING = b"\x08\x01", b"\x08\x02"


def get(server, path):
    try:
        with urllib.request.urlopen(server.url + path, timeout=PATIENCE) as response:
            return response.status, response.read().decode()
    except urllib.error.HTTPError as error:
        return error.code, error.read().decode()


def test_a_node_reports_the_versions_and_the_status_of_etcd_3_6(cluster):
    one, _ = cluster.form("--store-bytes", "100000")
    assert json.loads(get(one, "/version")[1]) == {"etcdserver": "3.6.15", "etcdcluster": "3.6.0", "storage": "3.6.0"}
    expected = {"version": "3.6.15", "storageVersion": "3.6.0", "dbSizeQuota": "100000", "downgradeInfo": {}}
    status = one.call("maintenance/status")
    assert {name: status.get(name) for name in expected} == expected
    with grpc.insecure_channel(f"{one.host}:{one.port}") as channel:
        encoded = channel.unary_unary("/etcdserverpb.Maintenance/Status")(b"")
    # Fields 11 to 13, which the tests' client libraries do not know.
    assert encoded.endswith(b"\x5a\x053.6.0" + b"\x60\xa0\x8d\x06" + b"\x6a\x00")


def test_an_empty_store_has_a_size_that_etcdctl_can_divide_by(cluster):
    cluster.start(1)
    status = until(lambda: cluster.servers[0].call("maintenance/status"))
    assert "leader" not in status
    assert int(status["dbSize"]) == int(status["dbSizeInUse"]) > 0


@pytest.mark.parametrize(
    ("method", "way"), [("KV/RangeStream", "with Range"), ("Maintenance/Downgrade", "coracle serves no method")]
)
def test_a_method_that_only_etcd_has_is_unimplemented(servers, method, way):
    with grpc.insecure_channel(f"{servers[0].host}:{servers[0].port}") as channel:
        with pytest.raises(grpc.RpcError, match=way) as refusal:
            next(channel.unary_stream(f"/etcdserverpb.{method}")(b"", timeout=PATIENCE))
        # Kubernetes falls back to Range on this code.
        assert refusal.value.code() == grpc.StatusCode.UNIMPLEMENTED


def test_a_node_without_a_majority_is_alive_but_not_ready(cluster):
    one, two = cluster.form()
    assert get(one, "/readyz") == get(one, "/readyz/linearizable_read") == (200, "ok\n")
    assert get(one, "/livez?verbose") == (200, "[+]serializable_read ok\nok\n")
    with grpc.insecure_channel(f"{one.host}:{one.port}") as channel:
        check = channel.unary_unary("/grpc.health.v1.Health/Check")
        states = channel.unary_stream("/grpc.health.v1.Health/Watch")(b"", timeout=PATIENCE)
        assert check(b"") == next(states) == SERVING
        with pytest.raises(grpc.RpcError, match="NOT_FOUND"):
            check(b"\x0a\x05other")
        with cluster.killed(two.node), cluster.killed(WITNESS):
            assert next(states) == check(b"") == NOT_SERVING
            status, text = get(one, "/readyz")
            assert status == 503 and "[-]linearizable_read failed" in text
            assert get(one, "/livez")[0] == 200
        assert next(states) == SERVING


def test_a_node_that_receives_a_snapshot_says_at_once_that_it_is_not_ready(cluster):
    cluster.form("--log-bytes", "64KiB", "--snapshot-chunks", "1")
    leader, follower = cluster.roles()
    with cluster.killed(follower.node):
        for key in range(100):
            until(lambda: leader.put(str(key), "v" * 10_000))  # noqa: B023
    until(lambda: cluster.status(follower.node)["counters"]["chunks_taken"] > 0 or None)
    status, text = get(follower, "/readyz")
    assert status == 503 and text.count("failed: coracle: this member is catching up") == 2, text
    status, text = get(follower, "/health")
    assert status == 503 and "this member is catching up" in text, text
    assert get(follower, "/livez")[0] == 200


def test_a_store_warns_before_it_is_full_and_is_not_ready_then(cluster):
    one, _ = cluster.form("--store-bytes", "100000")
    one.put("a", "v" * 81_000)
    until(lambda: "the store is 81 % full" in cluster.log(1))
    assert get(one, "/readyz")[0] == 200 and "alarms" not in one.call("maintenance/alarm")
    one.put("b", "v" * 18_000)
    status, text = get(one, "/readyz")
    assert status == 503 and "[-]store_space failed: coracle: the store is 99 % full" in text
    assert get(one, "/readyz?exclude=store_space")[0] == get(one, "/livez")[0] == 200
    assert one.call("maintenance/alarm")["alarms"] == [{"memberID": "1", "alarm": "NOSPACE"}]
    assert "NOSPACE" in one.call("maintenance/status")["errors"][0]
    one.call("kv/deleterange", key=encode("b"))
    until(lambda: get(one, "/readyz")[0] == 200)


def test_progress_comes_at_the_configured_interval(cluster):
    one, _ = cluster.form("--etcd-progress", "100ms")
    with one.post("watch", {"create_request": {"key": encode("idle"), "progress_notify": True}}, {}) as response:
        messages = map(result_of, response)
        assert next(messages)["created"]
        for _ in range(3):
            revision = one.put("other")
            assert "events" not in next(it for it in messages if int(it["header"]["revision"]) >= revision)

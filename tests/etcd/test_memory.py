"""Many clients ask for long responses at once, and the node stays near its budget."""

import http.client
import json
import re
from collections import defaultdict
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from functools import partial
from pathlib import Path

import pytest
from aetcd import rpc
from cluster import PATIENCE, Refused, encode, prefix, until
from google.protobuf.json_format import ParseDict
from test_connections import MIB, Connection

CLIENTS, KEYS, VALUE = 40, 20_480, "v" * 200
# The budget of 32 MiB, and what the allocator and the connections take beside it.
MOST = 80 * MIB


class GrpcCall:
    """Sends a request, and reads only on demand."""

    def __init__(self, server, path, body):
        method, request, self.response = {
            "kv/range": ("KV/Range", rpc.RangeRequest, rpc.RangeResponse),
            "kv/txn": ("KV/Txn", rpc.TxnRequest, rpc.TxnResponse),
            "watch": ("Watch/Watch", rpc.WatchRequest, rpc.WatchResponse),
        }[path]
        self.connection = Connection(server)
        self.connection.data = defaultdict(bytearray)
        self.stream = self.connection.open(method, ParseDict(body, request()))
        if path == "watch":
            self.message()

    def close(self):
        self.connection.close()

    def read(self):
        self.connection.h2.increment_flow_control_window(1 << 30, self.stream)
        self.connection.flush()
        return self.message()

    def message(self):
        data, headers = self.connection.data[self.stream], self.connection.headers[self.stream]

        def is_whole():
            return len(data) >= 5 + int.from_bytes(data[1:5], "big")

        self.connection.wait(lambda: is_whole() or b"grpc-status" in headers)
        if not is_whole():
            raise Refused({"message": headers[b"grpc-message"], "code": int(headers[b"grpc-status"])})
        end = 5 + int.from_bytes(data[1:5], "big")
        message = bytes(data[5:end])
        del data[:end]
        self.response.FromString(message)
        return message.count(VALUE.encode())


class JsonCall:
    """Like `GrpcCall`, for the JSON gateway."""

    def __init__(self, server, path, body):
        self.connection = http.client.HTTPConnection(server.host, server.port, timeout=PATIENCE)
        self.connection.request("POST", f"/v3/{path}", json.dumps(body).encode())
        self.response = None
        if path == "watch":
            self.read()

    def close(self):
        self.connection.close()

    def read(self):
        self.response = self.response or self.connection.getresponse()
        if self.response.status != 200:
            raise Refused(json.load(self.response))
        line = self.response.readline()
        if not line.endswith((b"}", b"}\n")):
            raise ConnectionResetError
        return line.count(encode(VALUE).encode())


def fill(server):
    for batch in range(0, KEYS, 128):
        puts = [{"key": encode(f"k/{it}"), "value": encode(VALUE)} for it in range(batch, batch + 128)]
        header = server.call("kv/txn", success=[{"request_put": put} for put in puts])["header"]
    return int(header["revision"])


def peak(process):
    (kibibytes,) = re.findall(r"VmHWM:\s*(\d+)", Path(f"/proc/{process.pid}/status").read_text())
    return int(kibibytes) << 10


def values(call, again):
    """Counts the values in a response. A call that stalls or waits for long is ended, and made again."""
    calls = [call]

    def attempt():
        with closing(calls.pop() if calls else again()) as it:
            return it.read()

    return until(attempt)


@pytest.mark.parametrize(
    "kind, case",
    [
        (GrpcCall, "range"),
        (JsonCall, "range"),
        (GrpcCall, "earlier range"),
        (GrpcCall, "transaction"),
        (GrpcCall, "writing transaction"),
        (GrpcCall, "watch"),
        (JsonCall, "resumed watch"),
    ],
)
def test_long_responses_wait_for_memory_before_they_are_built(cluster, kind, case):
    server, _ = cluster.form()
    revision = fill(server)
    everything = prefix("k/")
    read, write = {"request_range": everything}, {"request_put": {"key": encode("other")}}
    watch = {"create_request": {**everything, "start_revision": revision + 1, "prev_kv": True}}
    path, body = {
        "range": ("kv/range", everything),
        "earlier range": ("kv/range", {**everything, "revision": revision}),
        "transaction": ("kv/txn", {"success": [read]}),
        "writing transaction": ("kv/txn", {"success": [write, read]}),
        "watch": ("watch", watch),
        "resumed watch": ("watch", watch),
    }[case]
    if case in ("earlier range", "resumed watch"):
        server.call("kv/deleterange", **everything)
    server.put("small", "served")
    before = peak(cluster.processes[server.node])

    start = partial(kind, server, path, body)
    calls = [start() for _ in range(CLIENTS)]
    if case == "watch":
        server.call("kv/deleterange", **everything)
    # Nobody reads yet. These take their turns after the long calls, and need no memory.
    server.put("small", "still served")
    server.call("kv/range", **everything, revision=revision, count_only=True)
    assert server.get("small") == "still served"
    with ThreadPoolExecutor(CLIENTS) as pool:
        assert list(pool.map(partial(values, again=start), calls)) == [KEYS] * CLIENTS

    after = peak(cluster.processes[server.node])
    print(f"peak memory: from {before // MIB} to {after // MIB} MiB")
    assert after - before < MOST


def test_a_response_that_is_too_long_is_refused_before_it_is_built(cluster):
    server, _ = cluster.form()
    fill(server)
    before = peak(cluster.processes[server.node])
    with pytest.raises(Refused, match="exceeds 1 GiB"):
        server.call("kv/txn", success=[{"request_range": prefix("k/")}] * 128)
    assert peak(cluster.processes[server.node]) - before < MOST


def test_modest_responses_do_not_wait_for_other_clients(cluster):
    server, _ = cluster.form()
    fill(server)
    server.put("modest", "m" * 20_000)
    # Each pair would be disconnected only after two seconds, and the next would take its place.
    calls = [GrpcCall(server, "kv/range", prefix("k/")) for _ in range(CLIENTS)]
    assert server.get("modest") == "m" * 20_000
    assert calls[0].read() == KEYS, "it was served before the first of them lost its memory"
    for call in calls:
        call.close()


def test_a_stalled_watch_is_not_disconnected_for_the_memory_of_ranges(cluster):
    server, _ = cluster.form()
    fill(server)
    with closing(GrpcCall(server, "watch", {"create_request": {"key": encode("long")}})) as paused:
        server.put("long", VALUE * 1000)
        calls = [GrpcCall(server, "kv/range", prefix("k/")) for _ in range(4)]
        # The last gets its turn once an earlier one is disconnected.
        assert calls[-1].read() == KEYS
        assert paused.read() == 1000
        for call in calls:
            call.close()

"""Clients that stall, cancel, flood or misname the server, and the service of others meanwhile."""

import socket
import struct
import threading
from collections import defaultdict
from contextlib import ExitStack, closing
from itertools import islice

import grpc
import h2.connection
import h2.events
import pytest
from aetcd import rpc
from cluster import PATIENCE, encode

KIB, MIB = 1 << 10, 1 << 20
CANCEL = 8


class Connection:
    """gRPC on bare HTTP/2. It reads only on demand, and never renews a stream's window."""

    def __init__(self, server):
        self.socket = socket.create_connection((server.host, server.port), PATIENCE)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.h2 = h2.connection.H2Connection()
        self.h2.initiate_connection()
        self.h2.increment_flow_control_window(1 << 30)
        self.data, self.headers = defaultdict(bytes), defaultdict(dict)
        self.flush()
        self.wait(lambda: self.h2.outbound_flow_control_window > MIB)

    def close(self):
        self.socket.close()

    def flush(self):
        self.socket.sendall(self.h2.data_to_send())

    def open(self, method, *messages, is_last=True, authority="localhost"):
        stream = self.h2.get_next_available_stream_id()
        target = {":method": "POST", ":scheme": "http", ":path": f"/etcdserverpb.{method}", ":authority": authority}
        self.h2.send_headers(stream, [*target.items(), ("content-type", "application/grpc")])
        for message in map(lambda it: it.SerializeToString(), messages):
            self.h2.send_data(stream, struct.pack(">BI", 0, len(message)) + message)
        if is_last:
            self.h2.end_stream(stream)
        self.flush()
        return stream

    def wait(self, holds):
        while not holds():
            if not (received := self.socket.recv(MIB)):
                raise ConnectionResetError
            for event in self.h2.receive_data(received):
                assert not isinstance(event, h2.events.ConnectionTerminated | h2.events.StreamReset), event
                if isinstance(event, h2.events.DataReceived):
                    self.data[event.stream_id] += event.data
                elif isinstance(event, h2.events.ResponseReceived | h2.events.TrailersReceived):
                    self.headers[event.stream_id] |= dict(event.headers)
            self.flush()

    def expect(self, stream, text=b""):
        self.wait(lambda: self.data[stream] and text in self.data[stream])


def create(key):
    return rpc.WatchRequest(create_request=rpc.WatchCreateRequest(key=key))


def test_a_client_that_stops_reading_does_not_hold_up_others(cluster):
    server, _ = cluster.form()
    for number in range(17):
        server.put(f"a/{number}", "x" * MIB)
    server.put("small", "x" * 300 * KIB)
    everything = rpc.RangeRequest(key=b"a/", range_end=b"a0")
    with closing(Connection(server)) as first, closing(Connection(server)) as second:
        first.expect(first.open("KV/Range", everything))
        for _ in range(8):
            first.open("KV/Range", everything)
        assert len(server.get("small")) == 300 * KIB
        # All of its calls together had only half of the memory, so it may stay.
        first.expect(first.open("KV/Range", rpc.RangeRequest(key=b"absent")))

        second.expect(second.open("KV/Range", everything))
        assert len(server.get("small")) == 300 * KIB
        with pytest.raises(ConnectionError):
            for connection in first, second:
                connection.expect(connection.open("KV/Range", rpc.RangeRequest(key=b"absent")))


def test_a_client_that_stops_sending_does_not_hold_up_others(servers):
    with closing(Connection(servers[0])) as stalled:
        for _ in range(200):
            stream = stalled.open("KV/Put", is_last=False)
            for _ in range(2):
                stalled.h2.send_data(stream, bytes(16 * KIB))
        stalled.expect(stalled.open("KV/Range", rpc.RangeRequest(key=b"absent")))
        servers[0].put("upload", "x" * 100 * KIB)


def test_calls_that_time_out_during_a_stall_leave_the_connection_open(cluster):
    cluster.form()
    _, server = cluster.roles()
    with closing(Connection(server)) as client:
        watch = client.open("Watch/Watch", create(b"key"), is_last=False)
        client.expect(watch)
        with cluster.paused(server.node):
            for _ in range(1000):
                client.h2.reset_stream(client.open("KV/Range", rpc.RangeRequest(key=b"key")), CANCEL)
            client.flush()
        cluster.settle()
        server.put("key", "afterwards")
        client.expect(watch, b"afterwards")


def test_any_authority_is_accepted(servers):
    servers[0].put("authority", "hello")
    names = ["#initially=[http://10.0.0.1:2379]", "10.0.0.1:2379,10.0.0.2:2379", "https://db1:2379", "db1"]
    # Enough to turn the table of headers over several times.
    names += [f"#initially=[10.0.0.{number}:2379;10.0.1.{number}:2379]" for number in range(200)]
    with closing(Connection(servers[0])) as client:
        for name in names:
            for authority in name, names[0]:
                client.expect(
                    client.open("KV/Range", rpc.RangeRequest(key=b"authority"), authority=authority), b"hello"
                )
    with grpc.insecure_channel("ipv4:///" + ",".join(f"{it.host}:{it.port}" for it in servers)) as channel:
        assert rpc.KVStub(channel).Range(rpc.RangeRequest(key=b"authority"), timeout=PATIENCE).count == 1


def test_a_stream_beyond_the_limit_is_refused_and_other_calls_go_on(servers):
    with ExitStack() as stack:
        options = [("grpc.use_local_subchannel_pool", 1)]
        channel = stack.enter_context(grpc.insecure_channel(f"{servers[0].host}:{servers[0].port}", options))
        # A call with a single request needs no thread in the client.
        start = channel.unary_stream(
            "/etcdserverpb.Watch/Watch", rpc.WatchRequest.SerializeToString, rpc.WatchResponse.FromString
        )
        streams = [start(create(b"calls/%d" % it), timeout=2 * PATIENCE) for it in range(16_384)]
        assert all(next(it).created for it in streams)
        with pytest.raises(grpc.RpcError, match="16,384 open streams"):
            next(start(create(b"calls"), timeout=PATIENCE))
        rpc.KVStub(channel).Put(rpc.PutRequest(key=b"calls/7", value=b"late"), timeout=PATIENCE)
        assert next(streams[7]).events[0].kv.value == b"late"


def test_events_pass_pipelined_creations_and_a_connection_has_half_of_the_watches(servers):
    server = servers[1]
    creations = b"".join(b'{"create_request":{"key":"%s"}}' % encode(f"flood/{it}").encode() for it in range(32_769))
    with socket.create_connection((server.host, server.port), PATIENCE) as client, client.makefile("rb") as lines:
        head = b"POST /v3/watch HTTP/1.1\r\nhost: localhost\r\ncontent-length: %d\r\n\r\n" % len(creations)
        client.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 4 * MIB)
        sender = threading.Thread(target=client.sendall, args=[head + creations])
        sender.start()
        results = (line for line in lines if line.startswith(b'{"result"'))
        next(results)
        server.put("flood/0")
        rest = list(islice(results, 32_769))
        sender.join()
        (place,) = (place for place, line in enumerate(rest) if b"events" in line)
        assert place < 32_000
        assert [b"limit of 32,768 watches" in line for line in rest[-2:]] == [False, True]
        with server.watch("flood/"):
            pass

"""Fragments, and the limits on streams."""

import json
from itertools import islice

import grpc
import pytest
from aetcd import rpc
from cluster import PATIENCE, Refused, encode, result_of

KIB, MIB = 1 << 10, 1 << 20


def connect(server):
    """Opens a connection of its own; by default, channels to one address share one."""
    options = [("grpc.use_local_subchannel_pool", 1), ("grpc.max_receive_message_length", 16 * MIB)]
    return grpc.insecure_channel(f"{server.host}:{server.port}", options)


def create(**fields):
    return rpc.WatchRequest(create_request=rpc.WatchCreateRequest(**fields))


def watch(channel, *requests):
    return rpc.WatchStub(channel).Watch(iter(requests), timeout=PATIENCE)


def test_a_large_revision_is_fragmented_only_on_request(servers):
    keys = [b"fragments/%d" % it for it in range(5)]
    everything = {"key": b"fragments/", "range_end": b"fragments0"}
    with connect(servers[0]) as channel:
        store = rpc.KVStub(channel)
        for key in keys:
            store.Put(rpc.PutRequest(key=key, value=key[-1:] * 400 * KIB))
        whole = watch(channel, create(**everything, prev_kv=True))
        live = watch(channel, create(**everything, prev_kv=True, fragment=True))
        assert next(whole).created and next(live).created
        revision = store.DeleteRange(rpc.DeleteRangeRequest(**everything)).header.revision
        replayed = watch(channel, create(**everything, prev_kv=True, fragment=True, start_revision=revision))
        assert next(replayed).created

        response = next(whole)
        assert not response.fragment
        assert [(it.kv.key, it.prev_kv.value) for it in response.events] == [(it, it[-1:] * 400 * KIB) for it in keys]
        for stream in live, replayed:
            parts = list(islice(stream, 3))
            assert [it.fragment for it in parts] == [True, True, False]
            assert all(it.ByteSize() <= MIB and it.header.revision == revision for it in parts)
            assert [event for it in parts for event in it.events] == list(response.events)


def test_an_event_larger_than_a_fragment_arrives_whole(servers):
    with connect(servers[0]) as channel:
        put = rpc.KVStub(channel).Put
        put(rpc.PutRequest(key=b"oversize", value=b"a" * MIB))
        stream = watch(channel, create(key=b"oversize", prev_kv=True, fragment=True))
        assert next(stream).created
        put(rpc.PutRequest(key=b"oversize", value=b"b" * MIB))
        response = next(stream)
        assert not response.fragment
        assert [(it.prev_kv.value, it.kv.value) for it in response.events] == [(b"a" * MIB, b"b" * MIB)]


def padded(request, size):
    """Encodes a request in exactly `size` bytes, with the help of an unknown field."""
    encoded = request.SerializeToString()
    length = size - len(encoded) - 3
    return encoded + bytes([15 << 3 | 2, length & 0x7F | 0x80, length >> 7]) + bytes(length)


@pytest.mark.parametrize(
    ("method", "message"),
    [("Watch/Watch", create(key=b"k")), ("Lease/LeaseKeepAlive", rpc.LeaseKeepAliveRequest(ID=1))],
    ids=["watch", "keep-alive"],
)
def test_a_request_on_a_grpc_stream_has_16_kib(servers, method, message):
    with connect(servers[0]) as channel:
        call = channel.stream_stream(f"/etcdserverpb.{method}")
        # The limit is for each request, not for their sum.
        fitting = call(iter([padded(message, 16 * KIB)] * 3), timeout=PATIENCE)
        assert len(list(islice(fitting, 3))) == 3
        with pytest.raises(grpc.RpcError, match="too large"):
            next(call(iter([padded(message, 16 * KIB + 1)]), timeout=PATIENCE))


@pytest.mark.parametrize(
    ("path", "message"),
    [("watch", {"create_request": {"key": encode("k")}}), ("lease/keepalive", {"ID": 1})],
    ids=["watch", "keep-alive"],
)
def test_a_request_on_a_json_stream_has_16_kib(servers, path, message):
    def send(size):
        padding = "x" * (size - len(json.dumps({**message, "padding": ""})))
        with servers[0].post(path, {**message, "padding": padding}, {}) as response:
            return result_of(response.readline())

    assert "header" in send(16 * KIB)
    with pytest.raises(Refused, match="request is too large"):
        send(16 * KIB + 1)

"""aetcd, etcd3gw and Node's etcd3. Each test uses both servers."""

import asyncio
import subprocess
from pathlib import Path

import aetcd
import etcd3gw
import pytest
from cluster import until


def with_aetcd(test):
    async def connected(one, two):
        async with aetcd.Client(one.host, one.port) as a, aetcd.Client(two.host, two.port) as b:
            await test(a, b)

    return lambda servers: asyncio.run(connected(*servers))


@with_aetcd
async def test_aetcd_keys(a, b):
    written = await a.put(b"aetcd/k/1", b"\xff\0")
    read = await b.get(b"aetcd/k/1")
    assert (read.value, read.mod_revision, read.version) == (b"\xff\0", written.header.revision, 1)
    assert await b.replace(b"aetcd/k/1", b"\xff\0", b"new")
    assert not await a.replace(b"aetcd/k/1", b"\xff\0", b"newer")
    await a.put(b"aetcd/k/2", b"last")
    assert [it.value for it in await b.get_prefix(b"aetcd/k/", sort_order="descend")] == [b"last", b"new"]
    assert (await b.delete_prefix(b"aetcd/k/")).deleted == 2


@with_aetcd
async def test_aetcd_watches_a_lease_expire(a, b):
    watch = await b.watch(b"aetcd/leased", prev_kv=True)
    lease = await a.lease(3)
    await a.put(b"aetcd/leased", b"v", lease=lease)
    assert (await b.refresh_lease(lease.id)).TTL == 3
    events = aiter(watch)
    put, deleted = await anext(events), await anext(events)
    assert (put.kind, put.kv.lease) == (aetcd.EventKind.PUT, lease.id)
    assert (deleted.kind, deleted.prev_kv.value) == (aetcd.EventKind.DELETE, b"v")
    assert await lease.remaining_ttl() == -1


@with_aetcd
async def test_aetcd_lock(a, b):
    first, second = a.lock(b"aetcd"), b.lock(b"aetcd")
    assert await first.acquire()
    assert not await second.acquire(timeout=0)
    await first.release()
    assert await second.acquire() and not await first.is_acquired()


@pytest.fixture
def gateways(servers):
    return [etcd3gw.client(it.host, it.port) for it in servers]


def test_etcd3gw_keys(gateways):
    a, b = gateways
    assert a.create("gw/k/1", "one") and not b.create("gw/k/1", "two")
    assert b.replace("gw/k/1", "one", "three")
    assert [value for value, _ in a.get_prefix("gw/k/")] == [b"three"]
    assert a.delete("gw/k/1") and not b.delete("gw/k/1")


def test_etcd3gw_watches_a_lease_end(servers, gateways):
    a, b = gateways
    events, cancel = b.watch("gw/leased", start_revision=servers[0].put("gw/start"))
    try:
        lease = a.lease(600)
        a.put("gw/leased", "v", lease)
        assert (lease.refresh(), lease.keys()) == (600, [b"gw/leased"])
        assert next(events)["kv"]["value"] == b"v"
        lease.revoke()
        assert next(events)["type"] == "DELETE"
    finally:
        cancel()


def test_etcd3gw_lock(gateways):
    first, second = (it.lock("gw", ttl=600) for it in gateways)
    assert first.acquire() and not second.acquire()
    assert first.release() and until(second.acquire)
    assert not first.is_acquired()


@pytest.mark.parametrize("case", ["keys", "lease", "lock", "watch", "election", "memory"])
def test_node(servers, case):
    subprocess.run(["node", Path(__file__).with_name("etcd3.js"), case, *(it.url for it in servers)], check=True)

"""What watchers and lease holders see while an operator changes the cluster."""

import shutil
from contextlib import closing

import pytest
from cluster import PATIENCE, WITNESS, Cluster, Refused, Server, decode, encode, result_of, until

LEASE = 7


def hold(server, key, token=""):
    server.call("lease/grant", token, ID=LEASE, TTL=600)
    server.call("kv/put", token, key=encode(key), lease=LEASE)


def renew(server, token=""):
    """Returns the new time to live, which is 0 if the lease has ended."""

    def attempt():
        with server.post("lease/keepalive", {"ID": LEASE}, {"authorization": token} if token else {}) as response:
            return result_of(response.readline())

    return int(until(attempt).get("TTL", 0))


def changes(message):
    return [(it.get("type", "PUT"), decode(it["kv"]["key"])) for it in message["events"]]


def urls(server):
    return [url for it in server.call("cluster/member/list")["members"] for url in it.get("clientURLs", [])]


def test_watches_and_leases_outlive_the_replacement_of_the_leader(cluster):
    cluster.form()
    old, kept = cluster.roles()
    new = Server(cluster.host, 4, None)
    hold(old, "k/held")
    with old.watch("k/") as ending, kept.watch("k/") as lasting:
        cluster.start(new.node, ["--join", cluster.address(kept.node)])
        until(lambda: new.url in urls(kept))
        until(lambda: not any(it.get("isLearner") for it in kept.call("cluster/member/list")["members"]))
        assert renew(new) == 600
        revision = new.put("k/added")
        assert changes(next(ending)) == changes(next(lasting)) == [("PUT", "k/added")]

        cluster.run("member", "remove", str(old.node), "--servers", cluster.address(kept.node), "--timeout", "30s")
        with pytest.raises(Refused, match="stopped"):
            next(ending)
        assert cluster.processes[old.node].wait(PATIENCE) == 0
        del cluster.processes[old.node]
        until(lambda: urls(kept) == [kept.url, new.url])

        assert renew(kept) == renew(new) == 600
        kept.call("lease/revoke", ID=LEASE)
        with new.watch("k/", revision + 1) as resumed:
            assert changes(next(resumed)) == changes(next(lasting)) == [("DELETE", "k/held")]


def test_watches_and_leases_outlive_the_rotation_of_the_key(cluster, tmp_path):
    old = cluster.run("key", "new")
    cluster.key_file = tmp_path / "key"

    def install(*keys):
        """Replaces the key file, and returns the first key's token."""
        draft = tmp_path / "draft"
        draft.touch(0o600)
        draft.write_text("".join(keys))
        draft.replace(cluster.key_file)
        return cluster.run("key", "http").strip()

    def rotate(*keys):
        def loads():
            return [cluster.log(node).count("the keys are") for node in (1, 2, WITNESS)]

        before, token = loads(), install(*keys)
        until(lambda: all(now > then for now, then in zip(loads(), before, strict=True)))
        return token

    old_token = install(old)
    new = cluster.run("key", "new", "--replacing", cluster.key_file)
    one, two = cluster.form(token=old_token)
    hold(one, "k/held", old_token)
    with two.watch("k/", token=old_token) as messages:
        for step, keys in enumerate([(old, new), (new, old), (new,)]):
            token = rotate(*keys)
            assert renew(two, token) == 600
            if old in keys:
                assert renew(one, old_token) == 600
            one.call("kv/put", token, key=encode(f"k/{step}"))
            assert changes(next(messages)) == [("PUT", f"k/{step}")]
    with pytest.raises(Refused, match="invalid auth token"):
        renew(one, old_token)


@pytest.fixture(scope="module", params=["restore", "recover"])
def loss(request, tmp_path_factory):
    """Restarts a cluster from an older state. Yields its only server, and the revision of a lost put."""
    folder = tmp_path_factory.mktemp(request.param)
    with closing(Cluster(folder)) as cluster:
        cluster.form()
        other, survivor = cluster.roles()
        data, backup = folder / str(survivor.node), folder / "backup"
        hold(survivor, "held")
        survivor.put("k", "kept")
        cluster.run("backup", backup, "--servers", cluster.address(survivor.node))
        cluster.kill(survivor.node)
        until(lambda: other.call("kv/put", key=encode("lock"), lease=LEASE))
        revision = until(lambda: other.put("k", "lost"))
        cluster.kill(other.node)
        cluster.kill(WITNESS)
        if request.param == "restore":
            shutil.rmtree(data)
            cluster.run("restore", backup, "--id", str(survivor.node), "--data-dir", data)
        else:
            cluster.run("recover", data, "--yes")
        cluster.start(survivor.node, [])
        until(lambda: urls(survivor) == [survivor.url] and survivor.get("k"))
        yield survivor, revision


def test_after_a_loss_a_new_watcher_continues_from_a_read(loss):
    server, lost = loss
    response = server.call("kv/range", key=encode("k"))
    assert decode(response["kvs"][0]["value"]) == "kept" and server.get("lock") is None
    with server.watch("new", int(response["header"]["revision"])) as messages:
        assert server.put("new") > lost
        assert changes(next(messages)) == [("PUT", "new")]


def test_after_a_loss_a_watcher_of_lost_changes_cannot_resume(loss):
    server, lost = loss
    with server.watch("k", lost + 1) as messages:
        # A watch that wrongly continues gets this event, and so fails at once.
        server.put("k/later")
        message = next(messages)
    assert message.get("canceled") and int(message["compact_revision"]) > lost


def test_after_a_loss_a_lost_revision_cannot_be_read(loss):
    server, lost = loss
    with pytest.raises(Refused, match="compacted"):
        server.call("kv/range", key=encode("k"), revision=lost)


def test_after_a_loss_a_lease_cannot_be_renewed(loss):
    # Its holder would otherwise still believe that it has the key `lock`.
    server, _ = loss
    assert renew(server) == 0
    with pytest.raises(Refused, match="lease not found"):
        server.call("kv/put", key=encode("late"), lease=LEASE)
    # The holder may not have noticed yet, so its keys stay until the lease expires.
    assert server.get("held") is not None
    server.call("lease/grant", ID=LEASE + 1, TTL=600)
    assert server.call("lease/keepalive", ID=LEASE + 1)["result"]["TTL"] == "600"

"""etcdctl, and with it the Go client."""

import subprocess
from contextlib import contextmanager

import pytest
from cluster import prefix, until


def run(server, *arguments, text=""):
    return subprocess.run(server.etcdctl(*arguments), input=text, capture_output=True, text=True)


@contextmanager
def running(server, *arguments):
    with subprocess.Popen(server.etcdctl(*arguments), stdout=subprocess.PIPE, text=True) as process:
        try:
            yield process
        finally:
            process.kill()


def test_a_transaction_takes_either_branch(servers):
    script = 'create("ctl/txn") = "0"\n\nput ctl/txn first\n\nget ctl/txn\n\n'
    assert run(servers[0], "txn", text=script).stdout.split() == ["SUCCESS", "OK"]
    assert run(servers[1], "txn", text=script).stdout.split() == ["FAILURE", "ctl/txn", "first"]


@pytest.mark.parametrize("command", [("lock", "ctl/lock"), ("elect", "ctl/elect", "me")], ids=lambda it: it[0])
def test_the_second_contender_waits_for_the_first(servers, command):
    def queue():
        return servers[0].call("kv/range", **prefix(command[1])).get("kvs", [])

    with running(servers[0], *command) as first:
        held = first.stdout.readline().strip()
        with running(servers[1], *command) as second:
            until(lambda: len(queue()) == 2)
            released = servers[0].put("ctl/released")
            first.terminate()
            taken = second.stdout.readline().strip()
            assert taken.startswith(command[1]) and taken != held
            assert servers[1].get(held) is None
            assert [int(it["create_revision"]) < released for it in queue()] == [True]


@pytest.mark.parametrize(
    ("command", "way"),
    [
        ("user add alice:secret", "token"),
        ("role list", "token"),
        ("auth enable", "token"),
        ("member remove 2", "coracle member"),
        ("endpoint hashkv", "coracle status"),
        ("snapshot save {folder}/snapshot", "coracle backup"),
    ],
)
def test_a_refused_call_names_coracles_way(servers, tmp_path, command, way):
    result = run(servers[0], *command.format(folder=tmp_path).split())
    assert result.returncode != 0
    assert "Unimplemented" in result.stderr and way in result.stderr


def test_the_witness_is_listed_without_a_url(servers):
    members = [line.split(", ") for line in run(servers[0], "member", "list").stdout.splitlines()]
    assert [it[4] for it in members] == [servers[0].url, servers[1].url, ""]


def test_maintenance_calls_reach_endpoints_that_are_urls(servers):
    # The Go client of 3.4 sends the whole URL as HTTP/2's authority.
    result = run(servers[0], "endpoint", "status", "--cluster")
    assert [line.split(", ")[0] for line in result.stdout.splitlines()] == [it.url for it in servers], result.stderr

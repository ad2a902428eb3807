"""Upgrades a busy cluster from the latest release's package, one machine at a time, and rolls it back."""

import concurrent.futures
import contextlib
import itertools
import json
import threading
import time
from collections.abc import Iterator

from booted import Booted
from package import PROMPT, replace_package, undisturbed_services
from pykit.checks import until, want
from shop import EARLIER, PACKAGE, RESOURCES, Shop, done, name, processes

VALUE_BYTES = 6000
# One transaction sets this many keys.
BLOCK_KEYS = 50
# Seconds between transactions.
PAUSE = 0.15


class Writer:
    """Overwrites the store in a circle, with the earlier release's client. No write may fail."""

    def __init__(self, machine: Booted, megabytes: int) -> None:
        self.machine = machine
        self.blocks = megabytes * 1_000_000 // (VALUE_BYTES * BLOCK_KEYS)
        self.written = 0
        self.longest_wait = 0.0
        done(machine, "cp", "/usr/bin/coracle", "/root/coracle")

    def pairs(self, number: int) -> dict[str, str]:
        """What the transaction with this number sets."""
        keys = (f"load/{number % self.blocks:06}/{key:02}" for key in range(BLOCK_KEYS))
        return {key: f"{key}@{number}".ljust(VALUE_BYTES, ".") for key in keys}

    def write(self) -> None:
        lines = (f"set {key} {value}\n" for key, value in self.pairs(self.written).items())
        # The other keys are overwritten in the next lap, which would hide a lost write.
        self.machine.write("/root/txn", "".join(lines) + f"set done/{self.written} yes\n")
        began = time.monotonic()
        ran = self.machine.run("sh", "-c", "/root/coracle client --timeout 60s txn </root/txn", seconds=90)
        want(ran.returncode == 0, f"a write has failed at {time.strftime('%T')}: {ran.stderr}")
        self.longest_wait = max(self.longest_wait, time.monotonic() - began)
        self.written += 1

    def take_longest_wait(self) -> str:
        wait, self.longest_wait = self.longest_wait, 0.0
        return f"the longest write took {wait:.2f} s"

    @contextlib.contextmanager
    def running(self) -> Iterator[None]:
        is_over = threading.Event()

        def keep_writing() -> None:
            while not is_over.wait(PAUSE):
                self.write()

        with concurrent.futures.ThreadPoolExecutor() as pool:
            writing = pool.submit(keep_writing)
            try:
                yield
            finally:
                is_over.set()
                writing.result()

    def check(self) -> None:
        """Reads the whole store. Each key must have the value that was acknowledged last."""
        want(len(self.read("done/")) == self.written, "an acknowledged transaction is lost")
        for number in range(self.written - self.blocks, self.written):
            found = self.read(f"load/{number % self.blocks:06}/")
            want(found == self.pairs(number), f"the keys of transaction {number} are missing or differ")

    def read(self, prefix: str) -> dict[str, str]:
        listed = done(self.machine, "coracle", "client", "--json", "list", prefix)
        return {it["key"]: it["value"] for it in map(json.loads, listed.splitlines())}


def rolling(it: Shop, megabytes: int) -> None:
    it.add(*RESOURCES, "--check", "http://localhost/")
    for server in it.servers:
        done(server, "coracle", "service", "add", "worker", "--", "sleep", "9999")
    writer = Writer(it.machines[2], megabytes)
    for _ in range(writer.blocks):
        writer.write()
    print(f"{version(it.machines[0])} has {megabytes} MB in {writer.blocks * BLOCK_KEYS} keys", flush=True)

    it.is_asking.set()
    for package in (PACKAGE, EARLIER):
        before, writer.longest_wait = writer.written, 0.0
        with writer.running():
            replace_nodes(it, package, writer)
            restart_agents(it)
        print(f"{writer.written - before} transactions were acknowledged meanwhile", flush=True)
        check_each_server(it, writer)

    # The units that the later agents have written must work with the earlier program.
    for server in it.servers:
        it.power_off(server)
    for server in it.servers:
        it.power_on(server)
    it.settle()
    await_health(it)
    writer.check()
    print("after a power failure of both servers, the services run and the store is whole")


def replace_nodes(it: Shop, package: str, writer: Writer) -> None:
    """Follows docs/operate/upgrading.md. The services must keep running."""
    holder, standby = it.settle()
    for machine in (standby, it.machines[2], holder):
        old = version(machine)
        with undisturbed_services(it, f"replacing the node of {name(machine)}"):
            replace_package(machine, package)
            want(version(machine) != old, f"{name(machine)} still has {old}")
            await_health(it)
            # The mixed cluster works for a while, and a lock that is not renewed expires.
            time.sleep(10)
        print(f"{name(machine)} runs {version(machine)}; {writer.take_longest_wait()}", flush=True)


def restart_agents(it: Shop) -> None:
    holder, standby = it.settle()
    del it.answers[:-1]
    for server in (standby, holder):
        done(server, "systemctl", "try-restart", "coracle-service@*")
        it.settle()
    until(lambda: it.answers[-1][1] == name(standby), "answer from the standby", pause=0.05)
    until(lambda: any(processes(server, "sleep 9999") for server in it.servers), "worker", pause=0.2)
    gap = max(b - a for (a, _), (b, _) in itertools.pairwise(it.answers))
    want(gap < PROMPT, f"no answer for {gap:.2f} s")
    print(f"the agents restart with a gap of {gap:.2f} s", flush=True)


def check_each_server(it: Shop, writer: Writer) -> None:
    """The leader answers reads, so each server leads in turn."""
    for server in it.servers:
        await_health(it)
        transfer = server.run("coracle", "transfer", "--to", name(server))
        want(transfer.returncode == 0 or "leads already" in transfer.stderr, transfer.stderr)
        writer.check()
    print("both servers have every acknowledged write", flush=True)


def await_health(it: Shop) -> None:
    def is_healthy() -> bool:
        return all(machine.run("coracle", "health").returncode == 0 for machine in it.machines)

    until(is_healthy, "healthy cluster", 180, pause=0.5)


def version(machine: Booted) -> str:
    return done(machine, "coracle", "--version").split()[1]

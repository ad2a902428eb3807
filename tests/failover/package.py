"""Upgrades, removes and purges the Debian package while a service runs."""

import contextlib
import itertools
import time
from collections.abc import Iterator

from booted import Booted
from pykit.checks import until, want
from shop import RESOURCES, Shop, done, name, processes

# The same files, under a higher version.
NEWER = """
    dpkg-deb --raw-extract /home/pi/coracle_*.deb /root/newer &&
    sed -i 's/^Version: .*/&+1/' /root/newer/DEBIAN/control &&
    dpkg-deb -Znone --build /root/newer /root/newer.deb"""
# Well below the lock's timeout.
PROMPT = 1.5


def package(it: Shop) -> None:
    it.add(*RESOURCES, "--check", "http://localhost/")
    for server in it.servers:
        done(server, "coracle", "service", "add", "worker", "--", "sleep", "999")
    upgrade(it)
    removed = remove(it)
    done(removed, "dpkg", "--install", "/root/newer.deb")
    it.settle()
    print("a package that is installed again starts its node and agents", flush=True)

    _, standby = it.settle()
    said = done(standby, "sh", "-c", "dpkg --purge coracle 2>&1")
    want("nginx.service is disabled here" in said, f"a boot may start nginx:\n{said}")
    left = done(standby, "find", "/etc", "/var/lib", "-name", "*coracle*")
    want(not left, f"purging has left\n{left}")
    print("a purge leaves nothing, and disables the units that are unguarded")


def upgrade(it: Shop) -> None:
    holder, standby = it.settle()
    it.answers.clear()
    it.is_asking.set()
    with undisturbed_services(it, "an upgrade"):
        for machine in (it.machines[2], standby, holder):
            done(machine, "sh", "-c", NEWER)
            replace_package(machine, "/root/newer.deb")
        # By then a lock that is not renewed has expired.
        time.sleep(3)
    it.is_asking.clear()
    pause = max(b - a for (a, _), (b, _) in itertools.pairwise(it.answers))
    want(pause < PROMPT, f"no answer for {pause:.2f} s")
    # The agents' program is deleted now, and they must still start their guards.
    for service in ("shop", "worker") * 2:
        done(holder, "coracle", "service", "move", service)
    print(f"an upgrade keeps the services running; the longest pause was {pause:.2f} s", flush=True)


def replace_package(machine: Booted, package: str) -> None:
    node = processes(machine, "coracle node")
    done(machine, "sh", "-c", f"dpkg --install {package}")
    want(processes(machine, "coracle node") not in ([], node), "the node was not restarted")


@contextlib.contextmanager
def undisturbed_services(it: Shop, step: str) -> Iterator[None]:
    """Fails unless nginx and the worker have the same processes after this step."""

    def running() -> list[int]:
        return [pid for server in it.servers for pid in processes(server, "nginx: master", "sleep 999")]

    before = running()
    yield
    want(running() == before, f"{step} has stopped a service")


def remove(it: Shop) -> Booted:
    holder, standby = it.settle()
    gap = it.gap(holder, standby, lambda: done(holder, "dpkg", "--remove", "coracle"))
    want(gap < PROMPT, f"the handover took {gap:.2f} s")
    until(lambda: f"{name(holder)}: shut down" in it.listing(), "reason for the move", pause=0.2)
    it.power_off(holder)
    it.power_on(holder)
    want(not it.active(holder), "the unit has started at boot")
    said = done(holder, "journalctl", "--no-pager", "--unit=coracle-service@*")
    want("203/EXEC" not in said, "systemd keeps starting an agent without its program")
    print(f"a removal hands over in {gap:.2f} s, and the unit stays guarded", flush=True)
    return holder

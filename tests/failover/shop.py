"""Two servers and a witness with systemd, on which `coracle service` runs nginx and two addresses.

A judge watches the servers from outside, and a client on the switch measures the gaps.
"""

import contextlib
import os
import pathlib
import random
import shutil
import socket
import threading
import time
from collections.abc import Callable, Iterator
from typing import TypeVar

from booted import Booted, debians
from pykit.checks import Failure, until, want
from pykit.network import run

V4, V6 = "10.0.0.100", "fd00::100"
UNIT = "nginx.service"
# Where the machines have the package, and that of an earlier release.
PACKAGE, EARLIER = "/home/pi/coracle_*.deb", "/root/earlier.deb"
# One address is removed before the unit stops, and one afterwards.
RESOURCES = ["--address", f"{V4}/24", "--unit", UNIT, "--address", f"{V6}/64"]


class Shop:
    """The machines, and what is active on them."""

    unit = UNIT
    slice = "system.slice"
    packages: tuple[str, ...] = ("nginx-light",)

    def __init__(self, made: list[Booted]) -> None:
        self.machines, self.servers = made, made[:2]
        self.switch = made[0].switch
        self.overlaps: list[str] = []
        self.samples = 0
        # The server whose systemd the last fault has stopped.
        self.hung: Booted | None = None
        # The time of each answer that the client got, and the server that gave it.
        self.answers: list[tuple[float, str]] = []
        self.is_asking = threading.Event()
        self.is_over = threading.Event()
        self._groups: dict[int, pathlib.Path] = {}

    def prepare(self, machine: Booted) -> None:
        """Makes the service answer with its machine's name."""
        site = "server { listen 80; listen [::]:80; return 200 $hostname; }\n"
        machine.write("/etc/nginx/sites-available/default", site)
        done(machine, "systemctl", "stop", UNIT)

    @contextlib.contextmanager
    def dhcp(self) -> Iterator[None]:
        """Runs a DHCP server, for machines that need one."""
        yield

    def add(self, *options: str) -> None:
        for server in self.servers:
            done(server, "coracle", "service", "add", "shop", *options)
        self.settle()

    def listing(self) -> str:
        return self.machines[2].run("coracle", "service", "list").stdout

    def settle(self) -> tuple[Booted, Booted]:
        """Waits until one server runs the service and the other is ready. Returns both."""

        def is_settled() -> bool:
            listing = self.listing()
            active = [it for it in self.servers if self.has_unit(it)]
            return ": standby" in listing and any(f"running on {name(it)}" in listing for it in active)

        until(is_settled, "server with the service beside a standby", 120, pause=0.2)
        first, second = self.servers
        return (first, second) if self.has_unit(first) else (second, first)

    def has_unit(self, server: Booted) -> bool:
        return bool(self.members(server))

    def members(self, server: Booted) -> list[str]:
        """The ids of the unit's processes."""
        if server.place not in self._groups:
            tops = [top for top in server.groups() if top.exists()]
            found = [it for top in tops for it in top.glob(f"**/{self.slice}")]
            if not found:
                return []
            self._groups[server.place] = found[0] / self.unit / "cgroup.procs"
        return read(self._groups[server.place]).split()

    def addresses(self, server: Booted) -> list[str]:
        """The virtual addresses of a server that is switched on."""
        network = pathlib.Path(f"/proc/{server.first()}/net")
        v4 = f"-- {V4}\n" in read(network / "fib_trie")
        v6 = socket.inet_pton(socket.AF_INET6, V6).hex() in read(network / "if_inet6")
        return [V4] * v4 + [V6] * v6

    def active(self, server: Booted) -> list[str]:
        return [self.unit] * self.has_unit(server) + self.addresses(server)

    def judge(self) -> None:
        """Checks one server, the other, and the first again, so a handover is not an overlap."""
        first, second = self.servers
        while not self.is_over.wait(0.01):
            self.samples += 1
            if self.active(first) and (there := self.active(second)) and (here := self.active(first)):
                self.overlaps.append(f"{here} on {name(first)}, {there} on {name(second)}")

    def client(self) -> None:
        while not self.is_over.wait(0.005):
            if self.is_asking.is_set() and (server := self.ask(V4, 0.05)):
                self.answers.append((time.monotonic(), server))

    def ask(self, address: str, seconds: float) -> str | None:
        """The name of the server that answers at an address."""
        family = socket.AF_INET6 if ":" in address else socket.AF_INET
        with self.switch.new_socket(family) as stream, contextlib.suppress(OSError):
            stream.settimeout(seconds)
            stream.connect((address, 80))
            stream.sendall(b"GET / HTTP/1.0\r\n\r\n")
            return stream.recv(4096).decode().partition("\r\n\r\n")[2] or None
        return None

    def gap(self, holder: Booted, standby: Booted, fault: Callable[[], object]) -> float:
        """The time between the last answer of one server and the first of the other."""
        self.answers.clear()
        self.is_asking.set()
        until(lambda: bool(self.answers), "answer")
        time.sleep(random.random())
        fault()
        until(lambda: self.answers[-1][1] == name(standby), "answer from the standby", pause=0.05)
        self.is_asking.clear()
        first = min(at for at, server in self.answers if server == name(standby))
        return first - max(at for at, server in self.answers if server == name(holder) and at < first)

    def forget_failures(self) -> None:
        """Ends the backoff, which otherwise grows to a minute."""
        for server in self.servers:
            if f"{name(server)}: failed" in self.listing():
                done(server, "systemctl", "restart", "coracle-service@shop")

    def partition(self, server: Booted) -> Callable[[], object]:
        """Cuts a server off, although it keeps its carrier. Returns what ends that."""
        server.unplug()
        return server.plug_in

    def power_off(self, server: Booted) -> None:
        server.cut()
        server.power_off()

    def power_on(self, server: Booted) -> None:
        server.boot()
        configure_ipv6(server)
        server.join()


AnyShop = TypeVar("AnyShop", bound=Shop)


@contextlib.contextmanager
def shop(kind: type[AnyShop], program: pathlib.Path | None, earlier: pathlib.Path | None = None) -> Iterator[AnyShop]:
    """A new cluster without services, from the `earlier` package if one is given.

    Fails at the end if the judge has seen an overlap.
    """
    with watched(kind, program) as it:
        invitation = ""
        for machine in it.machines:
            if earlier:
                shutil.copy(earlier, machine.folder / f"root{EARLIER}")
            if not program:
                done(machine, "sh", "-c", f"dpkg --install {EARLIER if earlier else PACKAGE}")
            if machine is it.machines[0]:
                invitation = done(machine, "coracle", "init").strip()
            else:
                join = "coracle join" if machine in it.servers else "coracle join --witness"
                done(machine, "sh", "-c", f"echo {invitation} | {join}")
        try:
            yield it
            want(not it.overlaps, f"active on both servers in {len(it.overlaps)} samples: {it.overlaps[:1]}")
        except Failure:
            print(it.listing(), *(server.logs() for server in it.servers), sep="\n")
            raise


@contextlib.contextmanager
def watched(kind: type[AnyShop], program: pathlib.Path | None = None) -> Iterator[AnyShop]:
    """Machines on which the service is installed and stopped, with the judge and the client."""
    with debians(3, "iproute2", *kind.packages, program=program) as made:
        it = kind(made)
        it.switch.ip("address", "add", "10.0.0.200/24", "dev", "switch")
        it.switch.ip("address", "add", "fd00::200/64", "dev", "switch", "nodad")
        with it.dhcp():
            for machine in made:
                configure_ipv6(machine)
                it.prepare(machine)
            threads = [threading.Thread(target=work) for work in (it.judge, it.client)]
            for thread in threads:
                thread.start()
            try:
                yield it
            finally:
                it.is_over.set()
                for thread in threads:
                    thread.join()


def configure_ipv6(machine: Booted) -> None:
    run(*machine.in_network, "sysctl", "--quiet", "--write", "net.ipv6.conf.all.disable_ipv6=0")
    machine.ip("address", "replace", f"fd00::{machine.place}/64", "dev", "eth0", "nodad")


def done(machine: Booted, *command: str) -> str:
    ran = machine.run(*command, seconds=150)
    if ran.returncode != 0:
        raise Failure(f"{name(machine)}: {' '.join(command)}: {ran.stdout}{ran.stderr}")
    return ran.stdout


def name(machine: Booted) -> str:
    return f"machine-{machine.place}"


def processes(machine: Booted, *parts: str) -> list[int]:
    """The processes whose command line has one of these parts."""
    lines = {it: read(pathlib.Path(f"/proc/{it}/cmdline")).replace("\0", " ") for it in machine.processes()}
    return [process for process, line in lines.items() if any(part in line for part in parts)]


def send(signal: int, targets: list[int]) -> None:
    for target in targets:
        with contextlib.suppress(ProcessLookupError):
            os.kill(target, signal)


def read(file: pathlib.Path) -> str:
    """Empty if the file, or its process, is gone."""
    try:
        return file.read_text()
    except OSError:
        return ""

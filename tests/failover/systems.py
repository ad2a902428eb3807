"""Systems that run a service on one of several machines, each started as its users would."""

import dataclasses
import json
import subprocess

from machines import Machine
from pykit.checks import until
from pykit.project import TARGET, cargo_build

PROGRAM = str(TARGET / "release" / "coracle")


def build_coracle() -> None:
    """Builds the program that is run."""
    cargo_build("--release", "--package=coracle-host")


class System:
    """Starts a system's nodes, and queues the machines for the service."""

    count = 3
    # The command line of the program that supervises the service.
    watcher = ""

    def __init__(self, made: list[Machine]) -> None:
        self.machines = made

    def node(self, machine: Machine) -> None:
        """Starts what each machine runs, whether it wants the service or not."""

    def stand(self, machine: Machine) -> None:
        """Queues the machine to run the service."""
        raise NotImplementedError

    def is_ready(self) -> bool:
        """Whether the nodes have found each other."""
        return True

    def lead(self, machine: Machine) -> None:
        """Makes this machine's node the leader."""

    def service(self, machine: Machine) -> list[str]:
        """The service notes when it was started, and runs until it is killed."""
        script = machine.folder / "service"
        started = machine.folder / "started"
        script.write_text(f"#!/bin/sh\ndate +%s%N >>{started}\n{self.last}\n")
        script.chmod(0o755)
        return [str(script)]

    last = "exec sleep infinity"


class Coracle(System):
    """`coracle hold` on three nodes of coracle."""

    program = PROGRAM
    watcher = "hold"
    node_options: tuple[str, ...] = ()
    lock_options: tuple[str, ...] = ()

    def node(self, machine: Machine) -> None:
        others = [it for it in self.machines if it is not machine]
        peers = [word for it in others for word in ("--peer", f"{it.place}={it.address}:9000")]
        machine.start(
            self.program, "node", "--no-console", "--id", str(machine.place),
            "--listen", f"{machine.address}:9000", *peers, "--data-dir", "/var/lib/coracle/node",
            "--plain", *self.node_options,
        )  # fmt: skip

    def stand(self, machine: Machine) -> None:
        command = ["hold", *self.lock_options, "--servers", self._all(), "service", "--"]
        machine.start(self.program, *command, *self.service(machine))

    def is_ready(self) -> bool:
        return self._ask("client", "get").returncode == 0

    def lead(self, machine: Machine) -> None:
        def leads() -> bool:
            asked = self._ask("transfer", "--to", str(machine.place))
            return asked.returncode == 0 or "leads already" in asked.stderr

        until(leads, "leader that moves")

    def _all(self) -> str:
        return ",".join(f"{it.address}:9000" for it in self.machines)

    def _ask(self, *words: str) -> subprocess.CompletedProcess[str]:
        return self.machines[-1].run(self.program, words[0], "--servers", self._all(), *words[1:])


class ShortCoracle(Coracle):
    """The shortest possible lock."""

    lock_options = ("--ttl", "3s")


class CalmCoracle(Coracle):
    """A tenth of the heartbeats."""

    node_options = ("--heartbeat", "500ms")


class Etcd(System):
    """`etcdctl lock` on three nodes of etcd."""

    watcher = "etcdctl"
    node_options: tuple[str, ...] = ()
    lock_options: tuple[str, ...] = ()

    def node(self, machine: Machine) -> None:
        name = f"m{machine.place}"
        peers = ",".join(f"m{it.place}=http://{it.address}:2380" for it in self.machines)
        clients = f"http://{machine.address}:2379"
        machine.start(
            "etcd", "--name", name, "--data-dir", "/var/lib/etcd/data",
            "--initial-cluster", peers, "--initial-advertise-peer-urls",
            f"http://{machine.address}:2380", "--listen-peer-urls", f"http://{machine.address}:2380",
            "--listen-client-urls", clients, "--advertise-client-urls", clients, *self.node_options,
        )  # fmt: skip

    def stand(self, machine: Machine) -> None:
        command = ["etcdctl", "--endpoints", self._all(), "lock", *self.lock_options, "service"]
        machine.start(*command, *self.service(machine), ETCDCTL_API="3")

    def is_ready(self) -> bool:
        return self._ask("endpoint", "health").returncode == 0

    def lead(self, machine: Machine) -> None:
        def leads() -> bool:
            answer = self._ask("endpoint", "status", "--write-out", "json")
            every = [it["Status"] for it in json.loads(answer.stdout)]
            ids = {
                it["header"]["member_id"]: own for it, own in zip(every, self.machines, strict=True)
            }
            leader = ids[every[0]["leader"]]
            if leader is not machine:
                wanted = next(member for member, own in ids.items() if own is machine)
                self._ask("move-leader", f"{wanted:x}", at=leader.address)
            return leader is machine

        until(leads, "leader that moves")

    def _all(self) -> str:
        return ",".join(f"http://{it.address}:2379" for it in self.machines)

    def _ask(self, *words: str, at: str = "") -> subprocess.CompletedProcess[str]:
        servers = f"http://{at}:2379" if at else self._all()
        command = ["env", "ETCDCTL_API=3", "etcdctl", "--endpoints", servers, *words]
        return self.machines[-1].run(*command)


class ShortEtcd(Etcd):
    """The shortest lease that etcd grants, which depends on its election timeout."""

    node_options = ("--heartbeat-interval", "20", "--election-timeout", "200")
    lock_options = ("--ttl", "1")


class Keepalived(System):
    """VRRP between two machines, a virtual address, and a script that starts the service."""

    count = 2
    watcher = "keepalived"
    every = "1"
    # keepalived waits for its script.
    last = "sleep infinity </dev/null >/dev/null 2>&1 &"

    def stand(self, machine: Machine) -> None:
        (machine.folder / "keepalived.conf").write_text(
            f"""global_defs {{
    vrrp_version 3
    script_user root
}}
vrrp_instance service {{
    state BACKUP
    nopreempt
    interface eth0
    virtual_router_id 51
    priority 100
    advert_int {self.every}
    virtual_ipaddress {{
        10.0.0.100/24
    }}
    notify_master {self.service(machine)[0]}
}}
"""
        )
        machine.start(
            "keepalived", "--vrrp", "--dont-fork", "--log-console",
            "--use-file", str(machine.folder / "keepalived.conf"),
        )  # fmt: skip


class ShortKeepalived(Keepalived):
    """Ten times as many advertisements."""

    every = "0.1"


@dataclasses.dataclass(frozen=True)
class Subject:
    """A system with its defaults, and with the shortest timeouts that it accepts."""

    name: str
    version: list[str]
    default: type[System]
    defaults: str
    short: type[System]
    shortest: str


SUBJECTS = [
    Subject("coracle", [PROGRAM, "--version"], Coracle, "`--ttl 10s`", ShortCoracle, "`--ttl 3s`"),
    Subject(
        "etcd", ["etcd", "--version"],
        Etcd, "`--ttl 10`, elections after 1 s",
        ShortEtcd, "`--ttl 1`, elections after 0.2 s",
    ),
    Subject(
        "keepalived", ["keepalived", "--version"],
        Keepalived, "`advert_int 1`",
        ShortKeepalived, "`advert_int 0.1`",
    ),
]  # fmt: skip

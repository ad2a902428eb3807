"""A machine in a cloud: behind a router that translates addresses and ports, 40 ms from the switch."""

import collections
import contextlib
import fcntl
import os
import select
import struct
import threading
import time
from collections.abc import Iterator

from pykit.network import Host, Namespace, enter, run

PUBLIC, PRIVATE, GATEWAY = "203.0.113.7", "172.17.0.2", "172.17.0.1"
ONE_WAY_SECONDS = 0.02
# Only datagrams from outside are forwarded, so the machine cannot reach its own public address.
RULES = f"""
    table ip nat {{
        chain incoming {{
            type nat hook prerouting priority -100
            iifname eth0 ip daddr {PUBLIC} udp dport {{port}} dnat to {PRIVATE}:9000
        }}
        chain outgoing {{
            type nat hook postrouting priority 100
            oifname eth0 meta l4proto udp snat to {PUBLIC}:40000-49999
        }}
    }}
"""
TUNSETIFF, IFF_TUN, IFF_NO_PI = 0x400454CA, 0x1, 0x1000


class Router(Host):
    def forward(self, port: int) -> None:
        """Forwards this UDP port, and no other, to the machine's port 9000."""
        run(*self.in_network, "nft", "-f", "-", stdin="flush ruleset" + RULES.replace("{port}", str(port)))


@contextlib.contextmanager
def behind_nat(machine: Host, others: list[Host]) -> Iterator[Router]:
    """Moves a machine from the switch to a router, which forgets an idle mapping after two seconds."""
    router = Router(machine.switch, 99)
    router.bring_up()
    router.ip("address", "add", f"{PUBLIC}/32", "dev", "eth0")
    router.forward(9000)
    timeouts = [f"net.netfilter.nf_conntrack_udp_timeout{it}=2" for it in ("", "_stream")]
    run(*router.in_network, "sysctl", "--write", "net.ipv4.ip_forward=1", *timeouts)
    for other in others:
        other.ip("route", "replace", PUBLIC, "via", router.address)
    machine.ip("address", "flush", "dev", "eth0")
    ends = tunnel(router, GATEWAY), tunnel(machine, PRIVATE)
    machine.ip("route", "add", "default", "via", GATEWAY)
    is_over = threading.Event()
    carrier = threading.Thread(target=carry, args=(*ends, is_over))
    carrier.start()
    try:
        yield router
    finally:
        is_over.set()
        carrier.join()
        for end in ends:
            os.close(end)
        machine.bring_up()


def tunnel(namespace: Namespace, address: str) -> int:
    """Creates an interface whose packets pass through the returned file."""
    with open("/proc/thread-self/ns/net") as own, open(f"/run/netns/{namespace.network}") as other:
        enter(other.fileno())
        try:
            file = os.open("/dev/net/tun", os.O_RDWR)
            fcntl.ioctl(file, TUNSETIFF, struct.pack("16sH22x", b"far", IFF_TUN | IFF_NO_PI))
        finally:
            enter(own.fileno())
    namespace.ip("address", "add", f"{address}/24", "dev", "far")
    namespace.ip("link", "set", "far", "up")
    return file


def carry(one: int, other: int, is_over: threading.Event) -> None:
    """Delays the packets between two tunnels. Not every kernel has netem."""
    flying = collections.deque[tuple[float, int, bytes]]()
    while not is_over.is_set():
        wait = max(0.0, flying[0][0] - time.monotonic()) if flying else 0.1
        for end in select.select([one, other], [], [], wait)[0]:
            flying.append((time.monotonic() + ONE_WAY_SECONDS, other if end == one else one, os.read(end, 65536)))
        while flying and flying[0][0] <= time.monotonic():
            os.write(*flying.popleft()[1:])

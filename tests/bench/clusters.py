"""Clusters of three coracle or etcd processes on loopback, for the benchmarks in this folder."""

import abc
import argparse
import base64
import contextlib
import dataclasses
import json
import os
import pathlib
import socket
import subprocess
import sys
import time
import urllib.request

ROOT = pathlib.Path(__file__).resolve().parents[2]


@dataclasses.dataclass
class Request:
    method: str
    path: str
    body: bytes = b""

    def send(self, port: int) -> bytes:
        url = f"http://127.0.0.1:{port}{self.path}"
        request = urllib.request.Request(url, self.body or None, method=self.method)
        direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        with direct.open(request, timeout=20) as response:
            return bytes(response.read())


class Cluster(abc.ABC):
    """Three processes. A subclass supplies their command lines and their API."""

    name: str

    def __init__(self, program: str, directory: pathlib.Path, cleanup: contextlib.ExitStack) -> None:
        ports = free_ports(6)
        self.ports, peers = ports[:3], ports[3:]
        self.processes: list[subprocess.Popen[bytes]] = []
        for node in range(3):
            data = directory / f"{self.name}-{node}"
            process = subprocess.Popen(
                [program, *self.arguments(node, peers, str(data))],
                stdin=subprocess.DEVNULL,
                stdout=cleanup.enter_context(data.with_suffix(".log").open("w")),
                stderr=subprocess.STDOUT,
            )
            cleanup.callback(process.wait)
            cleanup.callback(process.kill)
            self.processes.append(process)
        self.logs = sorted(directory.glob(f"{self.name}-*.log"))
        # The ports must be bound before the next cluster looks for free ones.
        self.leader()

    def leader(self) -> int:
        """Waits for a leader, and returns its HTTP port."""
        deadline = time.monotonic() + 30
        while time.monotonic() < deadline and all(it.poll() is None for it in self.processes):
            for port in self.ports:
                # A node that is starting refuses connections or requests.
                with contextlib.suppress(OSError):
                    if self.leads(port):
                        return port
            time.sleep(0.1)
        logs = "\n".join(log.read_text()[-1000:] for log in self.logs)
        sys.exit(f"{self.name} has lost a node, or has no leader:\n{logs}")

    def peak_megabytes(self) -> float:
        """The largest resident set that any node has had."""
        statuses = (pathlib.Path(f"/proc/{it.pid}/status").read_text() for it in self.processes)
        return max(int(it.split("VmHWM:")[1].split()[0]) for it in statuses) * 1024 / 1e6

    @abc.abstractmethod
    def arguments(self, node: int, peers: list[int], data: str) -> list[str]: ...

    @abc.abstractmethod
    def leads(self, port: int) -> bool: ...

    @abc.abstractmethod
    def put(self, value: bytes) -> Request: ...

    @abc.abstractmethod
    def get(self) -> Request: ...

    @abc.abstractmethod
    def value(self, response: bytes) -> bytes: ...


class Coracle(Cluster):
    name = "coracle"

    def arguments(self, node: int, peers: list[int], data: str) -> list[str]:
        return node_arguments(node, peers, data, f"--http=127.0.0.1:{self.ports[node]}")

    def leads(self, port: int) -> bool:
        return bool(json.loads(Request("GET", "/v1/status").send(port))["role"] == "leader")

    def put(self, value: bytes) -> Request:
        return Request("PUT", "/v1/kv/key", value)

    def get(self) -> Request:
        return Request("GET", "/v1/kv/key")

    def value(self, response: bytes) -> bytes:
        return response


class Etcd(Cluster):
    name = "etcd"

    def arguments(self, node: int, peers: list[int], data: str) -> list[str]:
        urls = [f"http://127.0.0.1:{port}" for port in peers]
        client = f"http://127.0.0.1:{self.ports[node]}"
        return [
            *("--name", f"n{node}", "--data-dir", data),
            *("--initial-cluster", ",".join(f"n{id}={url}" for id, url in enumerate(urls))),
            *("--listen-peer-urls", urls[node], "--initial-advertise-peer-urls", urls[node]),
            *("--listen-client-urls", client, "--advertise-client-urls", client),
        ]

    def leads(self, port: int) -> bool:
        status = json.loads(Request("POST", "/v3/maintenance/status", b"{}").send(port))
        return bool(status.get("leader") == status["header"]["member_id"])

    def put(self, value: bytes) -> Request:
        return self.call("put", key=b"key", value=value)

    def get(self) -> Request:
        return self.call("range", key=b"key")

    def value(self, response: bytes) -> bytes:
        return base64.b64decode(json.loads(response)["kvs"][0]["value"])

    def call(self, name: str, **fields: bytes) -> Request:
        encoded = {field: base64.b64encode(data).decode() for field, data in fields.items()}
        return Request("POST", f"/v3/kv/{name}", json.dumps(encoded).encode())


class CoracleAsEtcd(Etcd):
    name = "coracle"

    def arguments(self, node: int, peers: list[int], data: str) -> list[str]:
        return node_arguments(node, peers, data, f"--etcd=127.0.0.1:{self.ports[node]}")


def node_arguments(node: int, peers: list[int], data: str, api: str) -> list[str]:
    everyone = ",".join(f"{id}=127.0.0.1:{port}" for id, port in enumerate(peers, 1))
    return [
        *("node", "--no-console", "--id", str(node + 1), "--data-dir", data),
        *("--listen", f"127.0.0.1:{peers[node]}", "--peer", everyone, api),
    ]


def positive(text: str) -> int:
    if int(text) < 1:
        raise argparse.ArgumentTypeError("must be at least 1")
    return int(text)


def free_ports(count: int) -> list[int]:
    """Distinct loopback ports that are free for both TCP and UDP."""
    ports: set[int] = set()
    while len(ports) < count:
        with socket.socket() as tcp, socket.socket(type=socket.SOCK_DGRAM) as udp:
            tcp.bind(("127.0.0.1", 0))
            with contextlib.suppress(OSError):
                udp.bind(tcp.getsockname())
                ports.add(tcp.getsockname()[1])
    return list(ports)


def build() -> str:
    """Builds the program as `cargo install --path host` does."""
    command = ["cargo", "build", "--locked", "--release", "--quiet", "--package=coracle-host"]
    subprocess.run([*command, "--config=host/.cargo/config.toml"], cwd=ROOT, check=True)
    target = pathlib.Path(os.environ.get("CARGO_TARGET_DIR", ROOT / "target"))
    return str(target / "release" / "coracle")

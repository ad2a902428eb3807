"""Clusters of three coracle or etcd processes on loopback, for the benchmarks in this folder."""

import abc
import argparse
import base64
import contextlib
import dataclasses
import json
import os
import pathlib
import platform
import shutil
import subprocess
import sys
import tempfile
import time
import urllib.request
from collections.abc import Callable, Sequence

from pykit import project
from pykit.checks import Failure, until, want
from pykit.network import free_ports
from pykit.project import ROOT, TARGET

NODES = (0, 1, 2)
DIRECT = urllib.request.build_opener(urllib.request.ProxyHandler({}))
# wrk counts statuses above 399 as errors. A `response` hook would slow it down.
SCRIPT = """
function init(arguments)
  wrk.method = arguments[1]
  local body = io.open(arguments[2], "rb"):read("*a")
  if #body > 0 then wrk.body = body end
end
function done(summary)
  print(string.format("RESULT %d %d %d", summary.requests, summary.errors.status, summary.duration))
end
"""


@dataclasses.dataclass
class Request:
    method: str
    path: str
    body: bytes = b""


@dataclasses.dataclass
class Status:
    leads: bool
    term: int
    applied: int


class Cluster(abc.ABC):
    """Three durable processes, numbered from 0. A subclass supplies their command lines and their API.

    Traffic between them is encrypted unless `is_plain`. `options` go to every process, and
    `wrapper` is a command that runs each. They reach each other at `host`.
    """

    name: str

    def __init__(
        self,
        program: str,
        directory: pathlib.Path,
        cleanup: contextlib.ExitStack,
        *,
        is_plain: bool = False,
        options: Sequence[str] = (),
        wrapper: Sequence[str] = (),
        host: str = "127.0.0.1",
    ) -> None:
        self.wrapper, self.host = wrapper, host
        self.program, self.is_plain, self.options = program, is_plain, list(options)
        self.directory = pathlib.Path(tempfile.mkdtemp(prefix=self.name, dir=directory))
        ports = free_ports(6)
        self.ports, self.peers = ports[:3], ports[3:]
        self.headers: dict[str, str] = {}
        self.processes: dict[int, subprocess.Popen[bytes]] = {}
        cleanup.callback(self.stop)
        self.prepare()
        for node in NODES:
            self.start(node)
        # The ports must be bound before the next cluster looks for free ones.
        self.leader()

    def start(self, node: int) -> None:
        command = [*self.wrapper, self.program, *self.arguments(node), *self.options]
        with (self.directory / f"{node}.log").open("a") as log:
            self.processes[node] = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log)

    def kill(self, node: int) -> None:
        process = self.processes.pop(node)
        process.kill()
        process.wait()

    def stop(self) -> None:
        for node in list(self.processes):
            self.kill(node)

    def data(self, node: int) -> pathlib.Path:
        return self.directory / str(node)

    def send(self, node: int, request: Request) -> bytes:
        url = f"http://127.0.0.1:{self.ports[node]}{request.path}"
        prepared = urllib.request.Request(url, request.body or None, self.headers, method=request.method)
        with DIRECT.open(prepared, timeout=60) as response:
            return bytes(response.read())

    def write(self, node: int, request: Request) -> None:
        """Repeats a request until it succeeds, as a client does during an election."""
        self.wait("successful write", 120, lambda: self.send(node, request) is not None)

    def leader(self) -> int:
        """Waits for a leader."""
        leaders: list[int] = []

        def is_found() -> bool:
            for node in self.processes:
                # A node that is starting refuses connections or requests.
                with contextlib.suppress(OSError):
                    leaders.extend([node] * self.status(node).leads)
            return bool(leaders)

        self.wait("leader", 30, is_found)
        return leaders[0]

    def catch_up(self, node: int) -> float:
        """Starts a node, and returns the seconds until it has applied what the others had a moment earlier."""
        others = list(self.processes)
        began = time.monotonic()
        self.start(node)
        self.wait("end of catching up", 600, lambda: self.status(others[0]).applied <= self.status(node).applied)
        return time.monotonic() - began

    def wait(self, what: str, seconds: int, is_done: Callable[[], bool]) -> None:
        """Polls until `is_done`. Exits with the logs if that takes too long, or a node has ended."""

        def attempt() -> bool:
            want(all(it.poll() is None for it in self.processes.values()), "a node has ended")
            return is_done()

        try:
            until(attempt, what, seconds, 0.02, lambda error: isinstance(error, OSError))
        except Failure as failure:
            logs = "\n".join(log.read_text()[-1000:] for log in sorted(self.directory.glob("*.log")))
            sys.exit(f"{self.name}: {failure}:\n{logs}")

    def counter(self, node: int, file: str, name: str) -> int:
        """A number from the node's folder in /proc."""
        text = pathlib.Path(f"/proc/{self.processes[node].pid}/{file}").read_text()
        return int(text.split(f"\n{name}:")[1].split()[0])

    def peak_megabytes(self, nodes: Sequence[int] = NODES) -> float:
        """The largest resident set that any of these nodes has had since its start."""
        return max(self.counter(node, "status", "VmHWM") for node in nodes) * 1024 / 1e6

    def disk_megabytes(self, node: int) -> float:
        """The size of the files in a node's directory."""
        size = 0
        for folder, _, names in os.walk(self.data(node)):
            for name in names:
                # The node replaces files meanwhile.
                with contextlib.suppress(FileNotFoundError):
                    size += os.stat(os.path.join(folder, name)).st_size
        return size / 1e6

    @abc.abstractmethod
    def prepare(self) -> None: ...

    @abc.abstractmethod
    def arguments(self, node: int) -> list[str]: ...

    @abc.abstractmethod
    def status(self, node: int) -> Status: ...

    @abc.abstractmethod
    def put(self, value: bytes, key: str = "key") -> Request: ...

    @abc.abstractmethod
    def get(self) -> Request: ...

    @abc.abstractmethod
    def value(self, response: bytes) -> bytes: ...


class Coracle(Cluster):
    name = "coracle"

    def prepare(self) -> None:
        make_key(self)

    def arguments(self, node: int) -> list[str]:
        return node_arguments(self, node, "--http")

    def status(self, node: int) -> Status:
        status = json.loads(self.send(node, Request("GET", "/v1/status")))
        # A node that is restoring a snapshot already counts its entries.
        applied = 0 if status["condition"] == "catching up" else status["applied"]
        return Status(status["role"] == "leader", status["term"], applied)

    def put(self, value: bytes, key: str = "key") -> Request:
        return Request("PUT", f"/v1/kv/{key}", value)

    def get(self) -> Request:
        return Request("GET", "/v1/kv/key")

    def value(self, response: bytes) -> bytes:
        return response


class Etcd(Cluster):
    name = "etcd"

    def prepare(self) -> None:
        if not self.is_plain:
            self.options.append("--peer-auto-tls")

    def arguments(self, node: int) -> list[str]:
        urls = [f"{'http' if self.is_plain else 'https'}://{self.host}:{port}" for port in self.peers]
        client = f"http://127.0.0.1:{self.ports[node]}"
        return [
            *("--name", f"n{node}", "--data-dir", str(self.data(node))),
            *("--initial-cluster", ",".join(f"n{id}={url}" for id, url in enumerate(urls))),
            *("--listen-peer-urls", urls[node], "--initial-advertise-peer-urls", urls[node]),
            *("--listen-client-urls", client, "--advertise-client-urls", client),
        ]

    def status(self, node: int) -> Status:
        status = json.loads(self.send(node, Request("POST", "/v3/maintenance/status", b"{}")))
        # Fields with the value zero are left out.
        term, applied = (int(status.get(name, 0)) for name in ("raftTerm", "raftAppliedIndex"))
        return Status(status.get("leader") == status["header"]["member_id"], term, applied)

    def put(self, value: bytes, key: str = "key") -> Request:
        return self.call("put", key=key.encode(), value=value)

    def get(self) -> Request:
        return self.call("range", key=b"key")

    def value(self, response: bytes) -> bytes:
        return base64.b64decode(json.loads(response)["kvs"][0]["value"])

    def call(self, name: str, **fields: bytes) -> Request:
        encoded = {field: base64.b64encode(data).decode() for field, data in fields.items()}
        return Request("POST", f"/v3/kv/{name}", json.dumps(encoded).encode())


class CoracleAsEtcd(Etcd):
    name = "coracle"

    def prepare(self) -> None:
        make_key(self)

    def arguments(self, node: int) -> list[str]:
        return node_arguments(self, node, "--etcd")


def make_key(cluster: Cluster) -> None:
    """Gives coracle's nodes a key, and their clients its token."""
    if cluster.is_plain:
        return
    key = cluster.directory / "cluster.key"
    key.touch(0o600)
    key.write_bytes(subprocess.check_output([cluster.program, "key", "new"]))
    token = subprocess.check_output([cluster.program, "key", "http", f"--key-file={key}"], text=True)
    cluster.options.append(f"--key-file={key}")
    cluster.headers["Authorization"] = f"Bearer {token.strip()}"


def node_arguments(cluster: Cluster, node: int, api: str) -> list[str]:
    everyone = ",".join(f"{id}={cluster.host}:{port}" for id, port in enumerate(cluster.peers, 1))
    return [
        *("node", "--no-console", "--id", str(node + 1), "--data-dir", str(cluster.data(node))),
        *("--listen", f"{cluster.host}:{cluster.peers[node]}", "--peer", everyone),
        f"{api}=127.0.0.1:{cluster.ports[node]}",
    ]


def wrk(cluster: Cluster, node: int, request: Request, connections: int, seconds: int) -> list[str]:
    """The command that repeats a request. It prints RESULT, then responses, errors and microseconds."""
    script, body = cluster.directory / "load.lua", cluster.directory / "body"
    script.write_text(SCRIPT)
    body.write_bytes(request.body)
    return [
        *("wrk", "-t1", f"-c{connections}", f"-d{seconds}s", "--timeout=20s", f"-s{script}"),
        *(f"-H{name}: {value}" for name, value in cluster.headers.items()),
        *(f"http://127.0.0.1:{cluster.ports[node]}{request.path}", request.method, str(body)),
    ]


def parser_for(description: str | None) -> argparse.ArgumentParser:
    """A parser with the options that all these benchmarks have."""
    parser = argparse.ArgumentParser(description=description, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--write", action="store_true", help="update docs/figures.md")
    parser.add_argument("--program", help="the coracle program; by default the static one of the packages")
    parser.add_argument("--plain", action="store_true", help="do not encrypt the traffic between nodes")
    parser.add_argument("--directory", default=ROOT / "target", help="where nodes store (target)")
    return parser


def require(tool: str, package: str) -> None:
    if shutil.which(tool) is None:
        sys.exit(f"{tool} is missing: install it (on Debian: apt-get install {package})")


def find_program(options: argparse.Namespace) -> str:
    program: str = options.program or build()
    if shutil.which(program) is None:
        sys.exit(f"{program} is not a program")
    return program


def scratch(options: argparse.Namespace, cleanup: contextlib.ExitStack) -> pathlib.Path:
    """A directory for nodes. The system's temporary one may be in memory."""
    os.makedirs(options.directory, exist_ok=True)
    return pathlib.Path(cleanup.enter_context(tempfile.TemporaryDirectory(dir=options.directory)))


def publish(block: str, lines: list[str], options: argparse.Namespace) -> None:
    """Prints the lines, and with --write makes them this block of docs/figures.md."""
    text = "\n".join([f"<!-- {block} -->", *lines, "<!-- end -->", ""])
    if not options.write:
        return print("\n".join(lines).replace("@MACHINE@", "this machine"))
    project.publish(text, write=True)


def etcd_version() -> str:
    return subprocess.check_output(["etcd", "--version"], text=True).split()[2]


def positive(text: str) -> int:
    if int(text) < 1:
        raise argparse.ArgumentTypeError("must be at least 1")
    return int(text)


def build() -> str:
    """Builds the packages for this machine, and returns their program."""
    machine = platform.machine()
    subprocess.run([ROOT / "host/package/build", machine], stdout=sys.stderr, check=True)
    return str(TARGET / f"{machine}-unknown-linux-musl/release/coracle")

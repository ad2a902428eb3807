"""Two servers and a witness on loopback, and a client for etcd's JSON gateway."""

import base64
import http.client
import json
import os
import random
import signal
import ssl
import subprocess
from collections.abc import Callable, Iterator, Sequence
from contextlib import closing, contextmanager
from pathlib import Path
from typing import Any, TypeVar

from pykit import checks
from pykit.project import ROOT

Json = dict[str, Any]
T = TypeVar("T")

PROGRAM = os.environ.get("CORACLE_PROGRAM", str(ROOT / "target/debug/coracle"))
PATIENCE = 60
UNAVAILABLE = 14
WITNESS = 3


class Refused(Exception):
    """An error response, with gRPC's code."""

    def __init__(self, error: Json) -> None:
        super().__init__(error.get("message") or error["error"])
        self.code = error.get("code")


def encode(text: str) -> str:
    return base64.b64encode(text.encode()).decode()


def decode(text: str) -> str:
    return base64.b64decode(text).decode()


def prefix(start: str) -> Json:
    return {"key": encode(start), "range_end": encode(start[:-1] + chr(ord(start[-1]) + 1))}


def is_transient(error: Exception) -> bool:
    if isinstance(error, Refused):
        return bool(error.code == UNAVAILABLE)
    return isinstance(error, OSError | http.client.HTTPException)


def until(attempt: Callable[[], T | None]) -> T:
    """Repeats an attempt, through outages, until its result is true."""
    return checks.until(attempt, "success", PATIENCE, 0.02, is_transient)


class Server:
    """One server's etcd port."""

    def __init__(self, host: str, node: int, tls: ssl.SSLContext | None) -> None:
        self.host, self.node, self.port, self.tls = host, node, 21100 + node, tls
        self.url = f"{'https' if tls else 'http'}://{host}:{self.port}"

    @contextmanager
    def post(self, path: str, body: Json, headers: dict[str, str]) -> Iterator[http.client.HTTPResponse]:
        connection = http.client.HTTPConnection(self.host, self.port, timeout=PATIENCE)
        if self.tls:
            connection = http.client.HTTPSConnection(self.host, self.port, timeout=PATIENCE, context=self.tls)
        with closing(connection):
            connection.request("POST", f"/v3/{path}", json.dumps(body).encode(), headers)
            with connection.getresponse() as response:
                if response.status != 200:
                    raise Refused(json.load(response))
                yield response

    def call(self, path: str, token: str = "", **body: object) -> Json:
        with self.post(path, body, {"authorization": token} if token else {}) as response:
            return dict(json.load(response))

    def put(self, key: str, value: str = "") -> int:
        return int(self.call("kv/put", key=encode(key), value=encode(value))["header"]["revision"])

    def get(self, key: str) -> str | None:
        found = self.call("kv/range", key=encode(key)).get("kvs")
        return decode(found[0].get("value", "")) if found else None

    @contextmanager
    def watch(self, keys: str, start: int = 0, needs_leader: bool = False, token: str = "") -> Iterator[Iterator[Json]]:
        """Watches a prefix. Yields the messages after `created`."""
        request = {"create_request": {**prefix(keys), "start_revision": start}}
        headers = {"grpc-metadata-hasleader": "true"} if needs_leader else {}
        with self.post("watch", request, headers | ({"authorization": token} if token else {})) as response:
            messages = map(result_of, response)
            created = next(messages, None)
            if created is None:
                raise ConnectionResetError
            assert created["created"]
            yield messages

    def etcdctl(self, *arguments: str) -> list[str]:
        endpoint = self.url if self.tls else f"{self.host}:{self.port}"
        return ["etcdctl", f"--endpoints={endpoint}", "--dial-timeout=30s", "--command-timeout=30s", *arguments]


def result_of(line: bytes) -> Json:
    if not line.endswith(b"\n"):
        raise ConnectionResetError
    message = json.loads(line)
    if "error" in message:
        raise Refused({"message": message["error"]["message"], "code": message["error"]["grpc_code"]})
    return dict(message["result"])


class Cluster:
    """Has a loopback address of its own, so that its ports stay free while a node restarts."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.host = "127." + ".".join(str(random.randrange(2, 255)) for _ in range(3))
        self.servers = [Server(self.host, node, None) for node in (1, 2)]
        self.options: Sequence[str] = ()
        self.key_file: Path | None = None
        self.processes: dict[int, subprocess.Popen[bytes]] = {}

    def form(self, *options: str, tls: ssl.SSLContext | None = None, token: str = "") -> list[Server]:
        """Starts all nodes, the servers with these options, and waits until both serve and are listed."""
        self.options = options
        self.servers = [Server(self.host, node, tls) for node in (1, 2)]
        for node in (1, 2, WITNESS):
            self.start(node)
        self.settle(token)
        return self.servers

    def settle(self, token: str = "") -> None:
        def are_ready() -> bool:
            for server in self.servers:
                server.call("kv/deleterange", token, key=encode("absent"))
                if sum("clientURLs" in it for it in server.call("cluster/member/list")["members"]) < 2:
                    return False
            return True

        until(are_ready)

    def address(self, node: int) -> str:
        return f"{self.host}:{21000 + node}"

    def program(self) -> list[str]:
        return [PROGRAM, "--key-file", str(self.key_file)] if self.key_file else [PROGRAM]

    def run(self, *arguments: str | Path) -> str:
        """Runs one of the program's commands, which must succeed, and returns its output."""
        command = [*self.program(), *arguments]
        return subprocess.run(command, stdout=subprocess.PIPE, text=True, check=True, timeout=PATIENCE).stdout

    def status(self, node: int) -> Json:
        return dict(json.loads(self.run("status", "--json", "--server", self.address(node))))

    def level(self, node: int) -> int:
        return int(self.status(node)["level"])

    def command(self, node: int, membership: Sequence[str] | None = None) -> list[str]:
        """`membership` replaces the list of the three founding nodes."""
        if membership is None:
            membership = ["--peer", ",".join(f"{peer}={self.address(peer)}" for peer in (1, 2, WITNESS))]
        # Longer timeouts than the default, so that a loaded machine causes no elections.
        common = f"node --no-console --log info --heartbeat 50ms --election 700ms..1s --id {node}"
        role = ["--witness"] if node == WITNESS else ["--etcd", f"{self.host}:{21100 + node}", *self.options]
        place = ["--listen", self.address(node), "--data-dir", f"{self.folder}/{node}"]
        return [*self.program(), *common.split(), *membership, *place, *role]

    def start(self, node: int, membership: Sequence[str] | None = None) -> None:
        with open(self.folder / f"{node}.log", "ab") as log:
            self.processes[node] = subprocess.Popen(self.command(node, membership), stdout=log, stderr=log)

    def log(self, node: int) -> str:
        return (self.folder / f"{node}.log").read_text()

    def kill(self, node: int) -> None:
        process = self.processes.pop(node)
        process.kill()
        process.wait()

    @contextmanager
    def killed(self, node: int) -> Iterator[None]:
        self.kill(node)
        yield
        self.start(node)

    @contextmanager
    def paused(self, node: int) -> Iterator[None]:
        self.processes[node].send_signal(signal.SIGSTOP)
        try:
            yield
        finally:
            self.processes[node].send_signal(signal.SIGCONT)

    def roles(self) -> tuple[Server, Server]:
        """Returns the present leader, and the other server."""
        leader = int(until(lambda: self.servers[0].call("maintenance/status").get("leader")))
        return self.servers[leader - 1], self.servers[2 - leader]

    def close(self) -> None:
        ended = [node for node, process in self.processes.items() if process.poll() is not None]
        for node in list(self.processes):
            self.kill(node)
        for log in sorted(self.folder.glob("*.log")):
            print(log.name, *log.read_text().splitlines()[-30:], sep="\n")
        assert not ended, f"nodes {ended} ended by themselves"

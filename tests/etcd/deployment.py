"""Two servers and a witness that are set up as a page of the manual says. They need root."""

import argparse
import contextlib
import os
import re
import shutil
import signal
import subprocess
import tempfile
import textwrap
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import TypeVar

from pykit.checks import Failure, until
from pykit.network import Host, Switch, run

PATIENCE = 180
STARTED = time.monotonic()


def say(text: str) -> None:
    print(f"{time.monotonic() - STARTED:4.0f} s  {text}", flush=True)


def wait_until(what: str, holds: Callable[[], object]) -> None:
    until(holds, f"sign that {what}", PATIENCE, 0.5, lambda error: isinstance(error, Failure))
    say(what)


def replaced(text: str, replacements: dict[str, str]) -> str:
    for old, new in replacements.items():
        if old not in text:
            raise Failure(f"{old!r} is missing from:\n{text}")
        text = text.replace(old, new)
    return text


def block(page: Path, language: str) -> str:
    (text,) = re.findall(rf"```{language}\n(.*?) *```", page.read_text(), re.DOTALL)
    return textwrap.dedent(text)


def command(page: Path, start: str) -> str:
    """The arguments of the only `sudo coracle` command in a page's text that start like this."""
    (text,) = re.findall(rf"`sudo coracle ({start} .*?)`", page.read_text())
    return str(text)


class Member(Host):
    """A host that runs a node, with all its files in `home`."""

    def __init__(self, switch: Switch, place: int, home: Path, options: argparse.Namespace) -> None:
        super().__init__(switch, place)
        self.cleanup.callback(self.kill_all)
        self.options, self.home, self.name = options, home, home.name
        self.processes: dict[str, subprocess.Popen[bytes]] = {}
        self.environment = ("env", "-i", f"HOME={home}", "LANG=C.UTF-8", "PATH=/usr/bin:/bin")
        self.inside = (*self.in_network, *self.environment)
        self.coracle = (*self.inside, f"CORACLE_CONFIG={home}/coracle/coracle.toml", options.program)
        home.mkdir()
        self.bring_up()

    def set_up(self, *command: str, invitation: str = "") -> str:
        place = (f"--name={self.name}", f"--address={self.address}:9000", f"--data-dir={self.home}/node")
        return run(*self.coracle, *command, *place, "--no-start", stdin=invitation)

    def start(self, name: str, *command: str | Path) -> None:
        with (self.home / f"{name}.log").open("ab") as log:
            self.processes[name] = subprocess.Popen(
                command, stdin=subprocess.DEVNULL, stdout=log, stderr=log, cwd=self.home, start_new_session=True
            )

    def start_node(self) -> None:
        self.start("coracle", *self.coracle, "node", "--no-console", "--log=info")

    def start_etcd(self, url: str, *flags: str) -> None:
        """Starts one of three members of etcd, which serves clients at this URL."""
        peers = ",".join(f"{place}=http://10.0.0.{place}:2380" for place in (1, 2, 3))
        peer = f"http://{self.address}:2380"
        common = f"""--name={self.place} --data-dir=etcd --initial-cluster={peers} --listen-peer-urls={peer}
            --initial-advertise-peer-urls={peer} --listen-client-urls={url} --advertise-client-urls={url}"""
        self.start("etcd", *self.inside, self.options.etcd, *common.split(), *flags)

    def stop(self, *names: str) -> None:
        """Ends these processes in order, if they were started."""
        for name in names:
            if process := self.processes.pop(name, None):
                process.terminate()
                process.wait(PATIENCE)

    def die(self) -> None:
        self.unplug()
        self.kill_all()
        for process in self.processes.values():
            process.wait()

    def kill_all(self) -> None:
        """Kills by namespace, because programs such as Patroni detach their children."""
        while pids := run("ip", "netns", "pids", self.network).split():
            for pid in pids:
                with contextlib.suppress(ProcessLookupError):
                    os.kill(int(pid), signal.SIGKILL)

    def lead(self) -> None:
        """Makes this node the Raft leader, so that its loss also forces an election."""
        try:
            run(*self.coracle, "transfer", "--to", self.name)
        except Failure as failure:
            if "leads already" not in str(failure):
                raise


AnyMember = TypeVar("AnyMember", bound=Member)


@contextlib.contextmanager
def members(kind: type[AnyMember], options: argparse.Namespace, *names: str) -> Iterator[list[AnyMember]]:
    """Members with these names, on one switch. Their files are kept after a failure."""
    folder = Path(tempfile.mkdtemp(prefix="deployment-"))
    try:
        with contextlib.ExitStack() as cleanup:
            switch = Switch(f"coracle-{os.getpid()}", cleanup)
            yield [kind(switch, place, folder / name, options) for place, name in enumerate(names, 1)]
    except (Failure, subprocess.TimeoutExpired) as failure:
        raise Failure(f"{failure}\nThe logs are in {folder}") from failure
    shutil.rmtree(folder)

"""Fixtures, and the summary that tests/run counts."""

import os
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest
from cluster import Cluster, Server

for name in list(os.environ):
    if name.lower().endswith("_proxy") or name.startswith("ETCDCTL_"):
        del os.environ[name]


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[Cluster]:
    """A cluster for one test, which forms it."""
    with closing(Cluster(tmp_path)) as cluster:
        yield cluster


@pytest.fixture(scope="session")
def servers(tmp_path_factory: pytest.TempPathFactory) -> Iterator[list[Server]]:
    """A running cluster that tests share, each with its own keys."""
    with closing(Cluster(tmp_path_factory.mktemp("shared"))) as cluster:
        yield cluster.form()


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter) -> None:
    passed, failed, errors = (len(terminalreporter.stats.get(it, [])) for it in ("passed", "failed", "error"))
    verdict = "FAILED" if failed + errors else "ok"
    terminalreporter.write_line(f"test result: {verdict}. {passed} passed; {failed + errors} failed")

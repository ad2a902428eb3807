"""Tests that start processes. Each has a time limit, and stops what it has started."""

import functools
import signal
import subprocess
import sys
import time
import traceback
from collections.abc import Callable

from parties import Board, Witness

# By name, in the order in which they run.
TESTS: dict[str, Callable[[], None]] = {}
# The seconds that a test may take.
LONGEST = 60


def test(it: Callable[[], None]) -> Callable[[], None]:
    """Marks a test."""
    TESTS[it.__name__] = it
    return it


def test_with_each(it: Callable[[type[Board]], None]) -> Callable[[type[Board]], None]:
    """Marks a test for a board that is a full member, and for one that is a witness."""
    for kind in (Board, Witness):
        TESTS[f"{it.__name__}_{kind.__name__.lower()}"] = functools.partial(it, kind)
    return it


def run(words: list[str]) -> None:
    """Runs the tests whose names contain one of these words, or all, and exits."""
    chosen = {name: it for name, it in TESTS.items() if any(word in name for word in words or [""])}
    # This also ends the running processes.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
    signal.signal(signal.SIGALRM, too_late)
    failed = 0
    for name, it in chosen.items():
        begin = time.monotonic()
        signal.alarm(LONGEST)
        try:
            it()
            result = "ok"
        except (AssertionError, OSError, subprocess.SubprocessError):
            traceback.print_exc(file=sys.stdout)
            failed += 1
            result = "FAILED"
        signal.alarm(0)
        print(f"test {name} ... {result}, {time.monotonic() - begin:.1f} s", flush=True)
    result = "FAILED" if failed else "ok"
    print(f"\ntest result: {result}. {len(chosen) - failed} passed; {failed} failed")
    sys.exit(failed > 0 or not chosen)


def too_late(*_: object) -> None:
    raise TimeoutError(f"a test has taken {LONGEST} s")

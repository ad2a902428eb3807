#!/usr/bin/env python3
"""Usage: stall.py SECONDS COMMAND...

Runs a command, and every few seconds takes all processors away for SECONDS, as an overloaded hypervisor does.
Needs the privilege to use real-time scheduling.
"""

import os
import random
import subprocess
import sys
import time


def occupy(processor: int, seconds: float, start: float, parent: int) -> None:
    """Spins on one processor now and then, until the parent has ended."""
    os.sched_setaffinity(0, {processor})
    # With the same seed, all processors stall together.
    pauses = random.Random(start)
    while os.getppid() == parent:
        while time.monotonic() < start + seconds:
            pass
        start += seconds + pauses.uniform(1, 4)
        time.sleep(max(0, start - time.monotonic()))


def main() -> int:
    seconds, start, parent = float(sys.argv[1]), time.monotonic(), os.getpid()
    for processor in os.sched_getaffinity(0):
        child = os.fork()
        if child == 0:
            occupy(processor, seconds, start, parent)
            return 0
        os.sched_setscheduler(child, os.SCHED_FIFO, os.sched_param(1))
    return subprocess.call(sys.argv[2:])


if __name__ == "__main__":
    sys.exit(main())

"""Compares this machine with a good one, for which limits of computing time are stated."""

import time
from collections.abc import Callable
from functools import cache
from typing import Final

ADDITIONS: Final = "x = 0\nfor _ in range(10_000_000): x += 1"
ADDITIONS_S: Final = 0.8
"""The CPU time of that program on a good machine, in an optimised Python."""


def measure_slowness(clock: Callable[[], float]) -> float:
    """How many times longer than a good machine this Python takes now; at least 1.

    By `time.monotonic`, whatever else the machine is doing counts too.
    """
    began = clock()
    exec(ADDITIONS, {})
    return max(1.0, (clock() - began) / ADDITIONS_S)


@cache
def slowness() -> float:
    """The factor for limits of CPU time."""
    return measure_slowness(time.thread_time)

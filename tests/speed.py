"""Compares this machine with a good one, for which limits of computing time are stated."""

import time
from functools import cache
from typing import Final

ADDITIONS: Final = "x = 0\nfor _ in range(10_000_000): x += 1"
ADDITIONS_S: Final = 0.8
"""The CPU time of that program on a good machine, in Debian's Python."""


@cache
def slowness() -> float:
    """How many times longer than a good machine this Python takes here; at least 1."""
    began = time.thread_time()
    exec(ADDITIONS, {})
    return max(1.0, (time.thread_time() - began) / ADDITIONS_S)

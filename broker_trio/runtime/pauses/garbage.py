"""Decides when the garbage collector runs, so that it does not block the event loop for long.

Reference counts free nearly everything; the collector only finds cycles. Python's own schedule
makes long steps in two ways. It visits all objects whenever their number has grown by a quarter,
which is just when thousands of clients connect. And it counts allocations less deallocations, so
that young objects pile up unnoticed while each held pull replaces an older one.

A full collection cannot be split, and a program needs none: connections, their tasks and held pulls
leave no cycles (tests/hostile/test_cycles.py). It remains for a mistake in that, and runs when
memory stays far above what the program's topics, groups and connections explain.
"""

import gc
import sys
from collections.abc import Callable
from typing import Final, final

import trio

NEVER: Final = 2**31 - 1
COUNT_EVERY_S: Final = 5.0  # counting the blocks walks all of Python's memory pools
FULL_AFTER_S: Final = 600.0  # a leak stays, while the blocks of a burst are freed by then
URGENT_BLOCKS: Final = 4_000_000  # some hundred MB

_EXPLAIN: Final = trio.lowlevel.RunVar[Callable[[], int]]("explain")


def explain_memory(blocks: Callable[[], int]) -> None:
    """Give the function that estimates how many of Python's blocks this loop's program needs."""
    _EXPLAIN.set(blocks)


def explained_blocks() -> int:
    """The present estimate of the running loop's program; 0 if it has given none."""
    return _EXPLAIN.get(lambda: 0)()


def is_full_due(blocks: int, expected: int, waited_s: float) -> bool:
    """Whether cycles may fill the memory; `waited_s`: how long there have been too many blocks."""
    is_urgent = blocks - expected >= URGENT_BLOCKS
    return _is_too_many(blocks, expected) and (waited_s >= FULL_AFTER_S or is_urgent)


def _is_too_many(blocks: int, expected: int) -> bool:
    return blocks - expected > expected // 2


@final
class GarbageSchedule:
    """Takes the full collections of this process over from Python."""

    def __init__(self, now: float, explained: Callable[[], int] = explained_blocks) -> None:
        gc.freeze()  # nearly all objects of a program that has started live until it ends
        young, middle, _ = gc.get_threshold()
        gc.set_threshold(young, middle, NEVER)
        self._explained = explained
        self._others = sys.getallocatedblocks() - explained()  # in use, and not in the estimate
        self._counted = self._normal_at = now

    def collect(self, now: float) -> None:
        """Collect the young objects, and all of them if that is due."""
        gc.collect(1)
        if now - self._counted < COUNT_EVERY_S:
            return
        self._counted, blocks, explained = now, sys.getallocatedblocks(), self._explained()
        expected = self._others + explained
        if not _is_too_many(blocks, expected):
            self._normal_at = now
        elif is_full_due(blocks, expected, now - self._normal_at):
            gc.collect()
            self._others, self._normal_at = sys.getallocatedblocks() - explained, now

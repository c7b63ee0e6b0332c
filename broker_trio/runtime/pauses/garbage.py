"""Decides when the garbage collector runs, so that it does not block the event loop for long.

Reference counts free nearly everything; the collector only finds cycles. Python's own schedule
causes long pauses in two ways. It visits all objects whenever their number has grown by a
quarter, which is just when thousands of clients connect. And it counts allocations less
deallocations, so that young objects pile up unnoticed while each held pull replaces an older one.

A full collection cannot be split, and a process needs none: connections, their tasks and held pulls
leave no cycles (tests/hostile/test_cycles.py). As a safeguard against a bug there, one still runs
when memory has doubled since the last one, so only a few times while a process grows.

The C library keeps the holes that large buffers leave in its heap, so the process would grow
although its data does not. Their pages are given back regularly.
"""

import gc
import sys
from typing import Final, final

from broker_trio.runtime.host import release_memory

NEVER: Final = 2**31 - 1
COUNT_EVERY_S: Final = 5.0  # counting the blocks walks all of Python's memory pools
RELEASE_EVERY_S: Final = 5.0  # A release takes about a millisecond.
# memory must stay doubled this long, as a leak's does and a burst's does not
FULL_AFTER_S: Final = 600.0
URGENT_BLOCKS: Final = 4_000_000  # a growth of some hundred MB, at which there is no such wait


def is_full_due(blocks: int, before: int, waited_s: float) -> bool:
    """Return whether memory has grown enough for a full collection.

    `blocks` is the number of allocated blocks now, and `before` that after the last full
    collection. `waited_s` is how long `blocks` has been more than twice `before`.
    """
    return blocks > 2 * before and (waited_s >= FULL_AFTER_S or blocks - before >= URGENT_BLOCKS)


@final
class GarbageSchedule:
    """Takes the full collections of this process over from Python."""

    def __init__(self, now: float) -> None:
        gc.freeze()  # nearly all objects of a process that has started live until it ends
        young, middle, _ = gc.get_threshold()
        gc.set_threshold(young, middle, NEVER)
        self._before = sys.getallocatedblocks()
        self._counted = self._normal_at = now
        self._released_at = now

    def collect(self, now: float) -> None:
        """Collect the young objects, and all of them if that is due."""
        gc.collect(1)
        if now - self._released_at >= RELEASE_EVERY_S:
            self._released_at = now
            release_memory()
        if now - self._counted < COUNT_EVERY_S:
            return
        self._counted, blocks = now, sys.getallocatedblocks()
        if blocks <= 2 * self._before:
            self._normal_at = now
        elif is_full_due(blocks, self._before, now - self._normal_at):
            gc.collect()
            self._before = sys.getallocatedblocks()
            self._normal_at = now

"""Decides when the garbage collector runs, so that it seldom blocks the event loop for long.

Reference counts free nearly everything; the collector only finds cycles. Python's own schedule
makes long steps in two ways. It visits all objects whenever their number has grown by a quarter,
which is just when thousands of clients connect. And it counts allocations less deallocations, so
that young objects pile up unnoticed while each held pull replaces an older one.
"""

import gc
import sys
from typing import Final, final

NEVER: Final = 2**31 - 1
COUNT_EVERY_S: Final = 5.0  # counting the blocks walks all of Python's memory pools
FULL_EVERY_S: Final = 600.0
URGENT_BLOCKS: Final = 4_000_000  # some hundred MB


def is_full_due(blocks: int, blocks_before: int, waited_s: float) -> bool:
    """Whether memory has grown so much since the last full collection that cycles may fill it."""
    grown = blocks - blocks_before
    return grown > blocks_before // 2 and (waited_s >= FULL_EVERY_S or grown >= URGENT_BLOCKS)


@final
class GarbageSchedule:
    """Takes the full collections of this process over from Python."""

    def __init__(self, now: float) -> None:
        gc.freeze()  # nearly all objects of a program that has started live until it ends
        young, middle, _ = gc.get_threshold()
        gc.set_threshold(young, middle, NEVER)
        self._blocks = sys.getallocatedblocks()
        self._counted = self._collected = now

    def collect(self, now: float) -> None:
        """Collect the young objects, and all of them if that is due."""
        gc.collect(1)
        if now - self._counted < COUNT_EVERY_S:
            return
        self._counted, blocks = now, sys.getallocatedblocks()
        if is_full_due(blocks, self._blocks, now - self._collected):
            gc.collect()
            self._blocks, self._collected = sys.getallocatedblocks(), now

"""Limits the units that consume queues hold in memory, and writes them to files.

Invariant: between two operations of `ConsumeQueues`, each queue with buffered units is in `dirty`,
and `unit_count` is the number of these units. Only a repair writes a buffer without this module.
The count is then too high, which is safe, until no queue is dirty.
"""

from collections.abc import Iterator
from contextlib import contextmanager
from itertools import islice
from typing import Final, final

from broker_trio.runtime.slices import Slices, for_each
from broker_trio.store.queues.consume_queue import ConsumeQueue
from broker_trio.store.queues.table import QueueTable
from broker_trio.store.queues.units import UNIT_BYTES

BUFFERED_UNITS_MAX: Final = 200_000  # 4 MB; beyond it the queues that waited longest are written
WRITTEN_A_SLICE: Final = 4  # queues; a new one needs a file and up to two directories


@final
class UnitBuffers:
    """Knows which queues have unwritten units. The methods that write raise `OSError`."""

    def __init__(self, table: QueueTable, units_max: int) -> None:
        self._table = table
        self._units_max = units_max
        # Ordered, so that a seed replays its writes. `put_all` and `put_batch` add to it directly,
        # since `mark_dirty` would cost each send another call.
        self.dirty: dict[ConsumeQueue, None] = {}
        self.unit_count = 0

    def mark_dirty(self, queue: ConsumeQueue) -> None:
        self.dirty[queue] = None

    def note_added(self, count: int) -> None:
        """Count new units in the buffers, and write the oldest if they are too many."""
        self.unit_count += count
        while self.dirty and self.unit_count > self._units_max:
            for oldest in list(islice(self.dirty, WRITTEN_A_SLICE)):
                self.write(oldest)

    @contextmanager
    def counting(self, queue: ConsumeQueue) -> Iterator[None]:
        """Count the units that the block adds to the queue's buffer, or removes from it."""
        before = len(queue.buffer)
        try:
            yield
        finally:
            self.unit_count += (len(queue.buffer) - before) // UNIT_BYTES

    def recount(self) -> None:
        """Count all buffered units again, after a change to many queues."""
        self.unit_count = sum(len(queue.buffer) for queue in self.dirty) // UNIT_BYTES

    def write_out(self) -> None:
        """Write all buffered units to the page cache."""
        for queue in list(self.dirty):
            self.write(queue)

    def write(self, queue: ConsumeQueue) -> None:
        if queue not in self.dirty:
            return
        units = len(queue.buffer) // UNIT_BYTES
        try:
            queue.write_out()
        except OSError:
            # A buffer that spans two files may be written in part.
            self.unit_count -= units - len(queue.buffer) // UNIT_BYTES
            raise
        del self.dirty[queue]
        # Only deleted topics whose queues are empty are listed there. This one has a message again.
        self._table.kept_offsets.pop(queue.topic, None)
        self.unit_count = self.unit_count - units if self.dirty else 0

    def write_in_slices(self) -> Slices[None]:
        return for_each(self.dirty, self.write, WRITTEN_A_SLICE)

    def discard(self, queue: ConsumeQueue) -> None:
        """Forget the unwritten units of a queue that is removed."""
        self.dirty.pop(queue, None)
        self.unit_count -= len(queue.buffer) // UNIT_BYTES

"""Limits the units that consume queues hold in memory, and writes them to files."""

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
        self.dirty: dict[ConsumeQueue, None] = {}  # ordered: a seed replays its writes
        self.unit_count = 0

    def note_added(self, count: int) -> None:
        """Count new units in the buffers, and write the oldest if they are too many."""
        self.unit_count += count
        while self.dirty and self.unit_count > self._units_max:
            for oldest in list(islice(self.dirty, WRITTEN_A_SLICE)):
                self.write(oldest)

    def write_out(self) -> None:
        """Write all buffered units to the page cache."""
        for queue in list(self.dirty):
            self.write(queue)

    def write(self, queue: ConsumeQueue) -> None:
        if queue not in self.dirty:
            return
        units = len(queue.buffer) // UNIT_BYTES
        queue.write_out()
        del self.dirty[queue]
        # `deleted` lists the deleted topics whose queues are empty. This one has a message again.
        self._table.deleted.pop(queue.topic, None)
        self.unit_count = self.unit_count - units if self.dirty else 0

    def write_in_slices(self) -> Slices[None]:
        return for_each(self.dirty, self.write, WRITTEN_A_SLICE)

    def discard(self, queue: ConsumeQueue) -> None:
        """Forget the unwritten units of a queue whose topic is deleted."""
        self.dirty.pop(queue, None)
        self.unit_count -= len(queue.buffer) // UNIT_BYTES

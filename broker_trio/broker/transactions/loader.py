"""Builds the table of open transactions from the commit log, in passes that read only new records.

A slave makes a pass each second, so that it has little left to read when it becomes the master.
A pass reads the op records first, and then only the half messages that they do not close.

The op record of a commit may be missing, so a loaded transaction is *unverified*. The master looks
it up in the key index (`history.fate`) before it decides, checks or lists that transaction.
"""

from typing import final

import trio

from broker_trio.broker.transactions import records
from broker_trio.broker.transactions.history import TransactionHistory
from broker_trio.broker.transactions.records import HALVES, OPS, OpenFrom
from broker_trio.broker.transactions.table import ClosedOffsets, OpenTransaction, OpenTransactions
from broker_trio.store.store import Store
from broker_trio.wire.records.record import decode_record


@final
class TransactionLoader:
    """Loads the half messages without an op record into `table`.

    `unreadable` has the queue offsets of those that cannot be read.
    """

    def __init__(self, store: Store) -> None:
        self._store = store
        self._history = TransactionHistory(store)
        self._openings = store.log.openings
        self.clear()

    def clear(self) -> None:
        """Make the next pass begin at the oldest transaction that may be open."""
        self.table, self.unreadable = OpenTransactions(), list[int]()
        self._read_to: OpenFrom | None = None

    def count_max(self, begin: int, end: int) -> int:
        """Return how many of the half messages between these queue offsets may be open."""
        if self._read_to is None or self._openings != self._store.log.openings:
            return max(0, end - begin)
        return len(self.table.by_key) + end - self._read_to.halves

    async def read(self, halves_end: int, apache: OpenFrom) -> None:
        """Make a pass up to a visible queue offset.

        `apache` has the offsets up to which Apache's broker has read half messages and op records.
        The pass needs them if the last op record is Apache's, which does not say where to begin.

        A pass usually goes on where the last one ended. It starts over, with an empty table, if
        there was none or it failed (`_read_to` is None), or if the log was cut since (`openings`).
        It also does if Apache's broker wrote one of the new op records, because its op record for
        an original half message also closes the copies. Raises `OSError`.
        """
        end = OpenFrom(halves_end, self._store.queues.max_offset(OPS, 0))
        if self._read_to is None or self._openings != self._store.log.openings:
            self.clear()
        begin, self._read_to, self._openings = self._read_to, None, self._store.log.openings
        needed = await self._history.open_from(apache)
        closed = None
        if begin is not None:
            begin = OpenFrom(max(begin.halves, needed.halves), begin.ops)
            closed = await self._history.closed(begin, end)
        if begin is None or closed is None or closed.has_apache_ops:
            self.clear()
            begin, closed = needed, await self._history.closed(needed, end)
        self._drop(closed, needed.halves)
        for offsets in closed.missing():
            await self._add(offsets, begin.ops, closed, needed.halves)
        self._read_to = end

    def _drop(self, closed: ClosedOffsets, needed_from: int) -> None:
        """Drop what earlier passes have read, and op records have closed or passed since."""
        table = self.table
        for offset in closed.outside:
            if (one := table.by_offset.get(offset)) is not None:
                table.remove(one)
        while (oldest := table.open_from()) is not None and oldest.halves < needed_from:
            table.remove(table.by_offset[oldest.halves])
        self.unreadable = [at for at in self.unreadable if at >= needed_from and not closed.has(at)]

    async def _add(
        self, offsets: range, ops_from: int, closed: ClosedOffsets, needed_from: int
    ) -> None:
        at = offsets.start
        while at < offsets.stop:
            await trio.lowlevel.checkpoint()
            found = await self._history.page(HALVES, at, offsets.stop - at)
            halves = {half.queue_offset: half for half in map(decode_record, found.records)}
            page = range(at, max(at + 1, min(found.next_begin_offset, offsets.stop)))
            for offset in page:
                half = halves.get(offset)
                if half is None or not records.is_half(half):
                    self.unreadable.append(offset)
                else:
                    one = OpenTransaction.of(half, ops_from, unverified=closed)
                    self.table.supersede(one)
                    one.forget_before(needed_from)
            at = page.stop

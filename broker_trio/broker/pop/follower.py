"""Builds the reservation table from the records in the commit log, at a start and on a slave.

The master writes each change of the reservation table as a *journal record*: a message in queue 0
of the system topic `RESERVATIONS_TOPIC`. From time to time it writes the whole table, a *snapshot*.
journal.py does that writing, and calls `follow` to read.

Each record names its *base record*: the first record that a reader needs, where the last snapshot
began. If a record between the base and the last one is gone or unreadable, the others might move a
cursor past a message that nobody acknowledged. So then none counts, and each group goes on at its
committed offset, which repeats messages and skips none.
"""

from typing import Final, final

import structlog

from broker_trio.broker.pop import records
from broker_trio.broker.pop.table import ReservationTable
from broker_trio.model.errors import RemoteProtocolError
from broker_trio.model.message import MessageExt
from broker_trio.model.names import RESERVATIONS_TOPIC
from broker_trio.store.store import Store
from broker_trio.wire.records.record import decode_record

READ_AT_ONCE: Final = 16
APPLIED_BYTES: Final = 32 << 10  # in one task step

log = structlog.get_logger()


@final
class ReservationFollower:
    """Reads reservation records into the table, and tracks how far the table reflects the log.

    On the master, the journal advances this position as it appends.
    """

    def __init__(self, store: Store, table: ReservationTable) -> None:
        self._store = store
        self._table = table
        self.restart()

    def restart(self) -> None:
        """Forget the table, and read it again."""
        self._table.clear()
        self._opening = self._store.log.openings  # It changes when the log is truncated.
        self._bad = -1  # the queue offset of a record that is missing; -1 if none is
        self._next: int | None = None  # None while the table is built from no record
        self.end = 0  # the table is as the records before this queue offset say
        self.base: int | None = None
        self.base_position = 0  # in the commit log, of the record that completed the snapshot
        self.bytes_since_base = 0

    @property
    def is_current(self) -> bool:
        """Whether the table knows every record of the log, confirmed or not."""
        store = self._store
        is_read = self.end == store.queues.next_offset(RESERVATIONS_TOPIC, 0)
        return is_read and self._opening == store.log.openings

    @property
    def has_unread(self) -> bool:
        return self.end != self._store.queues.max_offset(RESERVATIONS_TOPIC, 0)

    def passed(self, base: int, offset: int, position: int, size: int) -> None:
        """Advance past a record whose changes are in the table."""
        if base != self.base:
            self.base = base
            self.base_position = position
            self.bytes_since_base = 0
        self.bytes_since_base += size
        self._next = offset + 1

    async def follow(self) -> None:
        """Apply the confirmed records. Raises `OSError`."""
        if self._opening != self._store.log.openings:
            self.restart()
        end = self._store.queues.max_offset(RESERVATIONS_TOPIC, 0)
        first = self._store.queues.min_offset(RESERVATIONS_TOPIC, 0)
        # The table has records that are no longer visible: a slave hides its tail before a cut.
        if end < self.end:
            self.restart()
        try:
            # The table is empty, and there are new records. The last one names the base to read
            # from. If a missing record is not before that base, wait for a newer snapshot.
            if self._next is None and end > max(self.end, first):
                base = records.decode((await self._read(end - 1, 1))[0].stored_body).base
                self._next = base if self._bad < base < end else None
            while self._next is not None and self._next < end:
                for message in await self._read(self._next, min(READ_AT_ONCE, end - self._next)):
                    self._apply(message)
        except RemoteProtocolError as error:
            if self._opening != self._store.log.openings:
                return  # The log was cut during the read, and the next call starts over.
            # A record is gone or unreadable, so none of them counts.
            bad = end - 1 if self._next is None else self._next
            self.restart()
            self._bad = bad
            hint = "popped groups go on at their committed offsets, and repeat some messages"
            log.warning("pop.leases_lost", problem=str(error), hint=hint)
        self.end = end

    async def _read(self, offset: int, count: int) -> list[MessageExt]:
        got = await self._store.reader.get(
            RESERVATIONS_TOPIC, 0, offset, count_max=count, bytes_max=APPLIED_BYTES
        )
        if not got.records or got.next_begin_offset != offset + got.count:
            raise RemoteProtocolError(f"a record from {offset} on is deleted or damaged")
        return list(map(decode_record, got.records))

    def _apply(self, message: MessageExt) -> None:
        record = records.decode(message.stored_body)
        if record.base == message.queue_offset:
            self._table.clear()
        records.apply(self._table, record)
        self.passed(record.base, message.queue_offset, message.physical_offset, message.size)

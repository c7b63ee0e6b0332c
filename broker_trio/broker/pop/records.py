"""Encodes the changes of the reservation table as records, and applies such records. No I/O.

journal.py appends the records to the commit log on the master. follower.py applies them on a slave
and after a restart. A record's body is:

    record   [format, the table's clock, base, [entry, …]]                        in CBOR
    entry    [topic@group, queue id, resets, cursor, reservations, removed offsets, grants]

`resets` counts the resets of the group's offsets. A grant is saved with its pop's attempt id and
holder.

An entry that moves a cursor lists each unacknowledged offset that it passes. So every prefix of the
log is a safe state, and no state is ahead of its messages. A snapshot is made of the same entries,
between which changes go on. `base` is the queue offset of the first record that a reader needs:
where the last complete snapshot began.
"""

from collections.abc import Iterable, Iterator, Mapping
from itertools import islice, takewhile
from typing import Annotated, Final, Literal, final

import msgspec

from broker_trio.broker.pop.reservations import QueueReservations, Reservation
from broker_trio.broker.pop.table import Grant, ReservationTable
from broker_trio.model.errors import RemoteProtocolError
from broker_trio.wire import cbor

FORMAT: Final = 1
RECORD_BYTES: Final = 32 << 10  # a record ends with the reservation or entry that reaches this size
RESERVATION_BYTES: Final = 20  # estimates
ENTRY_BYTES: Final = 30
REMOVED_MAX: Final = 1_024  # of one entry

Number = Annotated[int, msgspec.Meta(ge=0, le=2**63 - 1)]


class QueueEntry(msgspec.Struct, array_like=True):
    """What changed in one queue. Without a cursor its state was dropped."""

    key: str
    queue_id: Number
    resets: Number
    cursor: Number | None
    reservations: list[tuple[Number, Number, Number, Number]] = []
    removed: list[Number] = []
    grants: dict[Number, tuple[str, str]] = {}  # holder and attempt id


class ReservationRecord(msgspec.Struct, array_like=True):
    """The body of one record."""

    format: Literal[1]
    now_ms: Number
    base: Number
    entries: list[QueueEntry]


def encode(now_ms: int, base: int, entries: list[QueueEntry]) -> bytes:
    return cbor.dumps([FORMAT, now_ms, base, list(map(msgspec.structs.astuple, entries))])


def decode(body: bytes) -> ReservationRecord:
    """Decode a record of reservations.

    Raises `RemoteProtocolError`, also for the format of a later release.
    """
    try:
        return msgspec.convert(cbor.loads(body), ReservationRecord)
    except msgspec.ValidationError as error:
        raise RemoteProtocolError(f"a record of reservations: {error}") from None


def apply(table: ReservationTable, record: ReservationRecord) -> None:
    """Apply a record to the table.

    Raises `RemoteProtocolError`, after which the table must be cleared.
    """
    table.set_clock(record.now_ms)
    for entry in record.entries:
        queue = table.find(entry.key, entry.queue_id)
        if entry.cursor is not None:
            queue = queue or table.open(entry.key, entry.queue_id, entry.cursor)
            _apply_entry(table, queue, entry, entry.cursor)
        elif queue is not None:
            table.drop(queue)
        if (group := table.groups.get(entry.key)) is not None:
            group.resets = entry.resets


def _apply_entry(
    table: ReservationTable, queue: QueueReservations, entry: QueueEntry, cursor: int
) -> None:
    """Move a queue's cursor, and remove and add its reservations. A `grant` of 0 means none."""
    if cursor < queue.cursor:
        raise RemoteProtocolError(f"the cursor of {entry.key[:300]} goes back to {cursor}")
    queue.cursor = queue.logged_cursor = cursor
    for offset in entry.removed:
        table.remove(queue, offset)
    for reservation in map(Reservation._make, entry.reservations):
        if reservation.offset >= cursor or (
            reservation.grant and reservation.grant not in entry.grants
        ):
            raise RemoteProtocolError(
                f"an impossible reservation of {entry.key[:300]}: {reservation}"
            )
        if reservation.grant and reservation.grant not in table.grants:
            table.add_grant(Grant(reservation.grant, queue.group, *entry.grants[reservation.grant]))
        table.put(queue, reservation)


@final
class RecordDraft:
    """Collects the entries of one record, without changing the table."""

    def __init__(self, table: ReservationTable, resets: Mapping[str, int]) -> None:
        self._table = table
        self._resets = resets
        self._room = RECORD_BYTES
        self.entries: list[QueueEntry] = []
        self.queues: list[QueueReservations] = []  # the queues whose changes are in this record

    @property
    def is_full(self) -> bool:
        return self._room <= 0

    def add_changes(self) -> None:
        """Add what was not logged yet, as far as it fits. Drops go first."""
        for key, queue_id in self._table.dropped:
            if self.is_full:
                return
            self._add_entry(key, queue_id, None)
        for queue in self._table.dirty:
            if self.is_full:
                return
            entry = self._add_entry(queue.key, queue.queue_id, queue.logged_cursor)
            self.queues.append(queue)
            changed = {at: queue.get(at) for at in islice(queue.changed, REMOVED_MAX)}
            entry.removed = [
                offset for offset, reservation in changed.items() if reservation is None
            ]
            self._room -= 8 * len(entry.removed)
            self._add_reservations(entry, filter(None, changed.values()))
            unlisted = self._add_reservations(entry, queue.reservations_from(queue.logged_cursor))
            entry.cursor = queue.cursor if unlisted is None else unlisted

    def mark_logged(self) -> None:
        """Tell the table that the record with these changes was appended."""
        table = self._table
        drop_count = len(self.entries) - len(self.queues)
        for entry in self.entries[:drop_count]:
            del table.dropped[entry.key, entry.queue_id]
        for queue, entry in zip(self.queues, self.entries[drop_count:], strict=True):
            assert entry.cursor is not None
            queue.logged_cursor = entry.cursor
            queue.changed.difference_update(
                entry.removed, [reservation[0] for reservation in entry.reservations]
            )
            if not queue.changed and queue.logged_cursor == queue.cursor:
                queue.changed.clear()  # a set keeps its size otherwise
                del table.dirty[queue]

    def add_logged(self, queue: QueueReservations, offset: int) -> int | None:
        """Add a queue's logged reservations from `offset`; return the first that does not fit."""
        cursor = queue.logged_cursor
        reservations = takewhile(
            lambda reservation: reservation.offset < cursor, queue.reservations_from(offset)
        )
        return self._add_reservations(
            self._add_entry(queue.key, queue.queue_id, cursor), reservations
        )

    def _add_entry(self, key: str, queue_id: int, cursor: int | None) -> QueueEntry:
        self.entries.append(QueueEntry(key, queue_id, self._resets.get(key, 0), cursor))
        self._room -= ENTRY_BYTES + len(key)
        return self.entries[-1]

    def _add_reservations(
        self, entry: QueueEntry, reservations: Iterable[Reservation]
    ) -> int | None:
        """Add reservations to an entry, and return the offset of the first that does not fit."""
        for reservation in reservations:
            if self.is_full:
                return reservation.offset
            entry.reservations.append(reservation[:])
            self._room -= RESERVATION_BYTES
            if reservation.grant and reservation.grant not in entry.grants:
                grant = self._table.grants[reservation.grant]
                entry.grants[reservation.grant] = grant.holder, grant.attempt_id
                self._room -= len((grant.holder + grant.attempt_id).encode())
        return None


def snapshot(
    table: ReservationTable, resets: Mapping[str, int]
) -> Iterator[tuple[RecordDraft, bool]]:
    """Yield the records of the whole table, and whether each is the last.

    The table may change between two records, but no drop may be waiting for its record.
    """
    draft = RecordDraft(table, resets)
    for queue in list(table.queues()):
        offset: int | None = 0
        while offset is not None and not queue.is_dropped:
            offset = draft.add_logged(queue, offset)
            if draft.is_full:
                yield draft, False
                draft = RecordDraft(table, resets)
    yield draft, True

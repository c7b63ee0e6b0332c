"""Keeps a lite group's ordinary offsets in its parent's queues at its oldest unfinished message.

The messages of a lite topic are stored in the queues of its parent. A lite group has a cursor in
each lite topic, and only these decide what is delivered. But some features know only queues: the
age of the lag, `store.when_disk_full` and Apache's tools. For them, service.py calls `follow` every
5 s.

A group without lag is at the end of each queue. Otherwise the offset passes message after message,
as long as each is acknowledged or in a lite topic that the group does not consume.

These queue offsets are the *lite watermarks*. `is_owed` says that the group is to get every name of
the parent, so that even a name in which it has no cursor yet is unfinished. A *rewind* moves the
offsets back, after a reset or a new subscription has made older messages wait again.
"""

from contextlib import suppress
from typing import Final, final

from broker_trio.broker.lite.balances import LiteBalances
from broker_trio.broker.lite.cursors import LiteCursors
from broker_trio.broker.pop.state import PopState
from broker_trio.model.errors import Refused
from broker_trio.model.message import PROPERTY_LITE_TOPIC
from broker_trio.store.lite.records import lite_offset_of
from broker_trio.store.lite.state import LiteTopic
from broker_trio.wire.records.properties import find_property
from broker_trio.wire.records.record import decode_record, queue_offset_of, stored_properties

READ_A_STEP: Final = 32
STEPS_A_ROUND_MAX: Final = 1_000  # for one queue, so that it does not hold up the others
REWINDS_MAX: Final = 100_000  # of one group; beyond it, its offsets go back to the queues' starts
NAME_PROPERTY: Final = PROPERTY_LITE_TOPIC.encode()


@final
class LiteWatermarks:
    """Moves the queue offsets of lite groups, on the master."""

    def __init__(self, state: PopState, cursors: LiteCursors, balances: LiteBalances) -> None:
        self._state = state
        self._store = state.store
        self._offsets = state.offsets
        self._cursors = cursors
        self._balances = balances
        self._rewinds: dict[tuple[str, str], dict[str, None]] = {}  # names, by parent and group

    def note_consumer(self, group: str, parent: str) -> None:
        """Give the group its first offsets, by which tools know that it consumes the parent."""
        key = f"{parent}@{group}"
        if key not in self._offsets.table:
            for queue_id in range(self._state.topics.require(parent).read_queue_nums):
                self._set(group, parent, queue_id, self._store.queues.min_offset(parent, queue_id))

    def note_delivery(self, group: str, parent: str) -> None:
        reads = self._offsets.tallies.note_read(f"{parent}@{group}", 0, 0, 0)
        reads.delivered_at = self._state.clock.monotonic()

    def note_rewind(self, group: str, parent: str, name: str) -> None:
        """Note that the queue offsets may have to move back, to a name's unconsumed messages."""
        names = self._rewinds.setdefault((parent, group), {})
        if len(names) < REWINDS_MAX:
            names[name] = None

    def _set(self, group: str, parent: str, queue_id: int, offset: int) -> None:
        with suppress(Refused):  # that table is full, and counts it; deliveries do not need it
            self._offsets.advance(f"{parent}@{group}", queue_id, offset)
            self._offsets.end_reset(group, parent, queue_id)

    async def follow(self, group: str, parent: str, *, is_owed: bool) -> None:
        """Bring a group's offsets up to date. Raises `Refused` and `OSError`."""
        store = self._store
        if f"{parent}@{group}" not in self._offsets.table:  # The group has no offsets to move.
            self._rewinds.pop((parent, group), None)
            return
        await store.lite.catch_up()
        self._state.check_leads()
        if f"{parent}@{group}" not in self._offsets.table:
            return  # the group or the parent was deleted meanwhile
        queues = store.queues.queues_of(parent)
        balance = self._balances.count(group, parent, is_owed=is_owed)
        is_applied = store.lite.applied_offset >= store.dispatched_to()
        # If the index has every message and shows for certain that nothing is unfinished, the
        # offsets jump to the queues' ends. Otherwise they move message by message.
        if is_applied and not balance.lag and not balance.estimated:
            self._rewinds.pop((parent, group), None)
            for queue in queues:
                self._set(group, parent, queue.queue_id, queue.max_offset)
            return
        await self._rewind(group, parent)
        for queue in queues:
            for _ in range(STEPS_A_ROUND_MAX):
                if not await self._advance(group, parent, queue.queue_id, is_owed=is_owed):
                    break

    async def rewind_all(self) -> None:
        """Carry out the noted rewinds now. Raises `Refused` and `OSError`."""
        for parent, group in list(self._rewinds):
            await self._store.lite.catch_up()
            self._state.check_leads()
            if f"{parent}@{group}" in self._offsets.table:
                await self._rewind(group, parent)

    async def _rewind(self, group: str, parent: str) -> None:
        """Move the queue offsets back to the first unfinished message of each name that was noted.

        A name is passed over if it has expired, if the group has no cursor there, or if nothing
        waits. If too many were noted, some are missing, so all queues go back to their beginning.
        """
        names = list(self._rewinds.pop((parent, group), ()))
        if len(names) >= REWINDS_MAX:
            for queue in self._store.queues.queues_of(parent):
                self._set(group, parent, queue.queue_id, queue.min_offset)
            return
        for name in names:
            topic = await self._store.lite.find(parent, name)
            cursor = None if topic is None else self._find_cursor(group, parent, topic)
            if topic is None or cursor is None or cursor >= topic.end:
                continue
            offset = max(cursor, topic.first)
            got = await self._store.lite_reader.get(parent, name, offset, count_max=1)
            self._state.check_leads()
            for message in map(decode_record, got.records):
                if message.queue_offset < self._offsets.query(group, parent, message.queue_id):
                    self._set(group, parent, message.queue_id, message.queue_offset)

    def _find_cursor(self, group: str, parent: str, topic: LiteTopic) -> int | None:
        """Return the first offset of a name that the group has not acknowledged."""
        queue = self._cursors.find(parent, topic.name, group)
        return topic.cursor_of(group) if queue is None else queue.lowest

    async def _advance(self, group: str, parent: str, queue_id: int, *, is_owed: bool) -> bool:
        """Pass the next finished messages of a queue, and return whether there may be more."""
        store = self._store
        before = self._offsets.query(group, parent, queue_id)
        offset = max(before, store.queues.min_offset(parent, queue_id))
        if offset >= store.queues.max_offset(parent, queue_id):
            return False
        got = await store.reader.get(parent, queue_id, offset, count_max=READ_A_STEP)
        names = list(map(_find_name, got.records))
        await store.lite.catch_up()
        await store.lite.load(parent, [name for name in names if name])
        self._state.check_leads()
        is_deleted = f"{parent}@{group}" not in self._offsets.table
        if is_deleted or before != self._offsets.query(group, parent, queue_id):
            return False
        for name, record in zip(names, got.records, strict=True):
            if name and self._is_unfinished(group, parent, name, record, is_owed=is_owed):
                self._set(group, parent, queue_id, queue_offset_of(record))
                return False
        self._set(group, parent, queue_id, got.next_begin_offset)
        return got.next_begin_offset > offset

    def _is_unfinished(
        self, group: str, parent: str, name: str, record: bytes, *, is_owed: bool
    ) -> bool:
        topic = self._store.lite.find_nowait(parent, name)
        if topic is None:
            return False  # it has expired
        cursor = self._find_cursor(group, parent, topic)
        if cursor is None:
            return is_owed
        return cursor <= lite_offset_of(record) < topic.end


def _find_name(record: bytes) -> str:
    name = find_property(stored_properties(record), NAME_PROPERTY)
    return "" if name is None else name.decode(errors="replace")

"""Finds the waiting dead letters in old segments, and copies them to the end of their queues.

    copies of some letters ─▶ a record that the letters are moved ─▶ confirmed ─▶ they wait no more

Both are in the commit log, so every replica learns of a move in that order. A crash between the two
leaves copies whose letters still wait. The next move finds those copies, and only adds the record.

The letters of a topic that a group consumes are not copied, because it would get them again.
"""

from collections.abc import Mapping
from contextlib import suppress
from typing import Final, final

import trio

from broker_trio.broker.balance.dismissals import DismissalRecord
from broker_trio.broker.balance.letter_states import LetterStates
from broker_trio.broker.groups.offsets import ConsumerOffsets
from broker_trio.broker.produce.admission import Admission
from broker_trio.broker.produce.delays import copy_of
from broker_trio.model import message as names
from broker_trio.model.dead_letters import find_death_ms, find_newest_death_ms
from broker_trio.model.errors import Refused
from broker_trio.model.message import MessageExt
from broker_trio.model.names import TOOL_GROUP, is_dlq
from broker_trio.store.queues.consume_queue import ConsumeQueue
from broker_trio.store.store import Draft, Store
from broker_trio.wire.dismissals import count_offsets, has_offset, merge_runs, subtract_runs
from broker_trio.wire.records.record import decode_record

MOVED_AT_ONCE: Final = 32  # letters for one record, in one task step
SEARCHED_MAX: Final = 256  # the newest records of a queue, among which a crash may have left copies
QUEUES_A_STEP: Final = 100


@final
class WaitingLetters:
    """The dead letters that were neither sent back nor dismissed. Its methods raise `OSError`."""

    def __init__(
        self, store: Store, admission: Admission, states: LetterStates, offsets: ConsumerOffsets
    ) -> None:
        self._store = store
        self._admission = admission
        self._states = states
        self._offsets = offsets

    async def list_before(self, log_offset: int) -> list[tuple[int, ConsumeQueue]]:
        """Return each queue's first waiting letter that is before this offset, oldest first."""
        await self._states.dismissals.catch_up()
        found = []
        for count, (queue, _) in enumerate(self._states.list_all_waiting(), 1):
            position = await self.find_first(queue)
            if position is not None and position < log_offset:
                found.append((position, queue))
            if count % QUEUES_A_STEP == 0:
                await trio.lowlevel.checkpoint()
        return sorted(found, key=lambda one: one[0])

    async def find_first(self, queue: ConsumeQueue) -> int | None:
        """Return the commit-log offset of the queue's first waiting letter."""
        await self._states.dismissals.catch_up()
        waiting = self._states.list_waiting(queue.topic, queue.queue_id)
        return await queue.find_log_offset(waiting[0][0]) if waiting else None

    async def move(self, queue: ConsumeQueue, log_offset: int, count_max: int) -> int:
        """Move about `count_max` letters from before this offset; return how many were moved.

        They stop waiting when their record is confirmed. Raises `Refused` too.
        """
        opening = self._store.log.openings
        kept = (await queue.find_min(log_offset), queue.max_offset)
        runs = subtract_runs(self._states.list_waiting(queue.topic, queue.queue_id), [kept])
        newest = await self._read(queue, range(queue.max_offset)[-SEARCHED_MAX:])
        copies = {one.properties.get(names.OUR_DLQ_MOVED_FROM, ""): one for one in newest}
        newest_ms = find_newest_death_ms(newest[-1]) if newest else 0
        moved = 0
        for run in runs:
            for begin in range(*run, MOVED_AT_ONCE):
                letters = await self._read(queue, range(begin, run[1])[:MOVED_AT_ONCE])
                if moved >= count_max or opening != self._store.log.openings:
                    return moved
                moved += self._append(queue, letters, copies, newest_ms)
        return moved

    async def _read(self, queue: ConsumeQueue, offsets: range) -> list[MessageExt]:
        """Read the letters at these offsets, without those that are damaged."""
        letters: list[MessageExt] = []
        offset = max(offsets.start, queue.min_offset)
        while offset < offsets.stop:
            await trio.lowlevel.checkpoint()
            got = await self._store.reader.get(
                queue.topic, queue.queue_id, offset, count_max=offsets.stop - offset
            )
            letters += map(decode_record, got.records)
            offset = max(offset + 1, got.next_begin_offset)
        return [letter for letter in letters if letter.queue_offset in offsets]

    def _append(
        self,
        queue: ConsumeQueue,
        read: list[MessageExt],
        copies: Mapping[str, MessageExt],
        newest_ms: int,
    ) -> int:
        """Append the copies of those letters that still wait, and their record."""
        store = self._store
        if store.queues.get(queue.topic, queue.queue_id) is not queue:
            return 0  # Its topic was deleted during the read.
        waiting = self._states.list_waiting(queue.topic, queue.queue_id)
        letters = [letter for letter in read if has_offset(waiting, letter.queue_offset)]
        if not letters:
            return 0
        runs = merge_runs((one.queue_offset, one.queue_offset + 1) for one in letters)
        try:
            with store.retention.reserve(letters[0].physical_offset):
                for letter in letters:
                    if not _is_copy(copies.get(str(letter.queue_offset)), letter):
                        appender = self._admission.admit(None, 1, letter.size, refusals=0)
                        appender.append(_draft_copy(letter, newest_ms))
                record = DismissalRecord(queue.topic, queue.queue_id, runs, is_move=True)
                self._states.dismissals.append(record)
        finally:
            store.write_out()
        return len(letters)

    def count_out_moved(self, expired: Mapping[ConsumeQueue, range]) -> None:
        """Keep the deleted originals of moved letters from counting as deleted dead letters.

        That count is the distance from the offset of `TOOL_GROUP` to the queue's first message, so
        the offset advances by their number. It passes no letter that is stored.
        """
        dismissals = self._states.dismissals
        for queue, gone in expired.items():
            if not is_dlq(queue.topic):
                continue
            offset = max(self._offsets.query(TOOL_GROUP, queue.topic, queue.queue_id), 0)
            deleted = [(max(offset, gone.start), gone.stop)]
            others = subtract_runs(deleted, dismissals.moved_runs(queue.topic, queue.queue_id))
            moved = len(range(*deleted[0])) - count_offsets(others)
            if moved:
                with suppress(Refused):  # That table is full, and the count is only an estimate.
                    self._offsets.commit(TOOL_GROUP, queue.topic, queue.queue_id, offset + moved)
        dismissals.forget_deleted()


def _is_copy(later: MessageExt | None, letter: MessageExt) -> bool:
    """Compare the messages too, because any producer can set the property that names an offset."""
    if later is None or later.queue_offset <= letter.queue_offset:
        return False
    return (later.message_id, later.stored_body) == (letter.message_id, letter.stored_body)


def _draft_copy(letter: MessageExt, newest_ms: int) -> Draft:
    properties = {
        **letter.properties,
        names.OUR_DLQ_MOVED_FROM: str(letter.queue_offset),
        names.OUR_DLQ_STORED: str(find_death_ms(letter)),
        names.OUR_DLQ_NEWEST: str(newest_ms),
    }
    draft = copy_of(letter, letter.topic, letter.queue_id, properties)
    if len(draft.properties) > names.PROPERTIES_SIZE_MAX:
        draft = copy_of(letter, letter.topic, letter.queue_id, letter.properties)
    return draft

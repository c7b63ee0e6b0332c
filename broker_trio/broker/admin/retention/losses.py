"""Counts the messages that deleting the oldest part of the commit log would lose.

Operators see these counts, by topic and group, before they free space or lower the retention. A
dead letter counts as waiting until it is resolved.
"""

from collections import Counter
from collections.abc import Iterator
from typing import Final, final

import msgspec
import trio

from broker_trio.broker.balance.dismissals import Dismissals
from broker_trio.broker.balance.unread import UnreadFinder
from broker_trio.broker.groups.returned_letters import ReturnedLetters
from broker_trio.model import names
from broker_trio.model.deletion import Deletion, DeletionOfTopic, add_up_deletion
from broker_trio.store.config import StoreConfig
from broker_trio.store.queues.consume_queue import ConsumeQueue
from broker_trio.store.store import Store
from broker_trio.wire.bodies.offsets import OffsetRun
from broker_trio.wire.dismissals import count_offsets, subtract_runs
from broker_trio.wire.retention import UNREAD_ROWS_MAX, DeletionLoss, UnreadCount

NAMES_MAX: Final = 1_000  # topics, and new groups, in a response


@final
class DeletionLosses:
    """Counts the messages that deleting old segments would lose. Its methods raise `OSError`."""

    def __init__(
        self, store: Store, unread: UnreadFinder, returned: ReturnedLetters, dismissals: Dismissals
    ) -> None:
        self._store = store
        self._unread = unread
        self._returned = returned
        self._dismissals = dismissals

    async def _count(self, log_end: int) -> Deletion:
        if log_end <= self._store.log.min_offset:
            return Deletion()
        unread_by: dict[str, dict[str, int]] = {}
        for (group, topic), count in (await self._unread.count_before(log_end)).items():
            unread_by.setdefault(topic, {})[group] = count
        letters = await self._count_dead_letters(log_end)
        topics = [
            DeletionOfTopic(
                topic=topic,
                messages=await self._count_messages(topic, log_end),
                unread_by=unread_by.get(topic, {}),
                dead_letters=letters[topic],
            )
            for topic in self._store.queues.topics()
            if topic in unread_by or not names.is_system_topic(topic)
        ]
        return add_up_deletion(topics, new_groups=self._unread.list_new_groups())

    async def predict(self, config: StoreConfig) -> DeletionLoss:
        """Count what retention would delete if these settings replaced the present ones."""
        oldest = await self._unread.find_oldest()
        unread_from = self._store.log.max_offset if oldest is None else oldest[0]
        return await self.count(self._store.retention.predict_begin(config, unread_from))

    async def count(self, log_end: int) -> DeletionLoss:
        """Count what the segments before this offset hold."""
        segments = [one for one in self._store.log.segments.all if one.end <= log_end]
        deletion = await self._count(log_end)
        rows = [
            UnreadCount(group, one.topic, count)
            for one in deletion.topics
            for group, count in one.unread_by.items()
            if count
        ]
        dead_letters = sum(one.dead_letters for one in deletion.topics)
        return DeletionLoss(
            segments=len(segments),
            bytes=log_end - segments[0].base if segments else 0,
            unread=deletion.unread - dead_letters,
            by_group=sorted(rows, key=lambda row: -row.messages)[:UNREAD_ROWS_MAX],
            dead_letters=dead_letters,
            deletion=msgspec.structs.replace(
                deletion,
                topics=deletion.topics[:NAMES_MAX],
                new_groups=deletion.new_groups[:NAMES_MAX],
            ),
        )

    async def _count_messages(self, topic: str, log_end: int) -> int:
        count = 0
        for queue in self._store.queues.queues_of(topic):
            count += max(0, await queue.find_min(log_end) - queue.min_offset)
        await trio.lowlevel.checkpoint()
        return count

    async def _count_dead_letters(self, log_end: int) -> Counter[str]:
        await self._dismissals.catch_up()
        counts = Counter[str]()
        for queue, waiting in self._list_waiting_letters():
            kept = (await queue.find_min(log_end), queue.max_offset)
            counts[queue.topic] += count_offsets(subtract_runs(waiting, [kept]))
            await trio.lowlevel.checkpoint()
        return counts

    async def find_oldest_letter(self) -> tuple[int, str] | None:
        """Return the commit-log offset and the topic of the first dead letter that waits."""
        await self._dismissals.catch_up()
        found = []
        for queue, waiting in self._list_waiting_letters():
            if (offset := await queue.find_log_offset(waiting[0][0])) is not None:
                found.append((offset, queue.topic))
            await trio.lowlevel.checkpoint()
        return min(found, default=None)

    def _list_waiting_letters(self) -> Iterator[tuple[ConsumeQueue, list[OffsetRun]]]:
        queues = self._store.queues
        for topic in [topic for topic in queues.topics() if names.is_dlq(topic)]:
            for queue in list(queues.queues_of(topic)):
                unreturned = self._returned.waiting_runs(topic, queue.queue_id)
                dismissed = self._dismissals.runs(topic, queue.queue_id)
                if waiting := subtract_runs(unreturned, dismissed):
                    yield queue, waiting

"""Counts the messages that deleting the oldest part of the commit log would lose.

Operators see these counts, by topic and group, before they free space or lower the retention. A
dead letter counts as waiting until it is resolved.
"""

from collections import Counter
from typing import Final, final

import msgspec
import trio

from broker_trio.broker.balance.letter_states import LetterStates
from broker_trio.broker.balance.unread import UnreadFinder
from broker_trio.broker.keeping.given_up import GivenUpTransactions
from broker_trio.model import names
from broker_trio.model.deletion import Deletion, DeletionOfTopic, add_up_deletion
from broker_trio.store.config import StoreConfig
from broker_trio.store.store import Store
from broker_trio.wire.dismissals import count_offsets, subtract_runs
from broker_trio.wire.retention import DeletionLoss

TRANSACTIONS_MAX: Final = 1_000  # that are counted, since each costs a search of the key index
NAMES_MAX: Final = 1_000  # topics, and new groups, in a response


@final
class DeletionLosses:
    """Counts the messages that deleting old segments would lose. Its methods raise `OSError`."""

    def __init__(
        self,
        store: Store,
        unread: UnreadFinder,
        letters: LetterStates,
        given_up: GivenUpTransactions,
    ) -> None:
        self._store = store
        self._unread = unread
        self._letters = letters
        self._given_up = given_up

    async def _count(self, log_end: int, *, moves_forward: bool) -> Deletion:
        if log_end <= self._store.log.min_offset:
            return Deletion()
        unread_by: dict[str, dict[str, int]] = {}
        for (group, topic), count in (await self._unread.count_before(log_end)).items():
            unread_by.setdefault(topic, {})[group] = count
        letters = Counter[str]() if moves_forward else await self._count_dead_letters(log_end)
        given_up = (
            [] if moves_forward else await self._given_up.list_before(log_end, TRANSACTIONS_MAX)
        )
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
        return add_up_deletion(
            topics,
            pending={"transaction": len(given_up)},
            new_groups=self._unread.list_new_groups(),
        )

    async def predict(self, config: StoreConfig) -> DeletionLoss:
        """Count what retention would delete if these settings replaced the present ones."""
        oldest = await self._unread.find_oldest()
        unread_from = self._store.log.max_offset if oldest is None else oldest[0]
        log_end = self._store.retention.predict_begin(config, unread_from)
        return await self.count(log_end, moves_forward=config.when_disk_full == "refuse")

    async def count(self, log_end: int, *, moves_forward: bool = False) -> DeletionLoss:
        """Count what the segments before this offset hold.

        With `moves_forward`, dead letters and given-up transactions are copied first, and not lost.
        """
        segments = [one for one in self._store.log.segments.all if one.end <= log_end]
        deletion = await self._count(log_end, moves_forward=moves_forward)
        return DeletionLoss(
            segments=len(segments),
            bytes=log_end - segments[0].base if segments else 0,
            unread=deletion.unread,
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
        await self._letters.dismissals.catch_up()
        counts = Counter[str]()
        for queue, waiting in self._letters.list_all_waiting():
            kept = (await queue.find_min(log_end), queue.max_offset)
            counts[queue.topic] += count_offsets(subtract_runs(waiting, [kept]))
            await trio.lowlevel.checkpoint()
        return counts

"""Finds a group that has not consumed the oldest part of the commit log, for retention.

Unconsumed messages are spared by the command `cluster free`, and by retention unless
`when_disk_full` is "delete". Both ask `UnreadFinder`. A *topic reader* (`UnreadBy`) is one group in
one topic.

wanted.py decides which messages count as unconsumed. An unstarted group (broker/groups/) may want
any topic, so it reads `ANY_TOPIC` from its creation on. Topics that no group reads do not count.
Dead letters are left to broker/keeping/.
"""

from collections import Counter
from collections.abc import Iterator, Mapping
from typing import Final, final

import trio

from broker_trio.broker.balance.wanted import WantedMessages, find_first_wanted
from broker_trio.broker.groups.creations import GroupCreations
from broker_trio.broker.groups.offsets import ConsumerOffsets
from broker_trio.broker.tables.groups import BrokerGroups, is_tool_group
from broker_trio.model.names import is_dlq, is_retry, is_system_topic
from broker_trio.store.queues.consume_queue import ConsumeQueue
from broker_trio.store.queues.queues import ConsumeQueues
from broker_trio.store.replica import NO_BOUND
from broker_trio.store.user import UnreadBy

ANY_TOPIC: Final = "*"
CHECKED_A_STEP: Final = 50  # pairs of group and topic


@final
class UnreadFinder:
    """Compares the groups' offsets with a position in the commit log."""

    def __init__(
        self,
        *,
        wanted: WantedMessages,
        queues: ConsumeQueues,
        groups: BrokerGroups,
        offsets: ConsumerOffsets,
        creations: GroupCreations,
    ) -> None:
        self._queues = queues
        self._creations = creations
        self._wanted = wanted
        self._groups = groups
        self._offsets = offsets
        self._last_found: UnreadBy | None = None

    async def find(self, log_offset: int) -> UnreadBy | None:
        """Return a group with an unconsumed message before this offset. Raises `OSError`."""
        # Unstarted groups go first: one that starts during the search then has its offsets found.
        if unstarted := self._list_unstarted_before(log_offset):
            return min(unstarted)[1]
        for count, (group, topic) in enumerate(self._list_candidates(), 1):
            if await self._is_behind(group, topic, log_offset):
                self._last_found = UnreadBy(group, topic)
                return self._last_found
            if count % CHECKED_A_STEP == 0:
                await trio.lowlevel.checkpoint()
        self._last_found = None
        return None

    async def list_before(self, log_offset: int) -> list[tuple[int, UnreadBy]]:
        """Return each reader whose first unconsumed message is before this offset, oldest first.

        Raises `OSError`.
        """
        found = self._list_unstarted_before(log_offset)
        for reader in dict.fromkeys(self._list_candidates()):
            firsts = [
                await queue.find_log_offset(find_first_wanted(self._offsets, reader.group, queue))
                for queue in self._wanted.list_kept_queues(*reader)
            ]
            if before := [first for first in firsts if first is not None and first < log_offset]:
                found.append((min(before), reader))
            await trio.lowlevel.checkpoint()
        return sorted(found)

    def _list_unstarted_before(self, log_offset: int) -> list[tuple[int, UnreadBy]]:
        return [
            (created_at, UnreadBy(group, ANY_TOPIC))
            for group, created_at in self._creations.list_unstarted().items()
            if created_at < log_offset
        ]

    async def find_oldest(self) -> tuple[int, UnreadBy] | None:
        """Return where the first unconsumed message begins, and its group. Raises `OSError`."""
        return min(await self.list_before(NO_BOUND), default=None)

    def list_read_letter_topics(self) -> set[str]:
        """Return the dead-letter topics that a group, and not just a tool, consumes."""
        readers = (key.rpartition("@") for key in self._offsets.table if is_dlq(key))
        return {topic for topic, _, group in readers if self._wanted.list_kept_queues(group, topic)}

    def pass_unwanted(self, expired: Mapping[ConsumeQueue, range]) -> None:
        """Move the offsets of the groups that have left these topics past the deleted messages.

        Only its members show that a group has left a topic, or that it broadcasts. A slave goes by
        the offsets alone, and would keep these messages for ever.
        """
        for key, offsets in list(self._offsets.table.items()):
            topic, _, group = key.rpartition("@")
            if not self._wanted.wants_topic(group, topic):
                for queue in self._queues.queues_of(topic):
                    gone = expired.get(queue)
                    if gone and offsets.get(queue.queue_id, gone.stop) < gone.stop:
                        self._offsets.advance(key, queue.queue_id, gone.stop)
                        self._offsets.drop_reservations(key, queue.queue_id)

    async def count_before(self, log_offset: int) -> Counter[UnreadBy]:
        """Count each reader's unconsumed messages before this offset, also 0. Raises `OSError`."""
        counts = Counter[UnreadBy]()
        for reader in dict.fromkeys(self._list_candidates()):
            for queue in self._wanted.list_kept_queues(*reader):
                first = max(find_first_wanted(self._offsets, reader.group, queue), queue.min_offset)
                end = await queue.find_min(log_offset) if first < queue.max_offset else first
                counts[reader] += max(0, end - first)
            await trio.lowlevel.checkpoint()
        if unstarted := self._list_unstarted_before(log_offset):
            created_at, (group, _) = min(unstarted)  # The others wait for a part of the same.
            counts.update(await self._count_stored(group, range(created_at, log_offset)))
        return counts

    async def _count_stored(self, group: str, span: range) -> Counter[UnreadBy]:
        """Count as unread what producers have sent to each topic in this part of the log."""
        counts = Counter[UnreadBy]()
        for queue in list(self._queues):
            if not (is_system_topic(queue.topic) or is_retry(queue.topic) or is_dlq(queue.topic)):
                stored = await queue.find_min(span.stop) - await queue.find_min(span.start)
                counts[UnreadBy(group, queue.topic)] += stored
                await trio.lowlevel.checkpoint()
        return +counts

    async def count_expired(self, expired: Mapping[ConsumeQueue, range]) -> Counter[UnreadBy]:
        """Count the messages at these offsets that each reader had not consumed, if any.

        Their records are gone, so messages that a reader's filter would have rejected count too.
        """
        counts = Counter[UnreadBy]()
        for number, reader in enumerate(self._list_candidates(), 1):
            if count := self._count_expired_for(reader, expired):
                counts[reader] = count
            if number % CHECKED_A_STEP == 0:
                await trio.lowlevel.checkpoint()
        return counts

    def _count_expired_for(self, reader: UnreadBy, expired: Mapping[ConsumeQueue, range]) -> int:
        group, topic = reader
        count = 0
        for queue in self._wanted.list_kept_queues(group, topic):
            if gone := expired.get(queue):
                first = find_first_wanted(self._offsets, group, queue, queue_start=gone.start)
                count += len(range(max(first, gone.start), gone.stop))
        return count

    def list_new_groups(self) -> list[str]:
        """Return the groups that keep no message, having no offset, subscription or creation."""
        started = {one.group for one in self._list_candidates() if not is_retry(one.topic)}
        keeping = started | self._creations.list_unstarted().keys()
        return [one for one in self._groups.table if one not in keeping and not is_tool_group(one)]

    def _list_candidates(self) -> Iterator[UnreadBy]:
        """Yield each group with each topic that it may want, possibly more than once.

        The last result goes first, because retention asks each second and it seldom changes.
        """
        if self._last_found is not None:
            yield self._last_found
        for key in list(self._offsets.table):
            topic, _, group = key.rpartition("@")
            yield UnreadBy(group, topic)
        for group in list(self._groups.table):
            for topic in self._wanted.list_possible_topics(group):
                yield UnreadBy(group, topic)

    async def _is_behind(self, group: str, topic: str, log_offset: int) -> bool:
        for queue in self._wanted.list_kept_queues(group, topic):
            first = await queue.find_log_offset(find_first_wanted(self._offsets, group, queue))
            if first is not None and first < log_offset:
                return True
        return False

"""Finds a group that has not consumed the oldest part of the commit log, for retention.

Unconsumed messages are spared in two cases: by the command `cluster free`, which deletes old
segments for space, and on a full disk with `when_disk_full = "refuse"`. Both ask `UnreadFinder`. A
*topic reader* (`UnreadBy`) is one group in one topic.

wanted.py decides which messages count as unconsumed. Dead letters do not count, nor do topics that
no group reads.
"""

from collections import Counter
from collections.abc import Iterator, Mapping
from typing import Final, final

import trio

from broker_trio.broker.balance.wanted import WantedMessages, find_first_wanted, is_tool_group
from broker_trio.broker.groups.offsets import ConsumerOffsets
from broker_trio.broker.tables.groups import BrokerGroups
from broker_trio.model.names import is_retry
from broker_trio.store.queues.consume_queue import ConsumeQueue
from broker_trio.store.user import UnreadBy

CHECKED_A_STEP: Final = 50  # pairs of group and topic


@final
class UnreadFinder:
    """Compares the groups' offsets with a position in the commit log."""

    def __init__(
        self, *, wanted: WantedMessages, groups: BrokerGroups, offsets: ConsumerOffsets
    ) -> None:
        self._wanted = wanted
        self._groups = groups
        self._offsets = offsets
        self._last_found: UnreadBy | None = None

    async def find(self, log_offset: int) -> UnreadBy | None:
        """Return a group with an unconsumed message before this offset. Raises `OSError`."""
        for count, (group, topic) in enumerate(self._list_candidates(), 1):
            if await self._is_behind(group, topic, log_offset):
                self._last_found = UnreadBy(group, topic)
                return self._last_found
            if count % CHECKED_A_STEP == 0:
                await trio.lowlevel.checkpoint()
        self._last_found = None
        return None

    async def find_oldest(self) -> tuple[int, UnreadBy] | None:
        """Return where the first unconsumed message begins, and its group. Raises `OSError`."""
        found = []
        for reader in dict.fromkeys(self._list_candidates()):
            for queue in self._wanted.list_kept_queues(*reader):
                wanted = find_first_wanted(self._offsets, reader.group, queue)
                if (first := await queue.find_log_offset(wanted)) is not None:
                    found.append((first, reader))
            await trio.lowlevel.checkpoint()
        return min(found, default=None)

    async def count_before(self, log_offset: int) -> Counter[UnreadBy]:
        """Count each reader's unconsumed messages before this offset, also 0. Raises `OSError`."""
        counts = Counter[UnreadBy]()
        for reader in dict.fromkeys(self._list_candidates()):
            for queue in self._wanted.list_kept_queues(*reader):
                first = max(find_first_wanted(self._offsets, reader.group, queue), queue.min_offset)
                end = await queue.find_min(log_offset) if first < queue.max_offset else first
                counts[reader] += max(0, end - first)
            await trio.lowlevel.checkpoint()
        return counts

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
        """Return the groups that have no offset and no subscription, and so keep no message."""
        started = {one.group for one in self._list_candidates() if not is_retry(one.topic)}
        return [one for one in self._groups.table if one not in started and not is_tool_group(one)]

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

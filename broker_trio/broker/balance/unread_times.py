"""Caches the store time of each group's next unread message, so that a scrape never reads the disk.

A *scrape* is Prometheus's request for the metrics. The cache is filled in the background:

    consumer offsets ─▶ poll: the next `QUEUES_PER_POLL` queues ─▶ store times by group and queue

message_ages.py calls `poll` every 10 s, and computes the age of each group's lag from the cache.

The store time at an offset that does not move is read once. A round over all groups usually takes
one call of `poll`. With more queues it takes several, so the cost of one call is bounded.
"""

from collections.abc import Mapping
from typing import Final, NamedTuple, final

import trio

from broker_trio.broker.balance.wanted import find_first_wanted
from broker_trio.broker.groups.offsets import ConsumerOffsets
from broker_trio.runtime.seams import Clock
from broker_trio.store.queues.consume_queue import ConsumeQueue
from broker_trio.store.store import Store

QUEUES_MAX: Final = 50_000
"""The store times that a round caches, about 10 MB. Beyond it only recent messages have an age."""
QUEUES_PER_POLL: Final = 4_000  # about 20 ms of CPU time if no offset has moved
QUEUES_A_STEP: Final = 100  # queues that are polled before other tasks run


class UnreadMessage(NamedTuple):
    """The queue offset and the store time of a group's next unread message."""

    offset: int
    stored_ms: int
    seen_s: float = 0.0  # monotonic: when it was first found to be the next one


NOWHERE: Final[Mapping[int, UnreadMessage]] = {}


@final
class SeenOffsets:
    """Unread messages by `topic@group` and queue id. Keys that a round does not visit expire."""

    def __init__(self) -> None:
        self._now: dict[str, dict[int, UnreadMessage]] = {}  # of the round under way
        self._before: dict[str, dict[int, UnreadMessage]] = {}

    def get(self, key: str) -> Mapping[int, UnreadMessage]:
        """The cached messages of a key, by queue id."""
        found = self._now.get(key)
        return self._before.get(key, NOWHERE) if found is None else found

    def put(self, key: str, unread: dict[int, UnreadMessage]) -> None:
        """Replace the cached messages of a key."""
        self._before.pop(key, None)
        if unread:
            self._now[key] = unread

    def end_round(self) -> None:
        """Drop the keys that this round has not visited."""
        self._before = self._now
        self._now = {}


@final
class UnreadTimes:
    """The first uncommitted and the first unpulled message of each group in each queue."""

    def __init__(self, clock: Clock, store: Store, offsets: ConsumerOffsets) -> None:
        self._clock = clock
        self._store = store
        self._offsets = offsets
        self.unconsumed = SeenOffsets()
        self.unpulled = SeenOffsets()
        self._to_come: list[str] = []  # keys of this round, the next one last
        self._room = 0  # store times that this round may still cache

    async def poll(self) -> None:
        """Refresh the next queues of the round. Changes meanwhile are left to the next round."""
        if not self._to_come:
            self._to_come = list(reversed(self._offsets.table))
            self._room = QUEUES_MAX
        left = QUEUES_PER_POLL
        left_at_checkpoint = QUEUES_PER_POLL
        while self._to_come and left > 0:
            left -= await self._poll_one(self._to_come.pop())
            if left_at_checkpoint - left >= QUEUES_A_STEP:
                left_at_checkpoint = left
                await trio.lowlevel.checkpoint()
        if not self._to_come:
            self.unconsumed.end_round()
            self.unpulled.end_round()

    async def _poll_one(self, key: str) -> int:
        """Refresh one group's queues in one topic, and return their number."""
        topic, _, group = key.rpartition("@")
        unconsumed = {}
        unpulled = {}
        queues = self._offsets.queues(group, topic)
        for queue_id in queues:
            queue = self._store.queues.get(topic, queue_id)
            if queue is None:
                continue
            offset = find_first_wanted(self._offsets, group, queue)
            pulled = max(offset, self._offsets.query_pulled(group, topic, queue_id))
            unread = await self._find_unread(queue, offset, self.unconsumed.get(key))
            if unread is not None:
                unconsumed[queue_id] = unread
            if pulled > offset:
                unread = await self._find_unread(queue, pulled, self.unpulled.get(key))
            if unread is not None:
                unpulled[queue_id] = unread
        self.unconsumed.put(key, unconsumed)
        self.unpulled.put(key, unpulled)
        return len(queues)

    async def _find_unread(
        self, queue: ConsumeQueue, offset: int, seen: Mapping[int, UnreadMessage]
    ) -> UnreadMessage | None:
        """The first message at or after `offset`; None if there is none or the cache is full."""
        first = first_waiting(queue, offset)
        if first is None or self._room <= 0:
            return None
        self._room -= 1
        known = seen.get(queue.queue_id)
        if known is not None and known.offset == first:
            return known
        stored_ms = await self._store.reader.store_time_at(queue.topic, queue.queue_id, first)
        return UnreadMessage(first, stored_ms, self._clock.monotonic()) if stored_ms > 0 else None


def first_waiting(queue: ConsumeQueue, offset: int) -> int | None:
    """The offset of the first readable message at or after `offset`; None at the queue's end."""
    first = max(offset, queue.min_offset)
    return first if first < queue.max_offset else None

"""Estimates the ages of the oldest stored message and of each group's oldest unconsumed one.

The metrics report these ages. Store times are in the commit log, and a Prometheus scrape must not
wait for the disk. So a task caches:

    every second   a mark: the end of the commit log and its time (store_times.py)
    every 10 s     the store time of each group's next message in each queue (unread_times.py)

A scrape then finds the store time of a group's next message in one of these ways:

    the next message is         its store time comes from               the age is too high by
    the cached one              the cache                               nothing
    a recent one                its commit-log offset, and the marks    1 s at most
    later in an old backlog     the cached message before it            the progress of 10 s *
    none of these               nowhere: the age is unknown, not 0

    * for every 4,000 queues in which groups have offsets

So the age of a group that keeps up shows no sawtooth, and that of a stalled group is exact. An age
is too low only on a lagging slave, which takes the records of the last second for new; panels and
alerts use the higher age of the two replicas. The task reads the disk at most once for an offset
that does not move, and sends and pulls do no extra work.
"""

from collections.abc import Mapping
from typing import Final, final

import trio

from broker_trio.broker.balance.message_times import MessageTimes
from broker_trio.broker.balance.store_times import StoreTimes
from broker_trio.broker.balance.unread_times import UnreadMessage, UnreadTimes, first_waiting
from broker_trio.broker.balance.wanted import find_first_wanted
from broker_trio.broker.groups.offsets import ConsumerOffsets
from broker_trio.runtime.seams import Clock
from broker_trio.store.queues.consume_queue import ConsumeQueue
from broker_trio.store.store import Store
from broker_trio.wire.records.record import store_timestamp_of

POLL_INTERVAL_S: Final = 10.0
MARK_INTERVAL_S: Final = 1.0


@final
class Ages:
    """The task that caches store times, which are in ms since 1970."""

    def __init__(self, clock: Clock, store: Store, offsets: ConsumerOffsets) -> None:
        self._clock = clock
        self._store = store
        self._offsets = offsets
        self._oldest: UnreadMessage | None = None  # its offset is a commit-log offset
        self._marks = StoreTimes()
        self._unread_times = UnreadTimes(clock, store, offsets)
        self.message_times: Final = MessageTimes(store)  # for listings, which may wait for the disk

    # -- for a scrape ----------------------------------------------------------------------------

    def kept_since(self) -> int | None:
        """A lower bound of the oldest store time; None if it is unknown or the log is empty.

        Ordinarily it is the cached time of the log's first message. If retention has deleted that
        message since the last poll, it is the later of that time and the mark before the log's new
        beginning. So it stays as exact as the ages of groups, with which it is compared.
        """
        log = self._store.log
        oldest = self._oldest
        if log.min_offset >= log.max_offset:
            return None
        if oldest is not None and oldest.offset == log.min_offset:
            return oldest.stored_ms
        since = self._marks.stored_since(log.min_offset)
        if since is None or oldest is None:
            return since if oldest is None else oldest.stored_ms
        return max(since, oldest.stored_ms)

    def unconsumed_since(self, topic: str, group: str, offsets: Mapping[int, int]) -> int | None:
        """A lower bound of the oldest store time at or after these committed offsets.

        It is None if the time is unknown or no message waits.
        """
        return self._find_oldest_time(
            self._unread_times.unconsumed.get(f"{topic}@{group}"), topic, offsets
        )

    def unpulled_since(self, topic: str, group: str, offsets: Mapping[int, int]) -> int | None:
        """Like `unconsumed_since`, for the messages that the group has not pulled yet."""
        return self._find_oldest_time(
            self._unread_times.unpulled.get(f"{topic}@{group}"), topic, offsets
        )

    def _find_oldest_time(
        self, polled: Mapping[int, UnreadMessage], topic: str, offsets: Mapping[int, int]
    ) -> int | None:
        oldest = None
        for queue_id, offset in offsets.items():
            queue = self._store.queues.get(topic, queue_id)
            first = None if queue is None else first_waiting(queue, offset)
            if queue is None or first is None:
                continue
            stored_ms = self._stored_since(queue, first, polled.get(queue_id))
            if stored_ms is None:
                return None
            oldest = stored_ms if oldest is None else min(oldest, stored_ms)
        return oldest

    def _stored_since(
        self, queue: ConsumeQueue, offset: int, seen: UnreadMessage | None
    ) -> int | None:
        """Return the best known lower bound of this message's store time, or None.

        `seen` is the group's next message at the last poll, if it had one. If that is this message,
        its time is exact. Otherwise there may be two bounds, and the later one counts: the mark
        before this message, and the time of `seen`, unless the group has gone back before `seen`.
        """
        if seen is not None and seen.offset == offset:
            return seen.stored_ms
        since = None
        if queue.physical_end > self._marks.begin:  # Else the queue is older than every mark.
            unit = queue.peek_unit(offset)
            since = None if unit is None else self._marks.stored_since(unit.physical_offset)
        if seen is None or seen.offset > offset:
            return since
        return seen.stored_ms if since is None else max(since, seen.stored_ms)

    def stalled_ms(self, topic: str, group: str, queue_id: int) -> int | None:
        """A lower bound of the time for which the group's next message has been the same.

        It is None if no message waits, or if the queue is not in the cache.
        """
        seen = self._unread_times.unconsumed.get(f"{topic}@{group}").get(queue_id)
        queue = self._store.queues.get(topic, queue_id)
        if seen is None or queue is None:
            return None
        first = first_waiting(queue, find_first_wanted(self._offsets, group, queue))
        if first is None:
            return None
        return int((self._clock.monotonic() - seen.seen_s) * 1_000) if seen.offset == first else 0

    # -- refreshing the caches -------------------------------------------------------------------

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Refresh both caches until cancelled. The first mark is set before `started`."""
        await self.mark()
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._mark_always)
            task_status.started()
            while True:
                await self.poll()
                await trio.sleep(POLL_INTERVAL_S)

    async def _mark_always(self) -> None:
        while True:
            await trio.sleep(MARK_INTERVAL_S)
            await self.mark()

    async def mark(self) -> None:
        """Mark the end of the commit log, and read the store times at the earlier marks."""
        self._marks.note(self._store.log.max_offset, self._clock.wall_ms())
        reader = self._store.reader
        segments = self._store.log.segments
        while (offset := self._marks.unread(reader.visible_end())) is not None:
            record = await reader.record_at(offset)
            segment = segments.find(offset)
            if record is None and segment is not None:  # the record is in the next segment
                if segment.end >= reader.visible_end():
                    return  # that record is not visible yet
                record = await reader.record_at(segment.end)
            self._marks.note_store_time(None if record is None else store_timestamp_of(record))

    async def poll(self) -> None:
        """Read the store times of the commit log's first message and the groups' next ones."""
        await self._poll_oldest()
        await self._unread_times.poll()

    async def _poll_oldest(self) -> None:
        log = self._store.log
        begin = log.min_offset
        record = None
        if begin < log.max_offset:
            record = await self._store.reader.record_at(begin)
        self._oldest = None if record is None else UnreadMessage(begin, store_timestamp_of(record))

"""Follows the commit log to know which timers are pending, on a master and on a slave alike.

    queue 1, its last record ─▶ progress ─┐
    queue 0, from the floor on ───────────┴─▶ PendingTimers ─▶ the offset that retention must keep

Both are queues of rmq_sys_wheel_timer. Queue 0 has the timers and the recalls. After each batch of
deliveries the master appends its progress to queue 1, for example "all that are due before
12:00:05, among the first 900". The *timer floor* is the offset in queue 0 below which all are done.
Deleting a topic cancels its timers by one *cancellation* record.

Nothing is saved beside the log. A start, and a cut of a slave's log, begin with a new tracker. Only
the task of `TimerService` changes it; other tasks may read it.
"""

from collections import Counter, deque
from collections.abc import Callable, Sequence
from itertools import islice
from typing import Final, NamedTuple, final

import structlog
import trio

from broker_trio.broker.timers.pending import RECALLS, PendingTimers
from broker_trio.broker.timers.progress import TimerProgress
from broker_trio.broker.timers.records import (
    PROGRESS,
    TIMERS,
    Timer,
    TimerName,
    is_copy,
    progress_of,
    timer_of,
)
from broker_trio.model.names import TIMER_TOPIC
from broker_trio.runtime.slices import in_slices
from broker_trio.store.log.reader import GetResult
from broker_trio.store.queues.units import Unit, decode_unit
from broker_trio.store.replica import NO_BOUND
from broker_trio.store.store import Store

TAKEN_AT_ONCE: Final = 96
REMOVED_AT_ONCE: Final = 512
BYTES_AT_ONCE: Final = 256 << 10
NAMESAKES_MAX: Final = 8  # timers of one name among which the original of a copy is sought
OFFSETS_MAX: Final = 2**31  # that one index takes, since it has 32 bits for each

log = structlog.get_logger()


class _Floor(NamedTuple):
    """The first record that is still needed, once the commit log is safe up to `log_end`."""

    offset: int
    position: int
    log_end: int


@final
class TimerTracker:
    """The progress and the pending timers of one commit log. Reads raise `OSError`."""

    def __init__(self, store: Store, events: Counter[str]) -> None:
        self._store = store
        self._events = events
        self._opening = store.log.openings
        self.pending = PendingTimers()
        self.progress = self.logged = TimerProgress()  # `logged` is the one that the log has
        self.progress_end = 0  # the queue offset up to which queue 1 is known
        self.cancelled_to = 0  # the cancellations up to this commit-log offset are applied
        self._floors = deque([_Floor(0, 0, 0)])

    @property
    def is_stale(self) -> bool:
        """Whether a new tracker must replace this one."""
        used = self.pending.end - self.pending.base
        return self._opening != self._store.log.openings or used > OFFSETS_MAX

    def end_of(self, queue_id: int) -> int:
        """Return the end of a queue, with the records that are not visible yet."""
        return self._store.queues.next_offset(TIMER_TOPIC, queue_id)

    @property
    def behind(self) -> int:
        """The number of visible records of queue 0 that were not read yet."""
        return max(0, self._store.queues.max_offset(TIMER_TOPIC, TIMERS) - self.pending.end)

    # -- reading ----------------------------------------------------------------------------------

    async def _get(self, queue_id: int, offset: int, count: int) -> GetResult:
        reader = self._store.reader
        try:
            return reader.get_nowait(TIMER_TOPIC, queue_id, offset, count_max=count)
        except trio.WouldBlock:
            return await reader.get(TIMER_TOPIC, queue_id, offset, count_max=count)

    async def read(self, offsets: Sequence[int]) -> list[Timer | None]:
        """Read the first of these timers, up to `BYTES_AT_ONCE`; None for an unreadable one."""
        timers: list[Timer | None] = []
        size = 0
        while len(timers) < len(offsets) and size < BYTES_AT_ONCE:
            at = len(timers)
            run = 1
            first = offsets[at]
            while at + run < len(offsets) and offsets[at + run] == first + run:
                run += 1
            got = await self._get(TIMERS, first, run)
            found = {one.offset: one for one in map(timer_of, got.records) if one is not None}
            end = min(max(got.next_begin_offset, first + 1), first + run)
            timers += map(found.get, range(first, end))
            size += got.bytes
        return timers

    async def unit(self, offset: int) -> Unit | None:
        """Return where a record of queue 0 is in the commit log."""
        queue = self._store.queues.get(TIMER_TOPIC, TIMERS)
        if queue is None or not queue.min_offset <= offset < queue.max_offset:
            return None
        return queue.unit_at(offset) or decode_unit(await queue.units(offset, 1))

    async def _read_timer_if_named(
        self, offset: int, name: TimerName, *, recall: bool
    ) -> Timer | None:
        await trio.lowlevel.checkpoint()
        (timer,) = await self.read((offset,))
        return timer if timer and (timer.name, timer.is_recall) == (name, recall) else None

    async def has(self, name: TimerName, *, recall: bool) -> bool:
        """Whether a timer of this name, or a recall of it, is pending."""
        for offset in self.pending.candidates(name, recall=recall):
            if await self._read_timer_if_named(offset, name, recall=recall):
                return True
        return False

    async def visit(self, topic: str, each: Callable[[Timer], None]) -> None:
        """Read the pending timers of a topic, and pass each to `each`."""
        pending = self.pending
        for offsets in pending.of_topic(topic):
            while offsets:
                timers = await self.read(offsets)
                del offsets[: len(timers)]
                for timer in timers:
                    if timer is not None and timer.topic == topic and timer.offset in pending:
                        each(timer)
            await trio.lowlevel.checkpoint()

    # -- following --------------------------------------------------------------------------------

    async def follow(self) -> None:
        """Read the newest progress and the next timers. `behind` says whether there are more."""
        await self._read_progress()
        await self._drop_cancelled()
        queues = self._store.queues
        begin = max(self.progress.floor, queues.min_offset(TIMER_TOPIC, TIMERS))
        if begin > self.pending.end:
            self.pending = PendingTimers(begin)
        pending = self.pending
        offsets = range(pending.end, pending.end + min(self.behind, TAKEN_AT_ONCE))
        judged_end = self.progress.end
        for offset, timer in zip(offsets, await self.read(offsets), strict=False):
            if timer is None:
                self.skipped(offset, "no readable record with TIMER_OUT_MS and REAL_TOPIC")
            elif offset >= judged_end or not self.progress.covers(timer.filed_second, offset):
                await self._take(timer)
            pending.skip_to(offset + 1)
        await self.sweep()

    async def _drop_cancelled(self) -> None:
        """Remove the timers of deleted topics. `_take` leaves out those that are not read yet."""
        cancellations = self._store.cancellations

        def drop(timer: Timer) -> None:
            if cancellations.covers(timer.topic, timer.position):
                self.pending.remove(timer.offset)

        await cancellations.catch_up()
        newest = cancellations.newest
        if newest != self.cancelled_to:
            for topic in cancellations.topics_after(self.cancelled_to):
                await self.visit(topic, drop)
            self.cancelled_to = newest

    @property
    def has_cancelled(self) -> bool:
        """Whether no timer of a deleted topic is left."""
        cancellations = self._store.cancellations
        is_applied = cancellations.is_current and self.cancelled_to == cancellations.newest
        return is_applied or not self.pending.count

    async def _read_progress(self) -> None:
        queues = self._store.queues
        begin = max(self.progress_end, queues.min_offset(TIMER_TOPIC, PROGRESS))
        end = queues.max_offset(TIMER_TOPIC, PROGRESS)
        for offset in reversed(range(begin, end)):
            got = await self._get(PROGRESS, offset, 1)
            if got.records and (progress := progress_of(got.records[0])) is not None:
                if await self._is_of_this_queue(progress, got.last_physical_offset):
                    await self.learn(progress)
                    self.logged = progress
                break
            await trio.lowlevel.checkpoint()
        self.progress_end = max(self.progress_end, end)

    async def _is_of_this_queue(self, progress: TimerProgress, position: int) -> bool:
        """Return whether a progress record at `position` refers to the present timer queue.

        A queue that is rebuilt after its last record expired begins at offset 0 again.
        """
        last = await self.unit(progress.end - 1)
        return last is not None and last.physical_offset < position

    async def learn(self, progress: TimerProgress) -> None:
        """Remove the timers that another broker, or an earlier process, has finished.

        A progress names them in two ways. Each entry of `reached` covers the timers up to a point
        in the order of delivery, and is applied once. `floor` covers all lower queue offsets.
        """
        pending = self.pending
        before = self.progress
        self.progress = before.joined(progress)
        for reached in self.progress.reached:
            if reached in before.reached:
                continue
            for page in pending.in_order(REMOVED_AT_ONCE, before_second=reached.second + 1):
                for second, offset in page:
                    if reached.covers(second, offset):
                        pending.remove(offset)
                if page and page[-1] >= reached[:2]:
                    break
                await trio.lowlevel.checkpoint()
        while pending.floor < min(progress.floor, pending.end):
            for offset in pending.oldest(REMOVED_AT_ONCE):
                if offset < progress.floor:
                    pending.remove(offset)
            await in_slices(pending.sweep())

    async def _take(self, timer: Timer) -> None:
        """Add a record, and remove those that it cancels or replaces.

        * A record for a topic that was deleted after it is left out.
        * A recall removes the earlier timers and recalls of its name, and is added itself.
        * A timer whose recall is pending is left out, as when its copy follows the recall.
        * Any other timer is added. If it is a copy (`copies` > 0), it replaces its original.
        """
        pending = self.pending
        if self._store.cancellations.covers(timer.topic, timer.position):
            return
        if timer.is_recall:
            pending.add(timer)
            for recall in (False, True):
                for offset in pending.candidates(timer.name, recall=recall):
                    if offset < timer.offset and await self._read_timer_if_named(
                        offset, timer.name, recall=recall
                    ):
                        pending.remove(offset)
        elif not (pending.by_topic[RECALLS] and await self.has(timer.name, recall=True)):
            if timer.copies:
                await self._remove_original(timer)
            pending.add(timer)

    async def _remove_original(self, copy: Timer) -> None:
        for offset in islice(self.pending.candidates(copy.name, recall=False), NAMESAKES_MAX):
            original = await self._read_timer_if_named(offset, copy.name, recall=False)
            if original is not None and is_copy(copy, original):
                self.pending.remove(offset)
                return

    def skipped(self, offset: int, problem: str) -> None:
        """Count and log a record that cannot be delivered."""
        if not self.is_stale:
            self._events["skipped"] += 1
            log.error("timers.skipped", offset=offset, problem=problem)

    # -- retention --------------------------------------------------------------------------------

    async def sweep(self) -> None:
        """Release the memory and the part of the commit log that removed timers took."""
        await in_slices(self.pending.sweep())
        floor = self.pending.floor
        if floor != self._floors[-1].offset or not self._floors[-1].log_end:
            unit = await self.unit(floor) or await self.unit(floor - 1)
            if unit is not None:
                self._floors.append(_Floor(floor, unit.physical_offset, self._store.log.max_offset))
                self._find_safe_floor()

    def _find_safe_floor(self) -> _Floor:
        """Return the newest floor whose deliveries and copies are flushed and confirmed."""
        safe_end = min(self._store.log.flushed_offset, self._store.confirm_offset)
        while len(self._floors) > 1 and self._floors[1].log_end <= safe_end:
            self._floors.popleft()
        return self._floors[0]

    def needed_from(self) -> int:
        """Return the first commit-log offset that retention must keep."""
        floor = _Floor(0, 0, 0) if self.is_stale else self._find_safe_floor()
        first = max(floor.offset, self._store.queues.min_offset(TIMER_TOPIC, TIMERS))
        return floor.position if first < self.end_of(TIMERS) else NO_BOUND

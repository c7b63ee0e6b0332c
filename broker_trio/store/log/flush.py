"""Flushes the commit log with group commit: one fsync serves all messages written before it.

    append, append ──▶ write_out ──▶ page cache
                                        │  one flush: fsync of every segment written since the last
                                        ▼  one began, then of the directory if a segment is new
    flushed_offset moves ──▶ dispatch (SYNC_FLUSH) ──▶ waiters at or below it: done(True)

Only one flush runs at a time. It covers everything that was written when it began, in all segments.
`kick` begins it without a task switch, and `run` finishes it.
`flushed_offset` moves only after every fsync of the flush returned. If one fails, the store has
failed: Linux marks the lost pages as clean, and a second fsync would report success.

    mode          a flush begins
    SYNC_FLUSH    as soon as something is written: consumers wait for the flush, too
    ASYNC_FLUSH   every flush_interval_ms, earlier when half of unflushed_bytes_max is reached

A waiter gets `done(False)` after `flush_timeout_ms`: its message is in the log and may become
durable later. Waiters are added in the order of their deadlines and of their offsets, so a deque
keeps them sorted.
"""

from collections import deque
from collections.abc import Callable
from typing import NamedTuple, final

import msgspec
import trio

from broker_trio.model.errors import StoreFailed
from broker_trio.runtime.seams import Clock, Disk, FsyncWorker
from broker_trio.store.config import StoreConfig
from broker_trio.store.entry import Entry
from broker_trio.store.log.commit_log import COMMIT_LOG_DIRECTORY, CommitLog, DirtyFiles
from broker_trio.store.pipeline import StorePipeline
from broker_trio.store.stats import StoreStats

Done = Callable[[bool], None]


class FlushWaiter(NamedTuple):
    """A callback for `messages` that end at `physical_end` and wait for their flush."""

    physical_end: int
    deadline: float
    done: Done
    messages: int


class RunningFlush(msgspec.Struct, gc=False):
    """A flush of the log up to `physical_end`, where the record `newest` ends."""

    dirty: DirtyFiles
    physical_end: int
    newest: Entry | None
    begun: float
    is_in_worker: bool = False  # `run` finishes it.


@final
class Flusher:
    """Fsyncs the commit log; nothing else does."""

    def __init__(
        self,
        disk: Disk,
        clock: Clock,
        log: CommitLog,
        config: StoreConfig,
        stats: StoreStats,
        on_flushed: Callable[[], None],
    ) -> None:
        """`on_flushed` runs after each flush.

        It must make the records readable, advance replication, and call `release_waiters`.
        """
        self._disk = disk
        self._clock = clock
        self._log = log
        self._config = config
        self._stats = stats
        self._on_flushed = on_flushed
        self._waiters: deque[FlushWaiter] = deque()
        self._worker: FsyncWorker | None = None  # It exists while `run` runs.
        self._running: RunningFlush | None = None
        self._is_wanted = False  # A flush is to begin as soon as it can.
        self._has_waiters = trio.Event()  # `expire` waits for it.
        self._flush_ended = trio.lowlevel.ParkingLot()
        self._early_flush_bytes = config.unflushed_bytes_max // 2

    # -- waiting ----------------------------------------------------------------------------------

    def when_durable(self, physical_end: int, done: Done, count: int = 1) -> None:
        """Call `done` once: with True when `physical_end` is flushed, or False on a timeout.

        `count` messages wait. They were appended together, so one flush covers all of them. The
        caller begins that flush by `kick`, once it has written the log.
        """
        assert physical_end <= self._log.max_offset, "waiting for bytes that are not appended"
        if self._log.failure is not None:
            done(False)
            return
        if physical_end <= self._log.flushed_offset:
            done(True)
            return
        deadline = self._clock.monotonic() + self._config.flush_timeout_ms / 1000
        self._waiters.append(FlushWaiter(physical_end, deadline, done, count))
        self._has_waiters.set()

    async def wait_flushed(self, physical_end: int) -> None:
        """Wait without a timeout until `physical_end` is flushed. Raises `StoreFailed`."""
        await trio.lowlevel.checkpoint()
        while self._log.flushed_offset < physical_end:
            if self._log.failure is not None:
                raise StoreFailed(*self._log.failure.args) from self._log.failure
            self._request_flush()
            await self._flush_ended.park()

    def kick(self) -> None:
        """Begin a flush if anything is written and not flushed, for SYNC_FLUSH."""
        if self._log.written_offset > self._log.flushed_offset:
            self._request_flush()

    def kick_if_half(self) -> None:
        """Begin a flush at half of `unflushed_bytes_max`, before senders must wait for it."""
        if self._log.written_offset - self._log.flushed_offset > self._early_flush_bytes:
            self._request_flush()

    @property
    def waiting_count(self) -> int:
        """The number of messages that wait."""
        return sum(waiter.messages for waiter in self._waiters)

    @property
    def oldest_wait_s(self) -> float:
        """How long the oldest waiter has waited, or 0 if there is none."""
        if not self._waiters:
            return 0.0
        left_s = self._waiters[0].deadline - self._clock.monotonic()
        return max(0.0, self._config.flush_timeout_ms / 1000 - left_s)

    @property
    def running_s(self) -> float:
        """The time for which the current flush has run, or 0 if none runs."""
        return 0.0 if self._running is None else self._clock.monotonic() - self._running.begun

    # -- flushing ---------------------------------------------------------------------------------

    def _request_flush(self) -> None:
        """Begin a flush now, or as soon as the running one has ended. Raises `StoreFailed`."""
        self._is_wanted = True
        if self._running is not None or self._worker is None:
            return
        self._is_wanted = False
        self._log.write_out()
        if self._log.is_dirty:
            flush = self._begin_flush()
            flush.is_in_worker = True
            try:
                self._worker.start(flush.dirty.segments[0].file)
            except OSError as error:
                self._end_flush(is_finished=False)
                raise self._fail_store(error) from error

    async def run(self) -> None:
        """Finish each flush that was requested, until cancelled. Raises `StoreFailed`."""
        worker = self._disk.open_fsync_worker()
        self._worker = worker
        try:
            if self._is_wanted:
                self._request_flush()
            while True:
                await worker.wait()
                self._publish(await self._sync(synced_count=1))
                self._log.prepare_next()
        except OSError as error:
            raise self._fail_store(error) from error
        finally:
            self._worker = None
            worker.close()
            if self._running is not None and self._running.is_in_worker:
                self._end_flush(is_finished=False)

    async def tick(self) -> None:
        """Ask for a flush at each interval. A timeout in `run` would cost every flush its timer."""
        while True:
            await trio.sleep(self._config.flush_interval_ms / 1000)
            self._request_flush()

    async def flush(self) -> None:
        """Make everything appended so far durable, also without `run`. Raises `StoreFailed`."""
        await self._wait_until_idle()
        self._log.write_out()
        if self._log.is_dirty:
            self._begin_flush()
            self._publish(await self._sync())

    async def around(self, change: Callable[[], None]) -> None:
        """Flush, let `change` cut the log, and make the cut durable, without a flush in between.

        Nothing may be appended meanwhile. All waiters get `done(False)`. Raises `StoreFailed`.
        """
        await self.flush()
        await self._wait_until_idle()
        assert self._log.written_offset == self._log.flushed_offset
        try:
            change()
        except OSError as error:
            raise self._fail_store(error) from error
        if self._log.is_dirty:
            self._begin_flush()
            await self._sync()
        self.abandon()

    async def _wait_until_idle(self) -> None:
        while self._running is not None:
            await self._flush_ended.park()
        self._log.check_alive()

    def _begin_flush(self) -> RunningFlush:
        log = self._log
        dirty = log.take_dirty()
        for segment in dirty.segments:
            segment.pins += 1  # Retention must not close the file during its fsync.
        flush = RunningFlush(dirty, log.written_offset, log.newest, self._clock.monotonic())
        self._running = flush
        return flush

    async def _sync(self, synced_count: int = 0) -> RunningFlush:
        """Finish the running flush, whose first `synced_count` segments are already fsynced."""
        flush = self._running
        assert flush is not None
        is_finished = False
        try:
            for segment in flush.dirty.segments[synced_count:]:
                await segment.file.flush()
            if flush.dirty.has_directory:
                await self._disk.sync_directory(COMMIT_LOG_DIRECTORY)
            is_finished = True
        except OSError as error:
            raise self._fail_store(error) from error
        finally:
            self._end_flush(is_finished=is_finished)
        return flush

    def _end_flush(self, *, is_finished: bool) -> None:
        """Release the files of the running flush. If it did not finish, they are dirty again."""
        assert self._running is not None
        dirty = self._running.dirty
        for segment in dirty.segments:
            segment.unpin()
        if not is_finished:
            self._log.give_back_dirty(dirty)
        self._running = None
        if self._flush_ended:
            self._flush_ended.unpark_all()

    def _publish(self, flush: RunningFlush) -> None:
        """Move `flushed_offset`. The next flush begins first, so the disk works meanwhile."""
        self._log.check_alive()  # A write may have failed while the fsync ran.
        self._stats.flushes += 1
        self._stats.flush_seconds.observe(self._clock.monotonic() - flush.begun)
        self._log.flushed_to(flush.physical_end, flush.newest)
        if self._is_wanted:
            self._request_flush()
        self._on_flushed()

    def attach(self, pipeline: StorePipeline) -> None:
        """Call the broker's `handle_fsync` after each flush, in place of `on_flushed`."""
        self._on_flushed = pipeline.handle_fsync

    def release_waiters(self) -> None:
        """Call the waiters whose messages are flushed."""
        flushed = self._log.flushed_offset
        waiters = self._waiters
        while waiters and waiters[0].physical_end <= flushed:
            waiters.popleft().done(True)

    def _fail_store(self, error: OSError) -> StoreFailed:
        failure = self._log.fail(error)
        self.abandon()
        return failure

    def abandon(self) -> None:
        """Call all waiters with False, because no flush will cover their messages."""
        while self._waiters:
            self._waiters.popleft().done(False)
        self._flush_ended.unpark_all()

    async def expire(self) -> None:
        """Call waiters after their timeout, in a task of its own: a hung disk must not delay it."""
        while True:
            await self._has_waiters.wait()
            if not self._waiters:
                self._has_waiters = trio.Event()
                continue
            await trio.sleep_until(self._waiters[0].deadline)
            now = self._clock.monotonic()
            while self._waiters and self._waiters[0].deadline <= now:
                waiter = self._waiters.popleft()
                self._stats.flushed_late(waiter.messages)
                waiter.done(False)

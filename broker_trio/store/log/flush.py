"""Flushes the commit log with group commit: one fsync serves all messages written before it.

    append, append ──▶ write_out ──▶ page cache
                                        │  one flush: fsync of every segment written since the last
                                        ▼  one began, then of the directory if a segment is new
    flushed_offset moves ──▶ dispatch (SYNC_FLUSH) ──▶ waiters at or below it: done(True)

Only one flush runs at a time. It covers everything that was written when it began, in all segments.
`flushed_offset` moves only after every fsync of the flush returned. If one fails, the store has
failed: Linux marks the lost pages as clean, and a second fsync would report success.

    mode          a flush begins
    SYNC_FLUSH    as soon as something is written: consumers wait for the flush, too
    ASYNC_FLUSH   every flush_interval_ms, earlier when half of unflushed_bytes_max is reached

A waiter gets `done(False)` after `flush_timeout_ms`: its message is in the log and may become
durable later, which is the meaning of FLUSH_DISK_TIMEOUT. Waiters are added in the order of their
deadlines and of their offsets, so a deque keeps them sorted.
"""

from collections import deque
from collections.abc import Callable
from typing import NamedTuple, final

import trio

from broker_trio.model.errors import StoreFailed
from broker_trio.runtime.seams import Clock, Disk
from broker_trio.store.config import StoreConfig
from broker_trio.store.log.commit_log import COMMIT_LOG_DIRECTORY, CommitLog
from broker_trio.store.stats import StoreStats

Done = Callable[[bool], None]


class FlushWaiter(NamedTuple):
    """A callback for `messages` that end at `physical_end` and wait for their flush."""

    physical_end: int
    deadline: float
    done: Done
    messages: int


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
        """`on_flushed` is `Store.dispatch`, which shows the records and advances replication."""
        self._disk = disk
        self._clock = clock
        self._log = log
        self._config = config
        self._stats = stats
        self._on_flushed = on_flushed
        self._waiters: deque[FlushWaiter] = deque()
        self._flush_wanted = trio.Event()  # `run` waits for it.
        self._has_waiters = trio.Event()  # `expire` waits for it.
        self._flush_ended = trio.Event()  # `wait_flushed` waits for it.
        self._in_flight = trio.Lock()
        self._early_flush_bytes = config.unflushed_bytes_max // 2

    # -- waiting ----------------------------------------------------------------------------------

    def when_durable(self, physical_end: int, done: Done, count: int = 1) -> None:
        """Call `done` once, with True when the log is flushed so far, or False on a timeout.

        `count` messages wait. They were appended together, so one flush covers all of them.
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
        self._flush_wanted.set()
        self._has_waiters.set()

    async def wait_flushed(self, physical_end: int) -> None:
        """Wait without a timeout until the log is flushed so far. Raises `StoreFailed`."""
        await trio.lowlevel.checkpoint()
        while self._log.flushed_offset < physical_end:
            if self._log.failure is not None:
                raise StoreFailed(*self._log.failure.args) from self._log.failure
            self._flush_wanted.set()
            await self._flush_ended.wait()

    def kick(self) -> None:
        """Begin a flush if anything is written and not flushed, for SYNC_FLUSH."""
        if self._log.written_offset > self._log.flushed_offset:
            self._flush_wanted.set()

    def kick_if_half(self) -> None:
        """Begin a flush at half of `unflushed_bytes_max`, before sends are refused for it."""
        if self._log.written_offset - self._log.flushed_offset > self._early_flush_bytes:
            self._flush_wanted.set()

    @property
    def waiting_count(self) -> int:
        """The number of messages that wait."""
        return sum(waiter.messages for waiter in self._waiters)

    @property
    def oldest_wait_s(self) -> float:
        """The time for which the first of them has waited, or 0 if none waits."""
        if not self._waiters:
            return 0.0
        left_s = self._waiters[0].deadline - self._clock.monotonic()
        return max(0.0, self._config.flush_timeout_ms / 1000 - left_s)

    # -- flushing ---------------------------------------------------------------------------------

    async def run(self) -> None:
        """Flush until cancelled. Raises `StoreFailed`."""
        while True:
            await self._flush_wanted.wait()
            self._flush_wanted = trio.Event()
            await self.flush()
            self._log.prepare_next()

    async def tick(self) -> None:
        """Ask for a flush at each interval. A timeout in `run` would cost every flush its timer."""
        while True:
            await trio.sleep(self._config.flush_interval_ms / 1000)
            self._flush_wanted.set()

    async def flush(self) -> None:
        """Make everything appended so far durable. Raises `StoreFailed`."""
        try:
            self._in_flight.acquire_nowait()  # `acquire` would take a loop iteration.
        except trio.WouldBlock:
            await self._in_flight.acquire()
        try:
            self._log.write_out()
            if not self._log.is_dirty:
                return
            target = self._log.written_offset
            newest = self._log.newest
            begun = self._clock.monotonic()
            await self._sync()
            if self._log.failure is not None:  # A write failed while the fsync ran.
                raise StoreFailed(*self._log.failure.args) from self._log.failure
            self._stats.flushes += 1
            self._stats.flush_seconds.observe(self._clock.monotonic() - begun)
            self._log.flushed_to(target, newest)
        finally:
            self._in_flight.release()
        self._on_flushed()
        self._release_waiters()

    async def around(self, change: Callable[[], None]) -> None:
        """Flush, let `change` cut the log, and make the cut durable, without a flush in between.

        Nothing may be appended meanwhile. All waiters get `done(False)`. Raises `StoreFailed`.
        """
        await self.flush()
        async with self._in_flight:
            assert self._log.written_offset == self._log.flushed_offset
            try:
                change()
            except OSError as error:
                raise self._fail_store(error) from error
            await self._sync()
        while self._waiters:
            self._waiters.popleft().done(False)

    async def _sync(self) -> None:
        """Fsync the dirty files. After a cancellation they are dirty again."""
        dirty = self._log.take_dirty()
        for segment in dirty.segments:
            segment.pins += 1  # Retention must not close the file during its fsync.
        is_finished = False
        try:
            for segment in dirty.segments:
                await segment.file.flush()
            if dirty.has_directory:
                await self._disk.sync_directory(COMMIT_LOG_DIRECTORY)
            is_finished = True
        except OSError as error:
            raise self._fail_store(error) from error
        finally:
            for segment in dirty.segments:
                segment.unpin()
            if not is_finished:
                self._log.give_back_dirty(dirty)

    def _release_waiters(self) -> None:
        """Call the waiters whose messages are flushed, and wake the tasks in `wait_flushed`."""
        flushed = self._log.flushed_offset
        waiters = self._waiters
        while waiters and waiters[0].physical_end <= flushed:
            waiters.popleft().done(True)
        self._flush_ended.set()
        self._flush_ended = trio.Event()

    def _fail_store(self, error: OSError) -> StoreFailed:
        failure = self._log.fail(error)
        self.abandon()
        return failure

    def abandon(self) -> None:
        """Call all waiters with False, because no flush will succeed any more."""
        while self._waiters:
            self._waiters.popleft().done(False)
        self._flush_ended.set()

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

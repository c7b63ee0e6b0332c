"""Deletes old segments of the commit log, and refuses messages when the disk is almost full.

    used share of the file system
    0 ................ 0.75 ................. 0.85 ................. 0.90 .............. 1
      expired segments      expired segments       the oldest ones        appends are
      at delete_when_hours  at any hour            whatever their age     refused as well

A segment has expired if it was last written more than `retention_hours` ago: its newest message is
older than that, by `AgingClock`. Only whole segments are deleted, the oldest first, and however
full the disk is, never one

* whose records are not yet on disk in consume queues and index: after a crash the ends of its
  queues would be unknown, and their offsets would be assigned again;
* that has the anchor of `watermarks.py`, by which the next start recognises the log;
* that one of the `holds` needs, because it has pending work (`broker/pending/register.py`).

The first two are checked with the watermarks on disk, not with those in memory.

With `when_disk_full = "refuse"`, a segment that has not expired also stays while a group has not
consumed it. Producers are then refused from 0.85 on, so that the room up to 0.90 is left for the
retries and dead letters that the group needs to catch up.

If there is nothing to delete, messages are refused, with the path, the used share and the limit in
the response. The refusal ends when the share is below the limit again.

After a deletion `delete_expired` removes the same messages from queues and index.
"""

from collections.abc import Awaitable, Callable, Iterator, Sequence
from contextlib import contextmanager
from datetime import UTC, datetime
from shlex import quote
from typing import Final, NamedTuple, final

import structlog
import trio

from broker_trio.model.codes import ResponseCode
from broker_trio.model.errors import Refused
from broker_trio.runtime.seams import Clock, Disk, Usage
from broker_trio.store.aging_clock import AgingClock
from broker_trio.store.config import StoreConfig
from broker_trio.store.index.index import Index
from broker_trio.store.log.commit_log import COMMIT_LOG_DIRECTORY, CommitLog
from broker_trio.store.queues.queues import ConsumeQueues
from broker_trio.store.stats import StoreStats
from broker_trio.timeline.recorder import record_event

DELETED_AT_ONCE_MAX: Final = 10
"""Segments deleted in a round, as in Apache's broker: unlinking a gigabyte takes some time."""
DELETE_PAUSE_S: Final = 0.1
SPACE_INTERVAL_S: Final = 1.0
"""Space is checked more often than segments are deleted: it takes a few µs."""
HOUR_MS: Final = 3_600_000
RELIEF_RATIO: Final = 0.05
"""A shortage of space is over when the disk is so far below `disk_used_ratio_force`."""
INODES_SPARE_RATIO: Final = 0.05
INODES_SPARE_MAX: Final = 10_000

log = structlog.get_logger()


class Aged(NamedTuple):
    """A segment's end, and the time of its last write."""

    end: int
    modified_ms: int


class UnreadBy(NamedTuple):
    """A group, and a topic of which it has not consumed a message."""

    group: str
    topic: str


def expired_count(
    segments: Sequence[Aged], keep_from: int, now_ms: int, retention_hours: int
) -> int:
    """The number of expired segments, up to the first that has not expired or is still needed."""
    count = 0
    for segment in segments:
        if segment.end > keep_from or segment.modified_ms + retention_hours * HOUR_MS > now_ms:
            break
        count += 1
    return count


def is_delete_hour(now_ms: int, hours: Sequence[int]) -> bool:
    """Whether the host's local time is in one of these hours, like Apache's `deleteWhen`."""
    return datetime.fromtimestamp(now_ms / 1000, UTC).astimezone().hour in hours


def count_spare_inodes(usage: Usage) -> float:
    """With fewer free inodes than this a disk is short of them, until it has twice as many."""
    return min(usage.inodes_total * INODES_SPARE_RATIO, INODES_SPARE_MAX)


@final
class Retention:
    """Deletes old segments, and refuses appends while the disk is too full."""

    def __init__(
        self,
        disk: Disk,
        clock: Clock,
        commit_log: CommitLog,
        queues: ConsumeQueues,
        index: Index,
        config: StoreConfig,
        stats: StoreStats,
        needed_from: Callable[[], int],
    ) -> None:
        """`needed_from`: the first offset of the log that the next start would read."""
        self._disk = disk
        self._clock = clock
        self._log = commit_log
        self._queues = queues
        self._index = index
        self._config = config
        self._stats = stats
        self._needed_from = needed_from
        self.aging = AgingClock(clock, config.retention_hours * HOUR_MS)
        self.used_ratio = 0.0
        self._refusal: Refused | None = None
        self._is_held = False  # whether a hold has stopped the last deletion for space
        self.holds: list[Callable[[], Awaitable[int]]] = []
        """Each returns the first commit-log offset that must stay, or `NO_BOUND`."""
        self.find_unread: Callable[[int], Awaitable[UnreadBy | None]] | None = None
        """Returns a group with an unconsumed message before a commit-log offset."""
        self.kept_for: UnreadBy | None = None  # producers are refused while this is set

    async def run(self) -> None:
        """Sweep every `retention_interval_ms` until cancelled. Raises `StoreFailed`.

        The space is checked each second. Above `disk_used_ratio_force` the sweep comes at once, so
        that segments are deleted before sends have to be refused.
        """
        interval_s = self._config.retention_interval_ms / 1000
        while True:
            sweeps_at = trio.current_time() + interval_s
            while (rest_s := sweeps_at - trio.current_time()) > 0:
                await trio.sleep(min(rest_s, SPACE_INTERVAL_S))
                if self.check_space() > self._config.disk_used_ratio_force:
                    break
            await self.sweep()

    def check_space(self) -> float:
        """Return the used share of the file system; refuse appends while it is above the limit."""
        self.aging.now_ms()  # a step is seen only between two readings
        usage = self._disk.usage()
        self.used_ratio = 1 - usage.free / usage.total if usage.total else 0.0
        limit = self._config.disk_used_ratio_refuse
        refusing = self.used_ratio > limit
        if self.used_ratio <= self._config.disk_used_ratio_force:
            self._keep_for(None)
        remark = (
            f"the disk is full: {self._disk.root} is used to {self.used_ratio:.1%}, "
            f"limit {limit:.1%} (store.disk_used_ratio_refuse)"
        )
        if self._is_held:
            remark += "; pending work keeps the oldest segment: broker-trio cluster pending"
        if self.kept_for is not None:
            remark += f"; {_describe_unread(self.kept_for)}"
        if refusing and self._log.refusal is None:
            log.error("retention.refusing", root=self._disk.root, used=round(self.used_ratio, 4))
        self._refusal = Refused(ResponseCode.SERVICE_NOT_AVAILABLE, remark) if refusing else None
        self._log.refuse("disk_used", self._refusal)
        return self.used_ratio

    def has_room_for(self, size_bytes: int) -> bool:
        """Whether so many more bytes leave the disk well below the share at which segments go."""
        usage = self._disk.usage()
        limit = self._config.disk_used_ratio_force - RELIEF_RATIO
        has_space = usage.total - usage.free + size_bytes <= limit * usage.total
        return has_space and usage.inodes_free >= 2 * count_spare_inodes(usage)

    def is_expired(self, modified_ms: int) -> bool:
        """Whether a segment that was last written at this time has passed its retention."""
        return modified_ms + self._config.retention_hours * HOUR_MS <= self.aging.now_ms()

    def refuse_for_unread(self, count: int) -> Refused:
        """Return the refusal for a producer while `kept_for` is set, and count its messages."""
        assert self.kept_for is not None
        self._stats.refuse("disk_full", count)
        return Refused(
            ResponseCode.SERVICE_NOT_AVAILABLE,
            f"the disk is full: {self._disk.root} is used to {self.used_ratio:.1%}, limit "
            f"{self._config.disk_used_ratio_force:.1%} (store.disk_used_ratio_force); "
            f"{_describe_unread(self.kept_for)}",
        )

    def _keep_for(self, reader: UnreadBy | None) -> None:
        if reader is not None and reader != self.kept_for:
            used = round(self.used_ratio, 4)
            log.error("retention.kept_unread", group=reader.group, topic=reader.topic, used=used)
        elif reader is None and self.kept_for is not None:
            log.info("retention.unread_released")
        self.kept_for = reader

    @contextmanager
    def reserve(self, releases: int | None = None) -> Iterator[None]:
        """Allow appends above `disk_used_ratio_refuse`. The block must not await.

        It is for appends that release a hold: if they were refused, the disk would stay full.
        `releases` is the offset of the record that is no longer needed afterwards. Unless it is in
        the oldest segment, the append gets only the first half of the reserve: it frees nothing
        yet, and must leave room for the one that does.
        """
        config = self._config
        oldest_end = self._log.min_offset + config.commit_log_segment_bytes
        has_room = self.used_ratio < (1 + config.disk_used_ratio_refuse) / 2
        if releases is None or releases < oldest_end or has_room:
            self._log.refuse("disk_used", None)
        try:
            yield
        finally:
            self._log.refuse("disk_used", self._refusal)

    async def sweep(self) -> int:
        """Delete the segments that may go now; returns their number. Raises `StoreFailed`."""
        used = self.check_space()
        before = self._log.min_offset
        try:
            count = await self._delete_expired(used)
            count += await self._delete_for_space()
            if self._log.min_offset != before:
                await self._queues.delete_expired(self._log.min_offset)
                await self._index.delete_expired(self._log.min_offset)
        except OSError as error:
            raise self._log.fail(error) from error
        return count

    async def held_from(self) -> int:
        """The first offset that pending work needs, or the log's end. Raises `OSError`."""
        return min([self._log.max_offset, *[await hold() for hold in self.holds]])

    def _stored_from(self) -> int:
        """The first offset that the store itself needs."""
        return min(self._needed_from(), self._log.flushed_offset)

    async def _keep_from(self) -> int:
        """The end of the segments that may be deleted. The log may grow or be cut meanwhile."""
        return min(self._stored_from(), await self.held_from(), self._stored_from())

    async def _delete_expired(self, used: float) -> int:
        config = self._config
        any_hour = used > config.disk_used_ratio_delete
        if not any_hour and not is_delete_hour(self._clock.wall_ms(), config.delete_when_hours):
            return 0
        keep_from = await self._keep_from()
        oldest = self._log.segments.all[:DELETED_AT_ONCE_MAX]
        aged = [Aged(segment.end, segment.modified_ms) for segment in oldest]
        count = expired_count(aged, keep_from, self.aging.now_ms(), config.retention_hours)
        for _ in range(count):
            await self._drop_first("age")
        self._stats.expired_by_age += count
        return count

    async def _delete_for_space(self) -> int:
        count = 0
        while count < DELETED_AT_ONCE_MAX and await self._over_force():
            await self._drop_first("space")
            count += 1
        self._stats.expired_by_space += count
        return count

    async def _over_force(self) -> bool:
        if self.check_space() <= self._config.disk_used_ratio_force:
            self._is_held = False
            return False
        first_offset = self._log.min_offset
        reader = await self._find_reader_of_oldest()
        keep_from = await self._keep_from()
        segments = self._log.segments.all
        is_held = bool(segments) and keep_from < segments[0].end <= self._stored_from()
        if is_held and not self._is_held:
            hint = "broker-trio cluster pending"
            log.warning(
                "retention.held", offset=keep_from, used=round(self.used_ratio, 4), hint=hint
            )
        self._is_held = is_held
        is_free = bool(segments) and segments[0].end <= keep_from
        self._keep_for(reader if is_free or is_held else None)
        return is_free and reader is None and first_offset == self._log.min_offset

    async def _find_reader_of_oldest(self) -> UnreadBy | None:
        """The group for which the oldest segment must stay, by `when_disk_full`."""
        config = self._config
        segments = self._log.segments.all
        if config.when_disk_full == "delete" or self.find_unread is None or not segments:
            return None
        oldest = segments[0]
        if self.is_expired(oldest.modified_ms):
            return None
        return await self.find_unread(oldest.end)

    async def _drop_first(self, cause: str) -> None:
        openings = self._log.openings
        await self._log.release_first()
        if openings != self._log.openings:
            return  # The log was cut meanwhile, so the next sweep decides again.
        dropped = self._log.drop_first()
        used = round(self.used_ratio, 4)
        log.info("retention.deleted", path=dropped.path, cause=cause, used=used)
        await self._disk.sync_directory(COMMIT_LOG_DIRECTORY)  # the next check sees the freed space
        if cause == "space":
            size = dropped.end - dropped.base
            text = f"deleted {dropped.path} ({size:,} bytes) early: the disk was {used:.0%} full"
            record_event("space", text)
        await trio.sleep(DELETE_PAUSE_S)


def _describe_unread(reader: UnreadBy) -> str:
    return (
        f"group [{reader.group}] has not consumed the oldest messages of topic [{reader.topic}], "
        f"which are kept (store.when_disk_full): broker-trio group why {quote(reader.group)}"
    )

"""Turns a message into a record of the commit log and an entry for the dispatcher.

    draft ─▶ size ─▶ place ─▶ queue offset, store time ─▶ record ─▶ stage ─▶ entry (pending)

One synchronous step assigns the commit-log offset, the queue offset and the store time, so no lock
is needed. Store times never decrease, even if the wall clock does. Only `CommitLog.place` can
refuse, and it comes first: a refused message leaves no trace and no gap in the queue offsets.

This is the hot path: no system call, no log line, about 3 µs a message, less in batches. Named
tuples are made by `tuple.__new__`, which takes half the time of their own constructor.
"""

from collections.abc import Sequence
from typing import Final, NamedTuple, final

import msgspec

from broker_trio.model.names import SCHEDULE_TOPIC
from broker_trio.runtime.seams import Clock
from broker_trio.store.dispatcher import LogDispatcher
from broker_trio.store.entry import Appended, Entry, run_entries
from broker_trio.store.log.commit_log import CommitLog
from broker_trio.store.queues.queues import ConsumeQueues
from broker_trio.store.stats import StoreStats
from broker_trio.wire.records.burst_records import run_records
from broker_trio.wire.records.record import (
    batch_parts,
    dispatch_tags_code,
    record_parts,
    record_size,
    topic_field,
)

UNQUEUED: Final = 0x4
"""The bit of sysFlag that PREPARED (0x4) and ROLLBACK (0xC) have in common: such records enter no
queue and carry queue offset 0."""
STORE_HOST_V6: Final = 0x20

BatchItem = tuple[int, bytes, bytes, int]
"""(flag, body, properties, tags_code) of one message of a batch."""

_new: Final = tuple.__new__


class Draft(msgspec.Struct, gc=False):
    """A message that has no offsets and no store time yet.

    `born_host` (8 or 20 bytes, as bit 0x10 of `sys_flag` says) and `properties` are in stored form.
    `tags_code` is the hash of TAGS; for a delayed message the store computes it.
    """

    topic: str
    queue_id: int
    body: bytes
    properties: bytes
    flag: int
    sys_flag: int
    born_timestamp_ms: int
    born_host: bytes
    tags_code: int
    reconsume_times: int = 0
    prepared_transaction_offset: int = 0


class MessageRun(msgspec.Struct, gc=False):
    """Messages of a burst or batch with one topic, one size of body and one size of properties.

    Each sequence has one item for each message, and `properties` are in stored form. The messages
    are not delayed. Only commits have `prepared_transaction_offsets`.
    """

    topic: str
    queue_ids: Sequence[int]
    flag: int
    sys_flag: int
    born_timestamps_ms: Sequence[int]
    born_host: bytes
    bodies: Sequence[bytes]
    properties: Sequence[bytes]
    tags_code: int
    prepared_transaction_offsets: Sequence[int] = ()


class AppendedRun(NamedTuple):
    """The offsets of an appended `MessageRun`: message n is at `physical_offset + n * size`."""

    physical_offset: int
    size: int
    queue_offsets: Sequence[int]

    @property
    def next_physical_offset(self) -> int:
        return self.physical_offset + self.size * len(self.queue_offsets)


@final
class Appender:
    """Encodes records into the commit log's buffer, and queues their entries for dispatch."""

    def __init__(
        self,
        clock: Clock,
        commit_log: CommitLog,
        queues: ConsumeQueues,
        dispatcher: LogDispatcher,
        stats: StoreStats,
        store_host: bytes,
    ) -> None:
        """`store_host`: 8 or 20 bytes, this broker's address in each record."""
        self._clock, self._log, self._queues = clock, commit_log, queues
        self._dispatcher, self._stats = dispatcher, stats
        self._store_host = store_host
        self._host_flag = STORE_HOST_V6 if len(store_host) == 20 else 0
        self.newest_ms = 0

    def append(self, draft: Draft) -> Appended:
        """Append one message, or raise `Refused` or `StoreFailed` and change nothing."""
        log = self._log
        topic, queue_id, properties = draft.topic, draft.queue_id, draft.properties
        sys_flag = draft.sys_flag & ~STORE_HOST_V6 | self._host_flag
        size = record_size(topic, len(draft.body), len(properties), sys_flag)
        position = log.place(size)
        now = max(self._clock.wall_ms(), self.newest_ms)
        queue_offset = 0
        if not sys_flag & UNQUEUED:
            queue_offset = self._queues.next_offset(topic, queue_id)
            self._queues.advance(topic, queue_id, 1)
        parts = record_parts(
            topic, queue_id, queue_offset, position, draft.flag, sys_flag, draft.born_timestamp_ms,
            draft.born_host, now, self._store_host, draft.reconsume_times,
            draft.prepared_transaction_offset, draft.body, properties,
        )  # fmt: skip
        log.stage(parts, size)
        self.newest_ms = now
        tags_code = draft.tags_code
        if topic == SCHEDULE_TOPIC:
            tags_code = dispatch_tags_code(topic, properties, now)
        fields = (
            topic,
            queue_id,
            queue_offset,
            position,
            size,
            tags_code,
            now,
            sys_flag,
            properties,
        )
        entry: Entry = _new(Entry, fields)
        log.newest = entry
        self._dispatcher.pending.append(entry)
        self._stats.appended_count += 1
        self._stats.appended_bytes += size
        appended: Appended = _new(Appended, (position, queue_offset, size, now, position + size))
        return appended

    def append_run(self, run: MessageRun) -> AppendedRun:
        """Append all messages contiguously in one segment, or none. Raises like `append`."""
        topic, count = run.topic, len(run.bodies)
        sys_flag = run.sys_flag & ~STORE_HOST_V6 | self._host_flag
        assert not sys_flag & UNQUEUED
        assert topic != SCHEDULE_TOPIC
        size = record_size(topic, len(run.bodies[0]), len(run.properties[0]), sys_flag)
        total = size * count
        begin = self._log.place(total)
        now = self.newest_ms = max(self._clock.wall_ms(), self.newest_ms)
        queue_offsets = self._queues.assign(topic, run.queue_ids)
        records = run_records(
            topic_field(topic), run.queue_ids, queue_offsets, begin, run.flag, sys_flag,
            run.born_timestamps_ms, run.born_host, now, self._store_host, run.bodies,
            run.properties, run.prepared_transaction_offsets,
        )  # fmt: skip
        self._log.stage((records,), total)
        entries = run_entries(
            topic, run.queue_ids, queue_offsets, begin, size, run.tags_code, now, sys_flag,
            run.properties,
        )  # fmt: skip
        self._log.newest = entries[-1]
        self._dispatcher.pending.extend(entries)
        self._stats.appended_count += count
        self._stats.appended_bytes += total
        return AppendedRun(begin, size, queue_offsets)

    def append_batch(self, draft: Draft, items: Sequence[BatchItem]) -> list[Appended]:
        """Append all items in one segment with consecutive queue offsets, or none.

        The draft gives topic, queue, hosts and times; its body and properties are ignored. It is
        neither delayed nor transactional. Raises like `append`.
        """
        assert items, "an empty batch"
        assert not draft.sys_flag & UNQUEUED
        assert draft.topic != SCHEDULE_TOPIC
        log, topic, queue_id = self._log, draft.topic, draft.queue_id
        sys_flag = draft.sys_flag & ~STORE_HOST_V6 | self._host_flag
        fixed = record_size(topic, 0, 0, sys_flag)
        total = fixed * len(items) + sum([len(body) + len(raw) for _, body, raw, _ in items])
        begin = position = log.place(total)
        now = self.newest_ms = max(self._clock.wall_ms(), self.newest_ms)
        queue_offset = self._queues.next_offset(topic, queue_id)
        self._queues.advance(topic, queue_id, len(items))
        buffers, sizes = batch_parts(
            topic, queue_id, queue_offset, position, sys_flag, draft.born_timestamp_ms,
            draft.born_host, now, self._store_host, draft.reconsume_times,
            draft.prepared_transaction_offset, items,
        )  # fmt: skip
        entries: list[Entry] = []
        result: list[Appended] = []
        for size, (_, _, properties, tags_code) in zip(sizes, items, strict=True):
            fields = (
                topic, queue_id, queue_offset, position, size, tags_code, now, sys_flag, properties
            )  # fmt: skip
            entries.append(_new(Entry, fields))
            end = position + size
            result.append(_new(Appended, (position, queue_offset, size, now, end)))
            position = end
            queue_offset += 1
        log.stage(buffers, total)
        assert position == begin + total, "sizes and layout disagree"
        log.newest = entries[-1]
        self._dispatcher.pending.extend(entries)
        self._stats.appended_count += len(items)
        self._stats.appended_bytes += total
        return result

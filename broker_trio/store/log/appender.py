"""Turns a message into a record of the commit log and an entry for the dispatcher.

    draft ─▶ size ─▶ place ─▶ queue offset, store time ─▶ record ─▶ stage ─▶ entry (pending)

One synchronous step assigns the commit-log offset, the queue offset and the store time, so no lock
is needed. Store times never decrease, even if the wall clock does. Only `CommitLog.place` can
refuse, and it comes first: a refused message leaves no trace and no gap in the queue offsets.

This is the hot path: no system call, no log line, about 3 µs a message, less in batches. Named
tuples are made by `tuple.__new__`, which takes half the time of their own constructor.
"""

from collections.abc import Sequence
from typing import Final, final

import msgspec

from broker_trio.model.names import SCHEDULE_TOPIC
from broker_trio.runtime.seams import Clock
from broker_trio.store.batches import BatchHead, PackedBatch, batch_size, pack_batch
from broker_trio.store.dispatcher import LogDispatcher
from broker_trio.store.entry import Appended, Entry, run_entries
from broker_trio.store.log.commit_log import CommitLog
from broker_trio.store.queues.queues import ConsumeQueues
from broker_trio.store.stats import StoreStats
from broker_trio.wire.records.burst_records import MessageRun, run_records, run_size
from broker_trio.wire.records.record import dispatch_tags_code, record_parts, record_size

UNQUEUED: Final = 0x4
"""The bit of sysFlag that PREPARED (0x4) and ROLLBACK (0xC) have in common: such records enter no
queue and carry queue offset 0."""
STORE_HOST_V6: Final = 0x20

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

    def _place(self, size: int) -> tuple[int, int]:
        """The offset and the store time of the next `size` bytes. Raises like `append`."""
        position = self._log.place(size)
        self._stats.appended_bytes += size
        self.newest_ms = max(self._clock.wall_ms(), self.newest_ms)
        return position, self.newest_ms

    def append(self, draft: Draft) -> Appended:
        """Append one message, or raise `Refused` or `StoreFailed` and change nothing."""
        log = self._log
        topic, queue_id, properties = draft.topic, draft.queue_id, draft.properties
        sys_flag = draft.sys_flag & ~STORE_HOST_V6 | self._host_flag
        size = record_size(topic, len(draft.body), len(properties), sys_flag)
        position, now = self._place(size)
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
        appended: Appended = _new(Appended, (position, queue_offset, size, now, position + size))
        return appended

    def append_run(self, run: MessageRun) -> tuple[Sequence[int], Sequence[int]]:
        """Append all messages contiguously in one segment, or none. Raises like `append`.

        Returns their bounds (record n lies from `bounds[n]` to the next), and their queue offsets.
        """
        topic, log = run.topic, self._log
        sys_flag = run.sys_flag = run.sys_flag & ~STORE_HOST_V6 | self._host_flag
        assert not sys_flag & UNQUEUED
        assert topic != SCHEDULE_TOPIC
        total = run_size(run, record_size(topic, 0, 0, sys_flag))
        begin, now = self._place(total)
        queue_offsets = tuple(self._queues.assign(topic, run.queue_ids))
        records, bounds = run_records(run, queue_offsets, begin, now, self._store_host)
        log.stage((records,), total)
        entries = run_entries(run, queue_offsets, bounds, now)
        log.newest = entries[-1]
        self._dispatcher.pending.extend(entries)
        self._stats.appended_count += len(entries)
        return bounds, queue_offsets

    def append_batch(self, draft: Draft) -> PackedBatch:
        """Append the items of a valid batch, which is the draft's body, as `append_run` does.

        The draft's `properties` are stored behind those of each item, and its `flag` is not used.
        """
        topic, queue_id, log = draft.topic, draft.queue_id, self._log
        sys_flag = draft.sys_flag & ~STORE_HOST_V6 | self._host_flag
        assert not sys_flag & UNQUEUED
        assert topic != SCHEDULE_TOPIC
        empty_size = record_size(topic, 0, 0, sys_flag)
        total = batch_size(draft.body, draft.properties, empty_size)
        begin, now = self._place(total)
        fields = (
            topic, queue_id, self._queues.next_offset(topic, queue_id), begin, sys_flag,
            draft.born_timestamp_ms, draft.born_host, now, self._store_host, draft.reconsume_times,
        )  # fmt: skip
        head: BatchHead = _new(BatchHead, fields)
        records, units, rows, properties = pack_batch(head, draft.body, draft.properties)
        self._queues.advance(topic, queue_id, len(properties))
        log.stage((records,), total)
        batch = PackedBatch.of(head, units, rows, properties)
        log.newest = batch.last
        self._dispatcher.batches.append(batch)
        self._stats.appended_count += len(properties)
        return batch

"""Maintains all consume queues of a store, and assigns the queue offsets of new messages.

    next_offset ≥ max_offset of its queue     the offset of the next message, ahead of dispatch
    dispatched_offset                         the queues have the units of all records before it
    durable_offset                            these units are on disk for all records before it

`put_all` adds units, for new messages as well as at recovery. It writes no file. `write_out` writes
once for each queue with new units; `flush` fsyncs only files that were written.
So the cost of both does not depend on the number of queues.

A start calls `load` (reads names) → `recover` (finds the ends), dispatches the log from the offset
that `recover` returned, and calls `correct_min`. `opening.py` explains these steps.

The offsets of a queue never go back within a store's lifetime, not even when its topic is deleted
and created again (`table.py`). There are two exceptions: the loss of the log's tail, after which no
message has those offsets any more, and a log that Apache's broker wrote (`deletions.py`).

A slave's log lacks what its master's retention has deleted. `continue_at` gives an empty queue the
master's offset instead, which only the marks keep. If a record later says otherwise, the record is
right.
"""

import errno
from collections.abc import Callable, Container, Iterable, Iterator, Mapping, Sequence
from itertools import filterfalse, islice
from typing import Final, final

import msgspec
import trio

from broker_trio.runtime.seams import Disk
from broker_trio.runtime.slices import Slices, for_each, in_slices
from broker_trio.store import snapshot
from broker_trio.store.batches import PackedBatch
from broker_trio.store.config import StoreConfig
from broker_trio.store.entry import Entry
from broker_trio.store.log.placeholders import is_placeholder
from broker_trio.store.open_files import OPEN_FILES_MAX, OpenFiles, Pause, no_pause
from broker_trio.store.queues.adding import HIDDEN, add_next_units, note_next_offsets
from broker_trio.store.queues.consume_queue import ConsumeQueue, UnitCheck, UnitGuard
from broker_trio.store.queues.delay_levels import DelayLevels
from broker_trio.store.queues.deletions import DELETIONS_PATH, Deletions
from broker_trio.store.queues.losses import NoteFinding, UnnamedLosses, name_lost_message
from broker_trio.store.queues.marks import QUEUE_MARKS_PATH, Deleted, QueueMarks, encode_marks
from broker_trio.store.queues.opening import QueueStart, Trust
from broker_trio.store.queues.table import QueueTable
from broker_trio.store.queues.units import UNIT_BYTES
from broker_trio.wire.records.record import forget_topic_names

BUFFERED_UNITS_MAX: Final = 200_000  # 4 MB; beyond it the queues that waited longest are written
WRITTEN_A_SLICE: Final = 4  # queues; a new one needs a file and up to two directories
HURRIED_SLICES: Final = 16
MARKS_EVERY: Final = 10
"""Flushes between two writes of the marks; older marks only make the next start slower."""
UNMARKED_BYTES_MAX: Final = 32 << 20
FEW_TOPICS: Final = 100  # Their marks are cheap, and are written as soon as the store is idle.


@final
class ConsumeQueues:
    """Every queue by topic and queue id."""

    def __init__(
        self,
        disk: Disk,
        config: StoreConfig,
        *,
        note: NoteFinding = lambda _finding: None,
        open_files_max: int = OPEN_FILES_MAX,
        buffered_units_max: int = BUFFERED_UNITS_MAX,
    ) -> None:
        self._disk = disk
        self._files = OpenFiles(disk, open_files_max)
        self._table = QueueTable(self._files, config.consume_queue_segment_units)
        self._start = QueueStart(disk, self._table, note)
        self._unnamed = UnnamedLosses(note)
        self.get = self._table.get
        self.delay_levels = DelayLevels(disk, config.delay_levels_s)
        self._next: dict[str, dict[int, int]] = {}
        self.being_deleted: list[str] = []  # new messages of these topics would be deleted too
        self._deleting: dict[str, Deleted] = {}
        self._dirty: dict[ConsumeQueue, None] = {}  # ordered: a seed replays its writes
        self._buffered_units = 0
        self._buffered_units_max = buffered_units_max
        self._flushing = trio.Lock()
        self._flushes_since_marks = 0
        self.marked_to = 0  # This is `complete_to` of the marks on disk.
        self._encoded_deletions = (Deletions(), b"")
        self.dispatched_offset = self.durable_offset = 0
        self.min_physical = 0
        self.cuts = 0  # how often units were removed or hidden
        self.deletions = self._saved_deletions = Deletions()
        self._dead_end = 0  # no later record is dead
        self.on_renumbered: list[Callable[[str], None]] = []  # The topic begins at 0 again.
        self.masters_deletions: Container[str] = ()  # A slave forgets none before its master.
        self._deleted_end = 0  # no later record belongs to one of `deletions.topics`
        self.ignored_count = 0
        self.expired_files = 0

    # -- reading ----------------------------------------------------------------------------------

    def min_offset(self, topic: str, queue_id: int) -> int:
        """The first readable message; 0 for an unknown queue."""
        queue = self.get(topic, queue_id)
        return 0 if queue is None else queue.min_offset

    def max_offset(self, topic: str, queue_id: int) -> int:
        """One past the last readable message; 0 for an unknown queue."""
        queue = self.get(topic, queue_id)
        return 0 if queue is None else queue.max_offset

    def topics(self) -> list[str]:
        """Topics that have queues, without deleted ones."""
        return [
            topic
            for topic, queues in self._table.topics.items()
            if topic not in self._table.deleted or any(q in self._dirty for q in queues.values())
            if not self._is_deleted(topic)
        ]

    def list_deleted_topics(self) -> dict[str, int]:
        """The log's end at each deletion, also of topics whose offsets are being forgotten."""
        expired = self._table.forgettable(self.min_physical)
        ends = {topic: self._table.deleted[topic].log_end for topic in expired}
        return ends | self.deletions.topics

    def _is_deleted(self, topic: str) -> bool:
        """Whether the topic was deleted, and has had no message since."""
        end = self.deletions.topics.get(topic, 0)
        return end > 0 and all(queue.physical_end <= end for queue in self.queues_of(topic))

    def queues_of(self, topic: str) -> list[ConsumeQueue]:
        """The topic's queues by id."""
        queues = self._table.topics.get(topic, {})
        return [queues[queue_id] for queue_id in sorted(queues)]

    def count_needed_queues(self, topic: str) -> int:
        """The number of queues that a topic needs for all its stored messages to be readable."""
        used = (queue for queue in self.queues_of(topic) if queue.max_offset)
        return max((queue.queue_id + 1 for queue in used), default=0)

    def held_topics(self, known: Container[str] = ()) -> dict[str, int]:
        """Topics that have a message, dispatched or not, with the least number of their queues.

        Those in `known` are left out, and their queues are not visited.
        """
        found: dict[str, int] = {}
        for topic in filterfalse(known.__contains__, self._table.topics):
            for queue in self._table.topics[topic].values():
                if queue.min_offset < queue.max_offset and not self.is_left_over(topic):
                    found[topic] = max(found.get(topic, 0), queue.queue_id + 1)
        for topic in filterfalse(known.__contains__, self._next):
            for queue_id, offset in self._next[topic].items():
                if offset > self.max_offset(topic, queue_id):
                    found[topic] = max(found.get(topic, 0), queue_id + 1)
        return found

    def is_left_over(self, topic: str) -> bool:
        """Whether Apache's broker knew all its records, so that it is not missing by accident."""
        known_to = self.deletions.topics_known_to
        return known_to > 0 and all(q.physical_end <= known_to for q in self.queues_of(topic))

    def __iter__(self) -> Iterator[ConsumeQueue]:
        return iter(self._table)

    @property
    def queue_count(self) -> int:
        return sum(map(len, self._table.topics.values()))

    @property
    def buffered_count(self) -> int:
        """About the number of units that are only in memory."""
        return self._buffered_units

    @property
    def unflushed_count(self) -> int:
        """About the number of files that a flush would sync now."""
        return max(len(self._dirty), self._files.written_count)

    @property
    def is_flush_awaited(self) -> bool:
        """Whether another task, such as a deletion, waits for the running flush to end."""
        return self._flushing.statistics().tasks_waiting > 0

    @property
    def open_file_count(self) -> int:
        return len(self._files)

    # -- assigning --------------------------------------------------------------------------------

    def next_offset(self, topic: str, queue_id: int) -> int:
        """The queue offset of the next message that is appended to this queue."""
        queues = self._next.get(topic)
        if queues is None:
            queues = self._next[topic] = {}
        offset = queues.get(queue_id)
        if offset is None:
            offset = queues[queue_id] = self.max_offset(topic, queue_id)
        return offset

    def advance(self, topic: str, queue_id: int, count: int) -> None:
        """Move a queue's next offset. `count` messages were appended from `next_offset` on."""
        self._next[topic][queue_id] += count

    def assign(self, topics: Sequence[str], queue_ids: Sequence[int]) -> list[int]:
        """Return the queue offsets for messages in this order; `next_offset` moves on."""
        offsets = []
        table = self._next
        for topic, queue_id in zip(topics, queue_ids, strict=True):
            try:
                offset = table[topic][queue_id]
            except KeyError:
                offset = self.next_offset(topic, queue_id)
            table[topic][queue_id] = offset + 1
            offsets.append(offset)
        return offsets

    def continue_at(self, topic: str, queue_id: int, offset: int) -> bool:
        """Move a queue forward to `offset` if it has no message; return whether it moved.

        `flush` makes it durable. Raises `OSError`.
        """
        queue = self.get(topic, queue_id) or self._table.new(topic, queue_id)
        is_empty = queue.min_offset == queue.max_offset == self.next_offset(topic, queue_id)
        if not is_empty or offset <= queue.max_offset:
            return False
        queue.begin_at(offset)
        self._table.add(queue)
        self._table.deleted.pop(topic, None)  # The topic has had messages since its deletion.
        self._next[topic][queue_id] = offset
        return True

    def begin_empty_queue_at(self, queue: ConsumeQueue, offset: int) -> None:
        queue.begin_at(offset)
        self._next.get(queue.topic, {}).pop(queue.queue_id, None)

    def assigned(self, entries: list[Entry]) -> None:
        """Move `next_offset` past records that already have queue offsets and wait for dispatch."""
        note_next_offsets(entries, self._next)

    # -- putting ----------------------------------------------------------------------------------

    def put_all(self, entries: list[Entry]) -> None:
        """Add the units of dispatched records, in log order. Raises `StoreCorrupt` for a hole.

        Raises `OSError` if the buffers are full and cannot be written; the units stay in memory.
        Records that the queues have already are ignored, so any part of the log may be dispatched
        again.
        """
        table = self._table
        dirty = self._dirty
        ignored = 0
        at = 0
        if not entries:
            return
        end = entries[-1].physical_offset + entries[-1].size
        entries = self.select_queued(entries)
        while (at := add_next_units(entries, at, table.topics, dirty)) < len(entries):
            ignored += not self._put_unusual(entries[at])
            at += 1
        if entries and entries[0].physical_offset < self._deleted_end:
            ends = self.deletions.topics
            self._hide({e.topic for e in entries if e.physical_offset < ends.get(e.topic, 0)})
        self.dispatched_offset = max(self.dispatched_offset, end)
        self.ignored_count += ignored
        self._buffer(len(entries) - ignored)

    def select_queued(self, entries: list[Entry]) -> list[Entry]:
        """Return the entries without dead ones, and with the due times that their units get."""
        if entries and entries[0].physical_offset < self._dead_end:
            entries = self.deletions.living(entries)
        return self.delay_levels.timed(entries)

    def _put_unusual(self, entry: Entry) -> bool:
        """Put a record that does not simply continue its queue; return whether it got a unit."""
        table = self._table
        entry = name_lost_message(entry) or entry
        if is_placeholder(entry):
            self._unnamed.add(entry)
            table.is_changed = True
        if entry.sys_flag & HIDDEN:
            return False
        topic, queue_id, offset, position, size, code, *_ = entry
        queue = self.get(topic, queue_id) or table.add(table.new(topic, queue_id))
        if offset < queue.max_offset and topic in table.deleted:
            self._begin_anew(topic, position)
        if self._is_renumbered(queue, offset, position):
            self._remove(queue)
            queue = table.add(table.new(topic, queue_id))
        if offset > queue.max_offset:
            self._unnamed.fill_hole(queue, offset, before=position)
        if queue.put(offset, position, size, code):
            self._dirty[queue] = None
            return True
        if self._next.get(topic, {}).get(queue_id) == offset + 1:
            self._next[topic][queue_id] = queue.max_offset  # `assigned` has set it back.
        return False

    def _is_renumbered(self, queue: ConsumeQueue, offset: int, position: int) -> bool:
        """Whether the record at `position` is a new message under an offset that was used."""
        if offset >= queue.max_offset or position < queue.physical_end:
            return False
        if offset == 0 and queue.physical_end:
            return True  # Its topic was created again.
        deleted_at = self.deletions.topics.get(queue.topic, 0)
        if queue.topic in self._table.deleted:
            deleted_at = max(deleted_at, self._table.deleted[queue.topic].log_end)
        return queue.min_offset == queue.max_offset and position >= deleted_at

    def put_batch(self, batch: PackedBatch) -> bool:
        """As `put_all`; or False, without any change, unless the batch continues its queue."""
        queue = self.get(batch.head.topic, batch.head.queue_id)
        if queue is None or not queue.extend(batch):
            return False
        self._dirty[queue] = None
        self.dispatched_offset = max(self.dispatched_offset, batch.end)
        self._buffer(len(batch.properties))
        return True

    def _buffer(self, count: int) -> None:
        """Count new units in the buffers, and write the oldest if they are too many."""
        self._buffered_units += count
        while self._dirty and self._buffered_units > self._buffered_units_max:
            for oldest in list(islice(self._dirty, WRITTEN_A_SLICE)):
                self._write(oldest)

    def _begin_anew(self, topic: str, position: int) -> None:
        """Let a deleted topic begin at 0 again if a replicated record says so.

        Its master may have forgotten the next offsets of the deleted topic earlier than this slave.
        """
        queues = self.queues_of(topic)
        anew = position >= self._table.deleted[topic].log_end
        if anew and all(queue.min_offset == queue.max_offset for queue in queues):
            for queue in queues:
                queue.begin_at(0)

    def write_out(self) -> None:
        """Write all buffered units to the page cache. Raises `OSError`."""
        for queue in list(self._dirty):
            self._write(queue)

    def _write(self, queue: ConsumeQueue) -> None:
        if queue not in self._dirty:
            return
        units = len(queue.buffer) // UNIT_BYTES
        queue.write_out()
        del self._dirty[queue]
        self._table.deleted.pop(queue.topic, None)  # the topic has a message again
        self._buffered_units = self._buffered_units - units if self._dirty else 0

    # -- flushing ---------------------------------------------------------------------------------

    async def flush(self, *, marks: bool = False, pause: Pause = no_pause) -> None:
        """Make all units so far durable; `marks`: write the marks in any case, for a clean stop.

        Raises `OSError`. After a cancellation the next call flushes the rest.
        """
        async with self._flushing:
            await self._flush(marks=marks, pause=pause)

    async def _flush(
        self, *, marks: bool, without: Sequence[str] = (), pause: Pause = no_pause
    ) -> None:
        """Flush the consume queues. `without`: deleted topics to leave out of the marks."""
        table = self._table
        deletions = self.deletions
        self._flushes_since_marks += 1
        marks = marks or self._are_marks_due()
        table.is_changed = False
        finished = False
        try:
            end, now = await in_slices(self._write_all(marks=marks, without=without))
            await self._files.flush_touched(pause)
            self.durable_offset = max(self.durable_offset, end)
            if now is not None:
                now = msgspec.structs.replace(now, deletions=self._encode_deletions(deletions))
                await self._disk.replace(QUEUE_MARKS_PATH, await in_slices(encode_marks(now)))
                self._flushes_since_marks = 0
                self.marked_to = now.complete_to
            await self._save(deletions)  # after the marks, which have the dead queues no more
            finished = True
        finally:
            table.is_changed |= not finished and marks

    def _are_marks_due(self) -> bool:
        if self._table.is_changed or self.deletions is not self._saved_deletions:
            return True
        unmarked_bytes = self.dispatched_offset - self.marked_to
        is_late = self._flushes_since_marks >= MARKS_EVERY or unmarked_bytes > UNMARKED_BYTES_MAX
        if self._dirty or self._files.is_touched:
            return is_late
        return unmarked_bytes > 0 and (is_late or len(self._table.topics) <= FEW_TOPICS)

    def _encode_deletions(self, deletions: Deletions) -> bytes:
        if deletions != self._encoded_deletions[0]:
            self._encoded_deletions = (deletions, snapshot.encode(deletions))
        return self._encoded_deletions[1]

    async def _save(self, deletions: Deletions) -> None:
        if deletions is not self._saved_deletions:
            await snapshot.save(self._disk, DELETIONS_PATH, deletions)
            self._saved_deletions = deletions

    def _write_all(
        self, *, marks: bool, without: Sequence[str]
    ) -> Slices[tuple[int, QueueMarks | None]]:
        """Write the buffers; returns the offset that the files reach, and marks that they reach."""
        while True:
            cuts = self.cuts
            end = self.dispatched_offset
            now = None
            yield from self._write_dirty()
            if marks:
                now = yield from self._table.marks(end, self.min_physical, self._deleting, without)
                now = msgspec.structs.replace(now, unnamed=self._unnamed.spans)
                if self.dispatched_offset != end:
                    end = self.dispatched_offset
                    now = msgspec.structs.replace(now, physical_end=end - 1)  # see `marks.py`
                    yield from self._write_dirty()
            if cuts == self.cuts:  # a cut drops buffered units
                return end, now

    def _write_dirty(self) -> Slices[None]:
        """Slices are longer while a deletion waits, since on a slave replication waits with it."""
        for number, _ in enumerate(for_each(self._dirty, self._write, WRITTEN_A_SLICE)):
            if not self.being_deleted or number % HURRIED_SLICES == 0:
                yield

    # -- starting ---------------------------------------------------------------------------------

    def guard_units(self, guard: UnitGuard) -> None:
        """Have all units checked against the log. Call it before `load`."""
        self._table.guard = guard

    def find_files(self) -> list[tuple[str, int]]:
        """Topic and id of each queue with files. Changes nothing; raises `StoreCorrupt`."""
        return [(q.topic, q.queue_id) for q in self._start.in_directories() if q.has_files()]

    def load(self) -> None:
        """Find the queues by their files. Raises `StoreCorrupt`."""
        self.delay_levels.load()
        self._start.load()
        marks = self._start.marks
        self.marked_to = marks.complete_to if self._start.has_marks else 0
        saved = snapshot.load(self._disk, DELETIONS_PATH, Deletions)
        self._set(saved or snapshot.decode(marks.deletions, Deletions) or Deletions())
        if saved is not None:
            self._saved_deletions = self.deletions
        elif self._disk.exists(DELETIONS_PATH):
            self._saved_deletions = Deletions()  # The next flush replaces the damaged file.

    async def save_deletions(self, deletions: Deletions) -> None:
        """Use these deletions, between `load` and `recover`. Raises `OSError`."""
        self._set(deletions)
        await self._save(self.deletions)

    def recover(
        self,
        durable: int,
        check: UnitCheck,
        *,
        clean: bool = False,
        marks_hold: bool = True,
        log_min: int = 0,
        cut_at: int = -1,
        is_foreign: bool = False,
    ) -> int:
        """Find the end of each queue; returns the physical offset to dispatch the log from.

        `durable`: the units of all records before it were on disk once. `clean`: the last stop was
        clean and the log ends at `durable`. `marks_hold`: no other broker wrote to this store since
        the marks. `cut_at`: the offset at which the log was cut since the marks, -1 for never.
        `log_min`: the first offset of the log; units of older records cannot come again, and leave
        no hole. The result is below `durable` if a queue lost units, and `log_min` if it lost all.
        `is_foreign`: Apache's broker ran last. Blocks; raises `OSError`.
        """
        self._unnamed.spans = self._start.marks.unnamed
        self._unnamed.log_min = log_min
        trust = Trust(durable, clean, marks_hold, log_min, cut_at, is_foreign)
        again_from = max(self._start.recover(trust, check), log_min)
        self._remove_dead()  # a power loss may have brought their files back
        if not clean:  # else the marks have these min offsets
            self._hide(self.deletions.topics)
        self.min_physical = self._start.min_physical
        self._next.clear()
        self.dispatched_offset = self.durable_offset = again_from
        return again_from

    def correct_min(self, min_physical: int) -> None:
        """End a start: the log begins at `min_physical`, and its records are dispatched."""
        if min_physical > self.min_physical:
            for queue in self:
                queue.correct_min(min_physical)
            self.min_physical = min_physical
        self._unnamed.log_min = min_physical
        self._dirty |= dict.fromkeys(self._start.settle(self._unnamed))
        # Marks from behind the log's end must not stay while it grows again.
        self._table.is_changed |= self.marked_to != self.dispatched_offset

    # -- removing ---------------------------------------------------------------------------------

    def apply_deletions(self, deletions: Deletions) -> None:
        """Use these deletions, and remove the queues that have only dead records.

        `flush` makes it durable. Raises `OSError`.
        """
        self._set(deletions)
        self._remove_dead()

    def hide_deleted(self, ends: Mapping[str, int]) -> None:
        """Hide the messages of topics that a master deleted at these offsets within this log.

        `flush` makes it durable. Blocks; raises `OSError`.
        """
        known = self.deletions.topics
        self._set(self.deletions.with_topics(ends))
        self._hide(topic for topic, end in ends.items() if end > known.get(topic, 0))

    def undelete(self, begins: Mapping[str, int]) -> None:
        """Forget the last deletion of topics whose units are back. `flush` makes it durable."""
        self._set(self.deletions.undone(begins))
        for topic in begins:
            self._table.deleted.pop(topic, None)

    @property
    def has_unsaved_deletion(self) -> bool:
        saved = self._saved_deletions.topics
        topics = self.deletions.topics
        return topics is not saved and any(end > saved.get(t, 0) for t, end in topics.items())

    def _hide(self, topics: Iterable[str]) -> None:
        for topic in sorted(topics):  # a seed replays its reads
            for queue in self.queues_of(topic):
                first = queue.min_offset
                queue.correct_min(self.deletions.topics.get(topic, 0))
                self._table.is_changed |= queue.min_offset != first

    def _set(self, deletions: Deletions) -> None:
        if deletions != self.deletions:
            self.deletions, self._dead_end = deletions, deletions.end()
            self._deleted_end = max(deletions.topics.values(), default=0)

    def _remove_dead(self) -> None:
        for queue in list(self) if self._dead_end else ():
            topic = queue.topic
            queue_id = queue.queue_id
            if 0 < queue.physical_end <= self.deletions.floor_of(topic, queue_id):
                if self._next.get(topic, {}).get(queue_id) == queue.max_offset:
                    del self._next[topic][queue_id]
                self._remove(queue)

    def _remove(self, queue: ConsumeQueue) -> None:
        self.cuts += 1
        self._dirty.pop(queue, None)
        self._table.remove_queue(queue)

    def truncate(self, physical_end: int) -> None:
        """Remove the units of records from `physical_end` on, where the log was cut.

        Costs a comparison for a queue without such units. `flush` makes it durable. Blocks; raises
        `OSError`.
        """
        for queue in self:
            queue.truncate(physical_end)
        self._start.cut(physical_end)
        self._unnamed.cut(physical_end)
        for topic, deleted in self._table.deleted.items():  # a new master may reuse their offsets
            self._table.deleted[topic] = deleted._replace(
                log_end=min(deleted.log_end, physical_end)
            )
        self._set(self.deletions.cut(physical_end))
        self._put_to(physical_end)

    def hide(self, physical_end: int) -> None:
        """Hide the units of records from `physical_end` on until they are put again. Blocks.

        The files stay unchanged.
        """
        for queue in self:
            queue.hide(physical_end)
        self._put_to(physical_end)

    def _put_to(self, physical_end: int) -> None:
        self.cuts += 1
        self._next.clear()
        self.dispatched_offset = min(self.dispatched_offset, physical_end)
        self.durable_offset = min(self.durable_offset, physical_end)

    async def delete_expired(self, min_physical: int) -> int:
        """Delete the files whose records are all before `min_physical`; returns their number."""
        await trio.lowlevel.checkpoint()
        dropped = 0
        for queue in list(self):
            if self.get(queue.topic, queue.queue_id) is queue:
                dropped += await queue.expire(min_physical)
            await trio.lowlevel.checkpoint()
        self.min_physical = max(self.min_physical, min_physical)
        self._unnamed.log_min = self.min_physical
        self.expired_files += dropped
        for topic, end in self.deletions.topics.items():
            is_hidden = topic in self._table.topics and topic not in self._table.deleted
            is_over = end <= min_physical and is_hidden and self._is_deleted(topic)
            if is_over and not self._awaits_dispatch(topic):
                self._drop_topic(topic, end)  # else a start would restore it from its files
        # Offsets that outlived their deletion would look like a living topic's to a later slave.
        self._set(self.deletions.expired(min_physical, kept_topics=self.masters_deletions))
        await self._forget_deleted(min_physical)
        self._table.is_changed |= dropped > 0
        return dropped

    async def _forget_deleted(self, min_physical: int) -> None:
        """Forget the next offsets of topics that were deleted before the log's first record.

        The marks on disk forget them first: a start with marks that still call a topic deleted
        would remove the files of a new topic of that name.
        """
        if not self._forgettable(min_physical):
            return
        async with self._flushing:
            gone = self._forgettable(min_physical)
            try:
                await self._flush(marks=True, without=gone)
            except OSError as error:
                if error.errno not in {errno.ENOSPC, errno.EDQUOT}:
                    raise
                return  # the next sweep tries again
            for topic in sorted(set(gone) & set(self._forgettable(min_physical))):
                self._table.forget(topic)
                self._next.pop(topic, None)
                for hook in self.on_renumbered:
                    hook(topic)
            self._table.is_changed = True

    def _forgettable(self, min_physical: int) -> list[str]:
        """Deleted topics to forget, without those that have a new message waiting for dispatch."""
        return [
            topic
            for topic in self._table.forgettable(min_physical)
            if topic not in self.masters_deletions and not self._awaits_dispatch(topic)
        ]

    def _awaits_dispatch(self, topic: str) -> bool:
        assigned = self._next.get(topic, {})
        return any(at != self.max_offset(topic, queue_id) for queue_id, at in assigned.items())

    async def delete_topic(self, topic: str, log_end: int | None = None) -> None:
        """Delete the topic's queues. A new topic of that name continues at their next offsets.

        It does so as long as the log has records before `log_end` (None: the dispatched offset),
        after which no message of the topic was appended; later it begins at 0.

        The marks are durable before the first file is deleted, so that the next start completes an
        interrupted deletion. After a cancellation or an `OSError` before that its files are intact.
        """
        end = self.dispatched_offset if log_end is None else log_end
        if topic in self._table.topics or topic in self._next:
            self._set(self.deletions.with_topics({topic: end}))  # now, so that a cut lowers it
        self.being_deleted.append(topic)
        try:
            await self._delete_topic(topic, log_end)
        finally:
            self.being_deleted.remove(topic)
        forget_topic_names()

    async def _delete_topic(self, topic: str, log_end: int | None) -> None:
        async with self._flushing:
            for queue in self.queues_of(topic):
                self._write(queue)  # takes a topic that has messages again out of `deleted`
            if topic not in self._table.topics and not self._awaits_dispatch(topic):
                self._next.pop(topic, None)  # It has never had a message.
            if topic not in self._table.topics or topic in self._table.deleted:
                return
            end = self.dispatched_offset if log_end is None else log_end
            self._deleting[topic] = Deleted(self._find_next_offsets(topic), end)
            try:
                await self._flush(marks=True)
                self._drop_topic(topic, end)
            finally:
                del self._deleting[topic]

    def _find_next_offsets(self, topic: str) -> dict[int, int]:
        """The next offset of each queue of a topic, including messages not dispatched yet."""
        offsets = {queue.queue_id: queue.max_offset for queue in self.queues_of(topic)}
        for queue_id, offset in self._next.get(topic, {}).items():
            offsets[queue_id] = max(offset, offsets.get(queue_id, 0))
        return offsets

    def _drop_topic(self, topic: str, log_end: int) -> None:
        offsets = self._find_next_offsets(topic)
        for queue in self.queues_of(topic):
            self._dirty.pop(queue, None)
            self._buffered_units -= len(queue.buffer) // UNIT_BYTES
        self._table.remove(topic)
        self._table.keep_deleted(topic, Deleted(offsets, log_end))
        self._next.pop(topic, None)

    def close(self) -> None:
        """Close the files. Call `flush` before, else buffered units are lost."""
        self._files.close()

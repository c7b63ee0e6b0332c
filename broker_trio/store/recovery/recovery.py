"""Recovers a store at a start: carries out the plan of `plan.py`, safely if interrupted anywhere.

    load names ─▶ facts ─▶ ends of queues and index ─▶ scan and dispatch the log ─▶ plan
       ─▶ lower the watermarks ─▶ drop segments ─▶ cut ─▶ write the tail again ─▶ fsync
       ─▶ queues and index to the same end ─▶ fsync ─▶ watermarks, checkpoint ─▶ open

* Unless the watermarks vouch for the log, a first scan only reads it, so that a refused start
  changes no file. What Apache's broker left in its queues is saved next (`adoption.py`).
* A store restored from a backup has only its log, so it needs no such first scan. The log is read
  once, for queues and checksums together, and the key index is built later (`IndexRepair`).
* The scan dispatches records before the plan is known. That is safe: only valid records are
  dispatched, and units and keys beyond the plan's end are removed with the log's tail.
* Before the plan is known the log changes only by repairs (`damage.py`). It is not cut if the plan
  says that messages are `lost`.
* The tail is written again because a page that can be read need not be on disk: after a failed or
  missing fsync Linux may keep it in the page cache as clean. For the same reason the directory is
  synced, also after a clean stop: a file that is listed need not be on disk, and an expired segment
  could come back although the queues begin after it.
* A cut shortens the file and extends it again, so that everything beyond the end is zero and no old
  record can follow a new one. The cut, and the removal of later segments, is durable before the
  store opens.
* A full disk prevents only the last line of the drawing: the store opens for reading, missing units
  and keys wait in memory, and `finish` is tried until there is space. Until then appends are
  refused.
* After a crash in the middle the next start comes to the same end: only bytes beyond the plan's end
  are removed, and if they had been durable, the watermarks are lowered first.
"""

from typing import Final, NamedTuple, final

import msgspec
import structlog
import trio

from broker_trio.model.errors import NO_SPACE, StoreCorrupt, StoreFailed
from broker_trio.runtime.seams import Clock, Disk
from broker_trio.store.entry import Entry
from broker_trio.store.index.index import Index
from broker_trio.store.integrity.service import StoreIntegrity
from broker_trio.store.log import scan as scans
from broker_trio.store.log.commit_log import COMMIT_LOG_DIRECTORY, CommitLog
from broker_trio.store.log.segments import Segment
from broker_trio.store.queues.consume_queue import UnitGuard
from broker_trio.store.queues.files import CONSUME_QUEUE_DIRECTORY
from broker_trio.store.queues.marks import QUEUE_MARKS_PATH
from broker_trio.store.queues.queues import ConsumeQueues
from broker_trio.store.queues.units import UNIT, Unit
from broker_trio.store.recovery import checkpoint as checkpoints
from broker_trio.store.recovery import watermarks as watermarks_file
from broker_trio.store.recovery.adoption import adopt_queues
from broker_trio.store.recovery.damage import StartRepair
from broker_trio.store.recovery.plan import (
    Begin,
    FirstRecord,
    RecoveryPlan,
    StoreFacts,
    begin_at,
    doubt_end,
    make_plan,
    may_lack_tail,
)
from broker_trio.store.recovery.watermarks import Anchor, EndDoubt, Watermarks
from broker_trio.wire.records.record import RecordInfo

RESTORED_PATH: Final = "restored.json"
COPY_BYTES: Final = 1 << 20  # bytes of the log that are handled before other tasks get to run
UNITS_MAX: Final = 2_000_000
"""Units that may wait in memory for space on a full disk: 40 MB."""
KEYS_MAX: Final = 2_000_000
"""Keys that may wait for the index: 40 MB."""

log = structlog.get_logger()


class Recovered(NamedTuple):
    """The result of a recovery."""

    clean: bool  # whether the last stop was clean
    truncated_to: int  # the log's end: offsets stored elsewhere must not be larger
    scanned_from: int
    records: int  # scanned and dispatched again
    was_cut: bool
    plan: str
    seconds: float
    newest: Entry | None
    marks: Watermarks  # on disk when the store opens
    full: OSError | None  # the disk has no space: `finish` has to succeed before any append
    end_doubt: EndDoubt
    was_other_release: bool  # Apache's broker ran last, or one of ours before 0.10.0


def _had_index(facts: StoreFacts, begin: Begin) -> bool:
    """Whether the store should have an index: a crash alone would not explain a missing one."""
    if facts.marks is not None:
        return begin.index_from > facts.min_offset
    return any(first.store_timestamp_ms is not None for first in facts.segments)


@final
class Recovery:
    """Recovers one store; used once."""

    def __init__(
        self,
        disk: Disk,
        clock: Clock,
        commit_log: CommitLog,
        queues: ConsumeQueues,
        index: Index,
        process_id: int,
        integrity: StoreIntegrity,
        guard: UnitGuard,
    ) -> None:
        self._disk = disk
        self._clock = clock
        self._log = commit_log
        self._queues = queues
        self._guard = guard
        self._index = index
        self._process_id = process_id
        self._accept_damage = integrity.repair.accept_damage
        self._segments = commit_log.segments
        self.progress = scans.RecoveryProgress()
        self._damage = StartRepair(disk, commit_log, integrity, self.progress)
        self._has_asked_for_tail = False
        self._has_given_up_end = False
        self._full: OSError | None = None
        self._end = 0
        self._end_doubt: EndDoubt = ""
        self._was_cut = False
        self._was_marked_cut = False  # a replica or the recovery before cut the log
        self._newest: Entry | None = None

    async def run(self) -> Recovered:
        """Bring log, queues and index to the same end.

        Raises `StoreCorrupt`, `StoreFailed` if the disk fails, and `OSError` if it is full and the
        missing units and keys do not fit the memory limits.
        """
        try:
            return await self._run()
        except OSError as error:
            if error.errno in NO_SPACE:
                raise
            raise StoreFailed(f"{self._disk.root}: while recovering: {error}") from error

    async def _run(self) -> Recovered:
        begun = self._clock.monotonic()
        self.progress.begin("loading", 0)
        self._segments.load()
        facts = await self._facts()
        begin = begin_at(facts)
        await self._load_derived(facts, begin)
        scan_from = await self._open_derived(facts, begin)
        if not facts.clean:  # the scan may take minutes
            log.info("recovery.begun", scan_from=scan_from, trusted=begin.reason)
        self.progress.begin("scanning", self._segments.capacity_end - scan_from)
        scan, plan = await self._scan(facts, begin, scan_from, self._dispatch)
        await self._judge(plan)
        self._end_doubt = doubt_end(facts, has_given_up_end=self._has_given_up_end)
        newest = scan.newest or await self._read_anchor_record(facts.marks, plan.end)
        marks = await self._carry_out(plan, facts, newest, scan_from)
        self._log.open_at(plan.end, newest)
        self.progress.begin("done", 0)
        seconds = self._clock.monotonic() - begun
        is_older = facts.marks is not None and not facts.marks.has_checksums
        report = Recovered(
            facts.clean,
            plan.end,
            scan_from,
            scan.records,
            plan.cut,
            str(plan),
            seconds,
            newest,
            marks,
            self._full,
            end_doubt=self._end_doubt,
            was_other_release=facts.is_foreign or is_older,
        )
        log.info("recovery.done", clean=facts.clean, records=scan.records, plan=str(plan),
                 seconds=round(seconds, 3))  # fmt: skip
        return report

    # -- reading ----------------------------------------------------------------------------------

    async def _facts(self) -> StoreFacts:
        """Gather what the files say before the log is scanned. Stale watermarks count as none.

        A *foreign store* is one on which another broker, such as Apache's, ran last. That shows in
        a checkpoint that is newer than our watermarks or, without them, in a checkpoint without our
        file of queue ends.
        """
        marks = watermarks_file.load_watermarks(self._disk)
        checkpoint = checkpoints.load_checkpoint(self._disk)
        if marks is None:
            is_foreign = checkpoint is not None and not self._disk.exists(QUEUE_MARKS_PATH)
        else:
            is_foreign = checkpoint is not None and checkpoint.log_ms > marks.checkpoint_ms
        if marks is not None and not await self._marks_hold(marks, is_foreign=is_foreign):
            log.warning("recovery.watermarks_stale", log_flushed=marks.log_flushed)
            marks = None
        await self._damage.open_checksums(marks, is_foreign=is_foreign)
        lowest = 0
        if marks is not None:
            lowest = marks.lowest
            self._segments.expect(marks.log_flushed)
        firsts = []
        for segment in self._segments.all:
            first = await scans.first_record(segment) if segment.end > lowest else None
            firsts.append(FirstRecord(segment.base, first and first.store_timestamp_ms))
        # The file `abort` shows an unclean stop, but somebody may have deleted it. So the stop is
        # also unclean if we ran last and no clean stop wrote the watermarks. Those without
        # `has_checksums` are from an older release, and are not used for this.
        was_open = marks is not None and marks.has_checksums and not marks.is_closed
        return StoreFacts(
            clean=checkpoints.stopped_cleanly(self._disk) and (is_foreign or not was_open),
            marks=marks,
            checkpoint=checkpoint,
            segments=tuple(firsts),
            missing_from=self._segments.missing_from,
            has_queues=bool(self._disk.list(CONSUME_QUEUE_DIRECTORY)),
            is_foreign=is_foreign,
            has_same_cache=marks is not None and "" != marks.cache_life == self._disk.cache_life,
            is_restored=self._disk.exists(RESTORED_PATH),
        )

    async def _marks_hold(self, marks: Watermarks, *, is_foreign: bool) -> bool:
        """Return whether the watermarks are those of this log, whose anchor may be damaged."""
        if await self._anchor_holds(marks):
            return True
        return marks.has_checksums and not is_foreign and not await self._damage.is_other_log(marks)

    async def _anchor_holds(self, marks: Watermarks) -> bool:
        anchor = marks.anchor
        if anchor is None:
            begin = self._segments.all[0].base if self._segments.all else marks.log_flushed
            return marks.log_flushed in {0, begin}  # the log has no record before it
        segment = self._segments.find(anchor.physical_offset)
        if segment is None:  # lost, or deleted by another broker that wrote to this store
            checkpoint = checkpoints.load_checkpoint(self._disk)
            return checkpoint is None or checkpoint.log_ms <= marks.checkpoint_ms
        data, _ = await segment.read(anchor.physical_offset, anchor.size)
        return watermarks_file.checksum(data) == anchor.crc

    async def _read_anchor_record(self, marks: Watermarks | None, end: int) -> Entry | None:
        """The anchor's record, the log's newest one if the scan found none."""
        anchor = None if marks is None else marks.anchor
        if anchor is None or anchor.physical_offset + anchor.size > end:
            return None
        segment = self._segments.find(anchor.physical_offset)
        if segment is None:
            return None
        found = await scans.record_at(segment, anchor.physical_offset, self._damage.read)
        return None if found is None else Entry(*found)

    async def _load_derived(self, facts: StoreFacts, begin: Begin) -> None:
        """Find the files of queues and index, once it is known that the start is not refused.

        They are loaded at once if the watermarks vouch for the log (we ran last, and no file is
        missing), or if the store has nothing but a log. Otherwise a first scan checks the log, and
        raises `StoreCorrupt` if messages are lost. If Apache's broker ran last, that scan also
        finds `durable_end`, up to which its units were surely on disk, for `adopt_queues`.
        """
        marks = facts.marks
        checkpoint = facts.checkpoint
        has_all = marks is not None and marks.log_flushed <= self._segments.capacity_end
        is_vouched_for = has_all and facts.missing_from is None and not facts.is_foreign
        if is_vouched_for or facts.has_only_log:
            self._queues.load()
            self._index.load()
            return
        durable_end = begin.queues_from
        durable_ms = 0 if checkpoint is None else checkpoint.scan_from_ms

        def note_durable(entries: list[Entry]) -> None:
            nonlocal durable_end
            for entry in entries:
                if facts.clean or entry.store_timestamp_ms <= durable_ms:
                    durable_end = max(durable_end, entry.physical_offset + entry.size)

        self.progress.begin("checking", self._segments.capacity_end - begin.scan_from)
        _, plan = await self._scan(facts, begin, begin.scan_from, note_durable)
        await self._judge(plan)
        found = self._queues.find_files()
        self._index.check_files()
        self._queues.load()
        self._index.load()
        if (
            checkpoint is not None
            and facts.is_foreign
            and self._disk.exists(CONSUME_QUEUE_DIRECTORY)
        ):
            await adopt_queues(
                self._queues, self._segments, found, checkpoint_ms=checkpoint.log_ms,
                durable_end=durable_end, log_end=plan.end,
            )  # fmt: skip

    async def _open_derived(self, facts: StoreFacts, begin: Begin) -> int:
        """Find the ends of queues and index; returns the offset at which the scan has to begin.

        That is normally `begin.scan_from`. It is earlier if the queues or the index lack entries
        of older records, so that the scan dispatches those again.
        """
        self.progress.begin("opening queues and index", 0)
        ours = await self._is_ours(facts)
        at_end = facts.marks is not None and begin.queues_from == facts.marks.log_flushed
        unmarked = await self._repair_unmarked(facts, begin, is_ours=ours)
        queues_from = self._queues.recover(
            begin.queues_from,
            self._is_unit_of_log,
            clean=facts.clean and ours and at_end,
            marks_hold=ours,
            log_min=facts.min_offset,
            cut_at=-1 if facts.marks is None else facts.marks.truncated_at,
            is_foreign=facts.is_foreign,
        )
        index_from = await self._index.recover(
            begin.index_from, clean=facts.clean, marks_hold=ours, log_begin=facts.min_offset
        )
        is_index_missing = index_from <= facts.min_offset
        if facts.is_foreign and (is_index_missing or not facts.has_queues):
            # Somebody has deleted the index or the queues of a store that Apache's broker used
            # last. No file says which queues it had, so all are rebuilt from the log's begin.
            queues_from = facts.min_offset
        if is_index_missing and _had_index(facts, begin):
            # An index that has lost all its files is rebuilt after the start, not by this scan.
            index_from = self._index.postpone_if_missing(begin.index_from)
        self._was_marked_cut = facts.marks is not None and facts.marks.truncated_at >= 0
        if self._was_marked_cut and index_from > begin.index_from:
            # The log was cut earlier, and the index reaches beyond its watermark. The keys there
            # may be of records that were cut, so they are dropped and dispatched again.
            self._index.truncate(begin.index_from)
            index_from = begin.index_from
        await trio.lowlevel.checkpoint()
        scan_from = min(begin.scan_from, queues_from, unmarked)
        if index_from < scan_from:
            scan_from = await self._record_start(index_from)
        return max(facts.min_offset, scan_from)

    async def _record_start(self, physical_offset: int) -> int:
        """The begin of a record from which to scan: at `physical_offset`, or before it.

        Index files of Apache's broker have the begin of their last record, not its end, so the
        index asks for the byte after that begin.
        """
        segment = self._segments.find(physical_offset)
        if segment is None:
            return physical_offset
        for begin in (physical_offset, physical_offset - 1):
            if begin >= segment.base and await scans.record_at(segment, begin) is not None:
                return begin
        return segment.base

    async def _is_ours(self, facts: StoreFacts) -> bool:
        """Whether no other broker wrote to this store after its watermarks."""
        marks = facts.marks
        if marks is None:
            return False
        if facts.checkpoint is not None and facts.checkpoint.log_ms > marks.checkpoint_ms:
            return False
        if not facts.clean:
            return True
        # Our clean stop leaves no record after `log_flushed`, so one there is another broker's.
        segment = self._segments.find(marks.log_flushed)
        return segment is None or await scans.record_at(segment, marks.log_flushed) is None

    def _is_unit_of_log(self, topic: str, queue_id: int, queue_offset: int, unit: Unit) -> bool:
        """Whether the log has the record to which a queue's unit refers."""
        queue = self._queues.get(topic, queue_id)
        assert queue is not None
        return self._guard.check_blocking(queue, queue_offset, UNIT.pack(*unit))

    async def _repair_unmarked(self, facts: StoreFacts, begin: Begin, *, is_ours: bool) -> int:
        """Return the offset from which only the log tells where the queues end.

        The file `queues.cbor` has the ends that the queues had when the log ended at `marked_to`.
        That is 0 if the file is missing or may be outdated (not `is_ours`), and the whole log is
        then dispatched again. It is -1 if an older release wrote the file. In that case, and after
        Apache's broker, the queues are trusted up to `begin.queues_from`.

        In the other cases, the log is read from the result up to `log_flushed`. That repairs its
        damage while the queues can still name the affected messages.
        """
        marked_to = self._queues.marked_to if is_ours else 0
        if facts.is_foreign or marked_to < 0:
            return begin.queues_from
        unmarked = max(facts.min_offset, min(marked_to, begin.queues_from))
        position = unmarked
        end = 0 if facts.marks is None else facts.marks.log_flushed
        while position < end and (segment := self._segments.find(position)) is not None:
            size = min(COPY_BYTES, end - position, segment.end - position)
            await self._damage.read(position, size)
            position += size
        return unmarked

    async def _scan(
        self, facts: StoreFacts, begin: Begin, scan_from: int, on_entries: scans.OnEntries
    ) -> tuple[scans.Scan, RecoveryPlan]:
        """Scan the log, repair it wherever the scan stops too early, and return the last plan."""
        plans: list[RecoveryPlan] = []

        async def plan_and_repair(scan: scans.Scan) -> bool:
            """Plan for the offset at which the scan has stopped; return True to scan on."""
            durable = None if facts.marks is None else facts.marks.log_flushed
            later = None
            may_go_on = not scan.ends_in_zeros or not facts.clean
            # Search for a valid record beyond the stop, unless the log ends as a clean stop leaves
            # it: with all that the watermarks count, and then zeros.
            if durable is None or scan.end < durable or may_go_on:
                later = await scans.find_later(self._segments, scan.end)
            now = facts._replace(missing_from=self._segments.missing_from)
            plan = make_plan(now, begin, scan, later)
            # If the last repair has not moved the end, this plan is final.
            is_stuck = bool(plans) and plans[-1].end == plan.end
            plans.append(plan)
            return not is_stuck and await self._repair_end(now, scan, plan, later)

        scan = await scans.scan(
            self._segments,
            scan_from,
            doubt_from=begin.doubt_from,
            on_entries=on_entries,
            progress=self.progress,
            read=self._damage.read_and_adopt if facts.has_only_log else self._damage.read,
            repair=plan_and_repair,
        )
        return scan, plans[-1]

    async def _repair_end(
        self, facts: StoreFacts, scan: scans.Scan, plan: RecoveryPlan, later: RecordInfo | None
    ) -> bool:
        """Repair the log where a scan has ended too early; returns whether the scan may go on.

        The first case that applies decides:

        * A file before the scanned part is missing or too short: zeros stand in for its bytes,
          which are repaired later.
        * The scan has stopped before `log_flushed`, or the plan reports a loss and a valid record
          (`later`) follows: the bad record is fetched from the other replica, or given up.
        * The plan reports another loss: the other replica is asked for the records that follow,
          unless the operator has accepted the loss already.
        * No loss is proven, but one is possible: the other replica is asked, at most once a start.
        * Otherwise the scan has found the log's true end.

        A repair raises `StoreCorrupt` if it needs `accept_damage` and that is not set.
        """
        problem = f"a bad record ({plan.reason})"
        if plan.end < scan.begin:
            await self._damage.restore_files(plan.end, scan.begin)
        elif facts.marks is not None and plan.end < facts.marks.log_flushed and self._segments.all:
            await self._damage.repair_record(plan.end, facts.marks.log_flushed, problem)
        elif plan.lost and later is not None and self._segments.all:
            await self._damage.repair_record(plan.end, later.physical_offset + later.size, problem)
        else:
            may_lack = may_lack_tail(facts, scan, later) or self._damage.has_repaired
            is_needless = not plan.lost and (self._has_asked_for_tail or not may_lack)
            if is_needless or self._has_given_up_end:
                return False
            self._has_asked_for_tail = True
            return await self._damage.fetch_tail(plan.end, plan.lost)
        return True

    def _dispatch(self, entries: list[Entry]) -> None:
        for derived in (self._queues, self._index):
            try:
                derived.put_all(entries)
            except OSError as error:  # the entries stay in memory
                self._tolerate_full(error)
        waiting = self._queues.buffered_count, self._index.behind_count
        if self._full is not None and (waiting[0] > UNITS_MAX or waiting[1] > KEYS_MAX):
            raise self._full

    def _tolerate_full(self, error: OSError) -> None:
        """Note a full disk, so that the store opens read-only. Raise any other error."""
        if error.errno not in NO_SPACE:
            raise error
        if self._full is None:
            log.error("recovery.no_space", path=error.filename)
        self._full = error

    async def _judge(self, plan: RecoveryPlan) -> None:
        """Raise `StoreCorrupt` if durable messages are missing, unless the operator accepted it.

        With `accept_damage` the loss is recorded instead, and only once if the start scans twice.
        """
        if not plan.lost or self._has_given_up_end:
            return
        segment = self._segments.find(plan.end)
        path = COMMIT_LOG_DIRECTORY if segment is None else segment.path
        position = plan.end - (0 if segment is None else segment.base)
        log.error("recovery.damage", path=path, position=position, problem=plan.lost,
                  accepted=self._accept_damage)  # fmt: skip
        finding = await self._damage.describe_lost_end(plan.end, plan.lost)
        if self._accept_damage:
            await self._damage.give_up_end(finding)
            self._has_given_up_end = True
            return
        problem = (
            f"{plan.reason}; {plan.lost}; at least {finding.message_count} messages are missing, "
            f"and {finding.obstacle}; accept_damage opens the store without them"
        )
        # The log has no file at all, not even one after a missing file (`behind_gap`).
        if not self._segments.all and not self._segments.behind_gap:
            problem = (
                f"the commit log is missing, but {plan.lost}; mount its disk here, or move it here "
                "if Apache's storePathCommitLog put it elsewhere"
            )
        raise StoreCorrupt(f"{self._disk.root}/{path}", position, problem)

    # -- doing ------------------------------------------------------------------------------------

    async def _carry_out(
        self, plan: RecoveryPlan, facts: StoreFacts, newest: Entry | None, scan_from: int
    ) -> Watermarks:
        """Make log, queues and index end at `plan.end`, and return the watermarks on disk.

        `plan.lost` is set here only if the operator has accepted the loss.
        """
        await checkpoints.mark_open(self._disk, self._process_id)
        if plan.lost:
            await self._forget_what_is_lost(plan, facts, newest)
        had_any = bool(self._segments.all or self._segments.behind_gap)
        if plan.cut:
            self._drop_behind(plan.end)
        if had_any:  # created and removed names may not be durable
            await self._disk.sync_directory(COMMIT_LOG_DIRECTORY)
        touched = self._cut(plan.end) if plan.cut else []
        touched += await self._write_again(plan)
        self.progress.begin("syncing", 0)
        for segment in {segment.base: segment for segment in touched}.values():
            await segment.file.flush()
        await self._damage.complete_checksums(min(scan_from, plan.end), plan.end)
        self._queues.truncate(plan.end)
        self._queues.correct_min(self._segments.min_offset)
        self._end = plan.end
        self._was_cut = plan.cut
        self._newest = newest
        try:
            return await self.finish(plan.end)
        except OSError as error:
            self._tolerate_full(error)
            # The disk is full, so it keeps the old watermarks, lowered if a loss was accepted.
            kept = facts.marks or Watermarks()
            return kept.cut(plan.end) if plan.lost else kept

    async def finish(self, queues_to: int) -> Watermarks:
        """Flush queues and index, and write the watermarks: the steps that need disk space.

        `queues_to`: the queues have units up to this offset; a pair may have hidden later ones. May
        be called again after an `OSError`, as long as nothing was appended.
        """
        self._index.truncate(self._end)
        await self._queues.flush(marks=self._was_marked_cut)
        await self._index.flush()
        return await self._record(queues_to)

    async def _forget_what_is_lost(
        self, plan: RecoveryPlan, facts: StoreFacts, newest: Entry | None
    ) -> None:
        """Lower watermarks and checkpoint to the end of the log before the accepted damage."""
        self._log.checksums.cut(plan.end)
        known = facts.marks or Watermarks()
        lowered = msgspec.structs.replace(known.cut(plan.end), end_doubt=self._end_doubt)
        await watermarks_file.save_watermarks(self._disk, lowered)
        newest_ms = 0 if newest is None else newest.store_timestamp_ms
        kept = checkpoints.Checkpoint(newest_ms, newest_ms)
        await checkpoints.save_checkpoint(self._disk, kept)

    def _drop_behind(self, end: int) -> None:
        """Remove the segments behind the end, the newest first."""
        while self._segments.behind_gap or self._is_last_behind(end):
            path = self._segments.drop_last().path
            log.info("recovery.dropped", path=path, end=end)

    def _cut(self, end: int) -> list[Segment]:
        """Zero everything behind the end in its segment; returns the changed segments."""
        touched = self._segments.repair()
        segment = self._segments.find(end)
        if segment is not None:
            segment.file.truncate(end - segment.base)
            segment.file.truncate(segment.end - segment.base)
            touched.append(segment)
        return touched

    def _is_last_behind(self, end: int) -> bool:
        """Whether the newest segment is behind the end, and not the only one."""
        segments = self._segments.all
        return len(segments) > 1 and segments[-1].base >= end

    async def _write_again(self, plan: RecoveryPlan) -> list[Segment]:
        """Write the log's tail again, unchanged; returns the changed segments."""
        self.progress.begin("writing the tail again", plan.end - plan.rewrite_from)
        position = plan.rewrite_from
        touched = []
        while position < plan.end:
            segment = self._segments.find(position)
            assert segment is not None, f"the scan went over {position}"
            size = min(COPY_BYTES, plan.end - position, segment.end - position)
            data = await segment.file.read_at(position - segment.base, size)
            if position + size == segment.end:
                data = data.rstrip(b"\0")  # the hole behind the filler stays one
            segment.file.write_at(position - segment.base, data)
            touched.append(segment)
            position += size
            self.progress.bytes_done = position - plan.rewrite_from
        return touched

    async def _record(self, queues_to: int) -> Watermarks:
        """Write the watermarks of the recovered store."""
        anchor = None
        newest = self._newest
        end = self._end
        if newest is not None:
            segment = self._segments.find(newest.physical_offset)
            assert segment is not None
            data, _ = await segment.read(newest.physical_offset, newest.size)
            anchor = Anchor(
                newest.physical_offset, newest.size, watermarks_file.checksum(data),
                newest.store_timestamp_ms,
            )  # fmt: skip
        marks = Watermarks(
            log_flushed=end,
            queues_durable=min(end, queues_to),
            indexed_durable=end,
            truncated_at=end if self._was_cut else -1,
            anchor=anchor,
            checkpoint_ms=0 if newest is None else newest.store_timestamp_ms,
            has_checksums=True,
            cache_life=self._disk.cache_life,
            end_doubt=self._end_doubt,
        )
        await watermarks_file.save_watermarks(self._disk, marks)
        return marks

"""Repairs the damage that a start meets, so that it never cuts away what was on disk.

                            a pair                               a single broker
    bad bytes in the scan   waits for the other replica's copy   gives up those records
    a missing or short file becomes a hole, which is repaired    the same, but only with
                            now if it is scanned, else later     `accept_damage`
    no oldest files         the same, unless both lack them      goes on without them
    a torn end              asks the other replica once          is cut

store/integrity/ defines holes. A torn end is a last write that a power loss interrupted.
`accept_damage` is an operator's consent to start without messages that had been on disk.

The watermarks are up to a second old, and damage after them may look like a torn end, which is why
the other replica is asked about a torn end too.
"""

from typing import Final, final

import structlog
import trio

from broker_trio.model.errors import StoreCorrupt
from broker_trio.runtime.seams import Disk
from broker_trio.store.checksums.chunks import LogChunk, read_chunk
from broker_trio.store.checksums.pages import PAGE_SPAN
from broker_trio.store.integrity.copies import Grade, has_foreign_sums
from broker_trio.store.integrity.lost_messages import list_messages
from broker_trio.store.integrity.peer import PeerStore, PeerUnavailableError
from broker_trio.store.integrity.repair import NO_PEER, RETRY_S, open_peer_copy
from broker_trio.store.integrity.segment_files import make_hole
from broker_trio.store.integrity.service import StoreIntegrity
from broker_trio.store.log.commit_log import CommitLog
from broker_trio.store.log.scan import CHUNK_BYTES, RecoveryProgress
from broker_trio.store.log.suspects import SuspectRange
from broker_trio.store.recovery.watermarks import Watermarks
from broker_trio.wire.integrity import DamageFinding

TAIL_BYTES_MAX: Final = 64 << 20

log = structlog.get_logger()


async def wait_for_peer(progress: RecoveryProgress, path: str, problem: str) -> None:
    """Show why the start waits, and pause before the other replica is asked again."""
    if not progress.obstacle:
        hint = "start the other replica; only if it is lost for good, set accept_damage"
        log.error("recovery.waits_for_replica", path=path, problem=problem, hint=hint)
    progress.obstacle = f"{path}: {problem}"
    await trio.sleep(RETRY_S)


@final
class StartRepair:
    """Repairs for one recovery. Its calls raise `StoreCorrupt` and `OSError`."""

    def __init__(
        self,
        disk: Disk,
        commit_log: CommitLog,
        integrity: StoreIntegrity,
        progress: RecoveryProgress,
    ) -> None:
        self._disk = disk
        self._log = commit_log
        self._segments = commit_log.segments
        self._checksums = commit_log.checksums
        self._integrity = integrity
        self._repair = integrity.repair
        self._progress = progress
        self.has_repaired = False
        self._why_no_tail = NO_PEER
        self._scanned: LogChunk | None = None

    # -- checksums and files ----------------------------------------------------------------------

    async def is_other_log(self, marks: Watermarks) -> bool:
        """Return whether somebody has replaced the log, and left its checksums and watermarks."""
        for position in (self._segments.min_offset, max(0, marks.log_flushed - 1)):
            segment = self._segments.find(position)
            begin = self._checksums.page_of(position)
            if segment is not None:
                end = min(begin + PAGE_SPAN, segment.end)
                if has_foreign_sums(await read_chunk(segment, self._checksums, begin, end)):
                    return True
        return False

    async def open_checksums(self, marks: Watermarks | None, *, is_foreign: bool) -> None:
        """Remove the checksums that the watermarks do not vouch for, and find missing files.

        If the watermarks were written with checksums, those up to the flushed end stay. If there
        are no valid watermarks (`marks` is None), or a release without checksums wrote them, all
        checksums go, and a scrub of the whole log becomes due. `is_foreign` says that Apache's
        broker ran last.
        """
        durable_end = 0 if marks is None else marks.log_flushed
        has_checksums = marks is not None and marks.has_checksums
        expected = self._checksums.list_segments()
        if expected:
            self._checksums.cut(durable_end if has_checksums else 0)
        self._checksums.open_at(durable_end)
        self._integrity.findings.state.is_pass_due |= not has_checksums and bool(self._segments.all)
        # Each file of checksums names a segment that should exist. That list is void if Apache's
        # broker or a release without checksums ran last: they delete segments without updating it.
        if is_foreign or not (has_checksums or marks is None):
            expected = []
        await self._find_missing_files(marks, expected)
        if marks is not None and has_checksums:
            await self._verify_end(marks)

    async def _verify_end(self, marks: Watermarks) -> None:
        """Verify and repair the log's last part before the queues are opened.

        Opening them would drop the units that point at damaged records.
        """
        position = marks.lowest
        if marks.anchor is not None:
            position = min(position, marks.anchor.physical_offset)
        position = max(position, self._segments.min_offset)
        while position < marks.log_flushed and (segment := self._segments.find(position)):
            end = min(position + CHUNK_BYTES, segment.end, marks.log_flushed)
            await self.read(position, end - position)
            position = end

    async def _find_missing_files(self, marks: Watermarks | None, expected: list[int]) -> None:
        """Handle the files that are missing from the part of the log that was flushed.

        `expected` has the first offsets of the segments that should exist, and may be empty. If the
        oldest of them are gone, a pair makes holes for them, since the other replica may have them.
        A single broker reports them, and goes on without them.
        """
        segments = self._segments
        end = segments.min_offset if marks is None else marks.log_flushed
        begin = min(segments.min_offset, end) if segments.all else end
        if marks is not None and marks.anchor is not None and segments.all:
            # The newest flushed record (the anchor) must exist too: retention never deletes it.
            begin = min(begin, marks.anchor.physical_offset)
        if expected and self._repair.peer is not None:
            begin = min(begin, expected[0])
        if begin < end:
            await self.restore_files(begin, end)
        if expected and segments.all and expected[0] < min(segments.min_offset, end):
            await self._integrity.deleted.report(expected[0], segments.min_offset)

    async def restore_files(self, begin: int, end: int) -> None:
        """Make holes of the bytes in [begin, end) that no file has."""
        missing = self._segments.list_missing(begin, end)
        if not missing:
            return
        if self._repair.peer is None and not self._repair.accept_damage:
            raise await self._refuse_missing(missing)
        findings = self._integrity.findings
        findings.state.is_pass_due = True  # A scrub finds the holes again after a restart.
        for span in missing:
            if not self._disk.exists(self._segments.path_of(span.start)):
                findings.state.deleted_bases.append(span.start)
        await findings.save()
        for span in reversed(missing):
            log.error(
                "recovery.file_missing", path=self._segments.path_of(span.start), bytes=len(span)
            )
            await make_hole(self._disk, self._log, span)
        self._segments.reload()

    async def _refuse_missing(self, missing: list[range]) -> StoreCorrupt:
        count = 0
        for span in missing:
            runs = await list_messages(self._integrity.find_messages, span.start, span.stop)
            count += sum(run.count for run in runs)
        first = missing[0].start
        return StoreCorrupt(
            f"{self._disk.root}/{self._segments.path_of(first)}",
            first % self._segments.segment_bytes,
            f"{len(missing)} of the commit log's files are missing or too short, and lack "
            f"{sum(map(len, missing))} bytes that were on disk, in which {count} known messages "
            "begin; there is no other replica. Put the files back, or set accept_damage to give "
            "up only those bytes",
        )

    async def complete_checksums(self, begin: int, end: int) -> None:
        """Compute the checksums that the scanned range lacks, before the watermarks are saved."""
        self._scanned = None
        self._checksums.open_at(end)
        self._checksums.release(self._segments.min_offset)
        for segment in self._segments.all:
            if segment.base < end:
                self._checksums.expect_segment(segment.base)

        def note_position(position: int) -> None:
            self._progress.bytes_done = max(0, position - begin)

        self._progress.begin("syncing", end - begin)
        await self._log.complete_checksums(begin, end, note_position)

    # -- scanning ---------------------------------------------------------------------------------

    async def read(self, position: int, size: int) -> bytes:
        """Read for the scan. What is known to have been on disk is verified, and repaired first."""
        chunk = await self._read_repaired(position, size)
        return chunk.slice(position, position + size)

    async def read_and_adopt(self, position: int, size: int) -> bytes:
        """Read for the scan of a log without checksums, and compute those of the chunk before.

        The scan has found all records before `position` valid. This saves `complete_checksums`
        a second read of the log, up to the first repair.
        """
        if self._scanned is not None and not self.has_repaired:
            await self._log.adopt_chunk(self._scanned, before=position)
        self._scanned = await self._read_repaired(position, size)
        return self._scanned.slice(position, position + size)

    async def _read_repaired(self, position: int, size: int) -> LogChunk:
        segment = self._segments.find(position)
        assert segment is not None
        chunk = await read_chunk(segment, self._checksums, position, position + size)
        if chunk.unreadable_bytes:
            log.error("recovery.read_error", path=segment.path, bytes=chunk.unreadable_bytes)
        damage = chunk.find_damage()
        if damage and damage.start < self._checksums.summed_end:
            await self._insist(SuspectRange(damage.start, damage.stop, chunk.problem))
            chunk = await read_chunk(segment, self._checksums, position, position + size)
        return chunk

    async def repair_record(self, position: int, durable_end: int, problem: str) -> None:
        """Repair the record at which the scan has stopped, although the log goes on."""
        self._checksums.open_at(max(durable_end, self._checksums.summed_end))
        await self.restore_files(position, durable_end)
        await self._insist(SuspectRange(position, position + 1, problem))

    async def _insist(self, suspect: SuspectRange) -> None:
        """Repeat the repair of a damaged range until it succeeds; the start waits meanwhile.

        Without `accept_damage`, a failure raises `StoreCorrupt` if there is no other replica,
        because waiting cannot help then.
        """
        self.has_repaired = True
        suspect.is_awaited = True
        # If these bytes are listed already, as those of a deleted file are, report that cause.
        for listed in self._log.suspects.table.values():
            if listed.begin < suspect.end and suspect.begin < listed.end:
                suspect.problem = listed.problem
        while not await self._repair.repair_now(suspect):
            finding = suspect.finding
            assert finding is not None
            problem = (
                f"{finding.problem}, which affects {finding.message_count} known messages or more, "
                f"and {finding.obstacle}"
            )
            if not self._repair.accept_damage and self._repair.peer is None:
                position = finding.position % self._segments.segment_bytes
                problem += "; accept_damage gives up the damaged records"
                raise StoreCorrupt(f"{self._disk.root}/{finding.path}", position, problem)
            await wait_for_peer(self._progress, finding.path, problem)
        self._progress.obstacle = ""

    # -- the log's end ----------------------------------------------------------------------------

    async def fetch_tail(self, end: int, lost: str) -> bool:
        """Continue the log with the other replica's records of the same epochs, if it has any.

        `lost` describes the messages that are known to be missing. If it is not empty, the start
        waits until the other replica responds, unless `accept_damage` has ended the wait. Returns
        whether the log has grown.
        """
        peer = self._repair.peer
        if peer is None:
            return False
        path = self._segments.path_of(end)
        # This range is never repaired. It only lets `is_accepted` time the wait.
        waiting = SuspectRange(end, end, lost, is_awaited=True, failing_since=trio.current_time())
        position = end
        while position < end + TAIL_BYTES_MAX:
            try:
                reached = await self._fetch_records(peer, position)
                self._why_no_tail = "the other replica does not have them"
            except PeerUnavailableError as error:
                self._why_no_tail = str(error)
                # Records that have come may be all that was lost, which the caller checks anew.
                if not lost or self._repair.is_accepted(waiting) or position > end:
                    break
                await wait_for_peer(self._progress, path, f"{lost}, and {error}")
                continue
            if reached == position:
                break
            position = reached
        self._progress.obstacle = ""
        if position > end:
            log.warning("recovery.tail_fetched", path=path, begin=end, bytes=position - end)
        return position > end

    async def _fetch_records(self, peer: PeerStore, begin: int) -> int:
        """Write some of the records that follow, and return where they end."""
        base = begin - begin % self._segments.segment_bytes
        span = range(base, base + self._segments.segment_bytes)
        copy = open_peer_copy(peer, span, span.stop)
        data = bytearray()
        while len(data) < PAGE_SPAN:
            record = await copy.grade(begin + len(data))
            if record.grade is Grade.DAMAGED:
                break
            data += record.data
        if not data and copy.unasked:
            raise PeerUnavailableError(copy.unasked)
        if not data:
            return begin
        if self._segments.list_missing(span.start, span.stop):
            await make_hole(self._disk, self._log, range(begin, begin))
            self._segments.reload()
        segment = self._segments.find(begin)
        if segment is None:
            return begin
        segment.write_blocks(begin, data)
        await segment.file.flush()
        return begin + len(data)

    async def describe_lost_end(self, end: int, problem: str) -> DamageFinding:
        """Return what a cut at this offset gives up, as far as the consume queues tell."""
        stop = max(end, self._segments.capacity_end) + self._segments.segment_bytes
        messages = await list_messages(self._integrity.find_messages, end, stop)
        return DamageFinding(
            outcome="lost",
            path=self._segments.path_of(end),
            problem=problem,
            position=end,
            obstacle=self._why_no_tail,
            messages=messages,
            message_count=sum(run.count for run in messages),
        )

    async def give_up_end(self, finding: DamageFinding) -> None:
        """Record the loss, and stop counting as in sync. Call it before durable records are cut."""
        self._integrity.findings.note(finding)
        await self._integrity.findings.save()
        if self._repair.peer is not None:
            await self._repair.peer.resign()

"""Repairs the suspect parts of the commit log, one step at a time.

A *repair step* handles up to `FETCHED_BYTES_MAX`. It looks for good bytes in this order:

    the device's bytes ── match their checksums ──▶ nothing to do
        └─ the page cache's or the other replica's do ──▶ write those
              └─ none does, or the checksums prove nothing ──▶ salvage.py

As a last resort salvage.py repairs a suspect record by record, and gives up what no copy has.

Nothing is given up while the other replica may have it: a suspect then stays listed, its readers
wait, and the repair is tried again. An operator can overrule that, by a request or by starting with
`accept_damage`. Small ranges go first, because readers wait for those.

Adopted checksums prove nothing, since they may cover damage. A suspect with `compares` is no known
damage, but a range in which the replicas differ. One with `gives_up` may be declared lost without
the other replica.
"""

from contextlib import suppress
from functools import partial
from math import inf
from typing import Final, final

import structlog
import trio
from msgspec.structs import replace

from broker_trio.runtime.seams import Clock, Disk
from broker_trio.store.checksums.chunks import LogChunk, read_chunk
from broker_trio.store.checksums.pages import PAGE_SPAN, SECTOR_BYTES
from broker_trio.store.integrity.copies import SegmentCopy
from broker_trio.store.integrity.deleted_segments import DeletedSegments
from broker_trio.store.integrity.findings import FINDINGS_MAX, RUNS_LISTED_MAX, Findings
from broker_trio.store.integrity.lost_messages import FindMessages, list_messages
from broker_trio.store.integrity.patching import LogChangedError, SegmentPatcher
from broker_trio.store.integrity.peer import (
    FETCHED_BYTES_MAX,
    PeerStore,
    PeerUnavailableError,
    take_good_sectors,
)
from broker_trio.store.integrity.salvage import Salvage
from broker_trio.store.integrity.segment_files import is_file_whole, restore_file
from broker_trio.store.log.commit_log import CommitLog
from broker_trio.store.log.segments import Segment
from broker_trio.store.log.suspects import SuspectRange
from broker_trio.wire.integrity import DamageFinding

NO_PEER: Final = "this broker is not in a pair"
RETRY_S: Final = 1.0
READ_AGAIN_S: Final = 1.0
ACCEPTED_AFTER_S: Final = 15.0
"""How long a start with `accept_damage` waits for the other replica, which may be starting too."""

log = structlog.get_logger()


@final
class LogRepair:
    """Repairs one log, also before it is open."""

    def __init__(
        self,
        disk: Disk,
        clock: Clock,
        commit_log: CommitLog,
        findings: Findings,
        find_messages: FindMessages,
        *,
        deleted: DeletedSegments,
        peer: PeerStore | None,
        accept_damage: bool,
    ) -> None:
        self._disk = disk
        self._clock = clock
        self._log = commit_log
        self._suspects = commit_log.suspects
        self._findings = findings
        self._find_messages = find_messages
        self._deleted = deleted
        self.peer = peer
        self.accept_damage = accept_damage
        self._turn = trio.Lock()  # The tasks that repair take turns, one step each.

    async def run(self) -> None:
        """Repair the listed suspects until cancelled. Raises `StoreFailed`."""
        suspects = self._suspects
        while True:
            suspects.added = trio.Event()
            now = trio.current_time()
            due = [key for key, suspect in suspects.table.items() if suspect.retry_at <= now]
            if not due:
                retry_at = min((one.retry_at for one in suspects.table.values()), default=inf)
                with trio.move_on_at(retry_at):
                    await suspects.added.wait()
                continue
            key = min(due, key=lambda span: span[1] - span[0])
            suspect = suspects.table[key]
            await self._attempt_step(suspect)
            if suspect.begin >= suspect.end:
                del suspects.table[key]
                suspect.decided.set()

    async def repair_now(self, suspect: SuspectRange) -> bool:
        """Repair or give up `suspect` now. On failure return False; its `finding` says why."""
        while suspect.begin < suspect.end:
            if not await self._attempt_step(suspect):
                return False
        return True

    async def _attempt_step(self, suspect: SuspectRange) -> bool:
        try:
            async with self._turn:
                await self._repair_or_give_up(suspect)
        except LogChangedError:
            return True  # The next step finds out what is left of these bytes.
        except (PeerUnavailableError, OSError) as error:
            await self._postpone(suspect, error)
            return False
        return True

    async def _repair_or_give_up(self, suspect: SuspectRange) -> None:
        why_lost = NO_PEER
        if self.peer is not None:
            why_lost = "the other replica has no good copy"
        try:
            await self._repair_step(suspect, self.peer, why_lost)
        except PeerUnavailableError as error:
            if suspect.compares or not (suspect.gives_up or self.is_accepted(suspect)):
                raise
            assert self.peer is not None
            await self.peer.resign()
            suspect.gives_up = True
            judged = await self._repair_step(suspect, None, f"given up on request: {error}")
            state = self._findings.state
            state.unasked = [*state.unasked, (judged.start, judged.stop)][-FINDINGS_MAX:]

    def stop_accepting_damage(self) -> None:
        """Call this when the broker begins to serve: `accept_damage` is only for its start."""
        self.accept_damage = False

    def is_accepted(self, suspect: SuspectRange) -> bool:
        """Return whether `accept_damage` now allows a start to give up these bytes."""
        has_waited = trio.current_time() >= suspect.failing_since + ACCEPTED_AFTER_S
        return self.accept_damage and suspect.is_awaited and has_waited

    async def _postpone(self, suspect: SuspectRange, error: PeerUnavailableError | OSError) -> None:
        """Schedule the next attempt after a failed step, and report the damage the first time."""
        now = trio.current_time()
        suspect.failing_since = min(suspect.failing_since, now)
        suspect.retry_at = now + RETRY_S
        # If this disk is the obstacle and `accept_damage` applies, the next attempt may give up the
        # bytes, however many of them are unreadable.
        suspect.gives_up |= isinstance(error, OSError) and self.is_accepted(suspect)
        if suspect.compares:
            return  # Nothing is known to be damaged.
        self._findings.state.is_pass_due = True  # A scrub finds the damage again after a restart.
        obstacle = str(error)
        if isinstance(error, OSError):
            obstacle = f"the disk refuses its repair ({error.strerror})"
        if suspect.finding is not None:  # An earlier attempt has reported the damage already.
            suspect.finding = replace(suspect.finding, obstacle=obstacle)
            return
        suspect.finding = await self._describe(suspect, obstacle)
        log.error(
            "integrity.damaged",
            path=suspect.finding.path,
            position=suspect.begin,
            bytes=suspect.finding.size,
            messages=suspect.finding.message_count,
            problem=suspect.problem,
            obstacle=obstacle,
        )

    async def _describe(self, suspect: SuspectRange, obstacle: str) -> DamageFinding:
        """List the messages that have a byte in the range: at most these would be lost."""
        begin = suspect.begin
        segment = self._log.segments.find(begin)
        if segment is not None:
            own = self._open_own_copy(segment, suspect.end)
            begin = await own.find_first_affected(begin)
        messages = await list_messages(self._find_messages, begin, suspect.end)
        return DamageFinding(
            outcome="damaged",
            path=self._log.segments.path_of(begin),
            problem=suspect.problem,
            position=suspect.begin,
            size=suspect.end - suspect.begin,
            time_ms=self._clock.wall_ms(),
            obstacle=obstacle,
            messages=messages[:RUNS_LISTED_MAX],
            message_count=sum(run.count for run in messages),
        )

    # -- one step ---------------------------------------------------------------------------------

    async def _repair_step(
        self, suspect: SuspectRange, peer: PeerStore | None, why_lost: str
    ) -> range:
        """Repair the next part of `suspect`, advance its `begin`, and return the handled range.

        `peer` is None on a single broker, and when the bytes may be given up without the other
        replica. `why_lost` is the reason that the report of a loss will give.
        """
        if suspect.begin >= suspect.end:
            return range(0)  # Another task has finished it.
        segment = self._log.segments.find(suspect.begin)
        # Once the log is open, the segment's file may have been deleted, truncated or replaced.
        # Before that (`openings` is 0), recovery handles missing files itself.
        if segment is not None and self._log.openings:
            await self._drop_or_restore_file(segment, is_giving_up=peer is None)
        self._log.sum_to(self._log.written_offset)
        checksums = self._log.checksums
        if segment is None or segment.dropped or suspect.begin >= checksums.summed_end:
            # The log does not have these bytes any more: they were deleted, or cut off.
            suspect.begin = suspect.end
            return range(0)
        patcher = SegmentPatcher(self._disk, self._log, segment)
        end = min(segment.end, checksums.summed_end)
        begin = checksums.page_of(suspect.begin)
        last_page = checksums.page_of(min(suspect.end, end) - 1)
        stop = min(begin + FETCHED_BYTES_MAX, last_page + PAGE_SPAN, end)
        judged = range(suspect.begin, min(suspect.end, stop))
        if not await self._copy_sectors(patcher, range(begin, stop), suspect, peer):
            salvage = Salvage(
                own=self._open_own_copy(segment, end),
                other=None
                if peer is None
                else open_peer_copy(peer, range(segment.base, segment.end), end),
                end=end,
                suspect=suspect,
                why_lost=why_lost,
                patcher=patcher,
                findings=self._findings,
                find_messages=self._find_messages,
            )
            judged = await salvage.run(judged.start, judged.stop)
            await checksums.flush()
        suspect.begin = judged.stop
        return judged

    async def _drop_or_restore_file(self, segment: Segment, *, is_giving_up: bool) -> None:
        if not self._disk.exists(segment.path):
            with suppress(PeerUnavailableError):  # A crash would lose a file that is only open.
                await self._deleted.drop_through(segment, self.peer)
        if not is_file_whole(self._disk, segment):
            await restore_file(self._disk, self._log, self._findings, segment)
        try:
            await self._deleted.drop_through(segment, self.peer)
        except PeerUnavailableError:
            if not is_giving_up:
                raise

    async def _copy_sectors(
        self, patcher: SegmentPatcher, span: range, suspect: SuspectRange, peer: PeerStore | None
    ) -> bool:
        """Replace bad sectors with copies that match their checksums.

        Returns False if the range still needs a `Salvage`, record by record.
        """
        segment = patcher.segment
        stored = await self._read_device(segment, span.start, span.stop)
        cached_data, _ = await segment.read(stored.begin, len(stored.data))
        cached = stored._replace(data=cached_data, unreadable_bytes=0)
        # If the device's bytes are good, the damage may be in the page cache alone. Writing the
        # device's bytes again repairs that.
        damaged = stored if stored.find_damage() else cached
        if not damaged.find_damage():
            # Both match the checksums. That decides it, unless the checksums prove nothing or the
            # replicas are known to differ here.
            return stored.has_original_sums() and not suspect.compares
        if not stored.is_covered():  # Some checksums are missing, so copies cannot be verified.
            return False
        repaired = take_good_sectors(stored, cached.data)
        if repaired.find_bad() and peer is not None:
            theirs = await peer.fetch_log(stored.begin, stored.end)
            repaired = take_good_sectors(repaired, theirs.chunk.data)
        still_bad = repaired.find_bad()
        fixed = sorted(set(damaged.find_bad()) - set(still_bad))
        # If some sectors have no good copy, the fixed ones are still written before the salvage.
        # After a read error they are not: the write would put zeros over the unreadable bytes.
        if still_bad and (not fixed or stored.unreadable_bytes):
            return False
        changed = range(fixed[0], min(fixed[-1] + SECTOR_BYTES, stored.end)) if fixed else span
        patcher.check_unchanged()
        self._findings.keep(
            segment.path, changed.start - segment.base, damaged.slice(changed.start, changed.stop)
        )
        patcher.write(repaired.begin, repaired.data)
        await patcher.flush()
        finding = DamageFinding(
            outcome="repaired",
            path=segment.path,
            problem=suspect.problem,
            position=changed.start,
            size=len(changed),
        )
        self._findings.note(finding)
        return not still_bad and stored.has_original_sums() and not suspect.compares

    async def _read_device(self, segment: Segment, begin: int, end: int) -> LogChunk:
        read = partial(read_chunk, segment, self._log.checksums, begin, end, from_device=True)
        chunk = await read()
        if chunk.unreadable_bytes:  # The error may be transient.
            await trio.sleep(READ_AGAIN_S)
            chunk = await read()
        return chunk

    def _open_own_copy(self, segment: Segment, end: int) -> SegmentCopy:
        async def read_page(begin: int) -> LogChunk:
            stop = min(begin + PAGE_SPAN, end)
            stored = await self._read_device(segment, begin, stop)
            if not stored.unreadable_bytes:
                return stored
            cached, _ = await segment.read(begin, len(stored.data))
            return stored._replace(data=cached)

        return SegmentCopy(read_page, range(segment.base, segment.end), end)


def open_peer_copy(peer: PeerStore, span: range, end: int) -> SegmentCopy:
    """Return the other replica's copy of a segment, as far as the two logs have not diverged."""

    async def read_page(begin: int) -> LogChunk:
        theirs = await peer.fetch_log(begin, min(begin + PAGE_SPAN, end))
        copy.end = min(copy.end, theirs.common_end if theirs.chunk.data else begin)
        copy.unasked = theirs.unasked or copy.unasked
        return theirs.chunk

    copy = SegmentCopy(read_page, span, end)
    return copy

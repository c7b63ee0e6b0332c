"""Searches the whole store for damage, by reading it from the device at a limited rate.

`Scrubber.run` is a background task of each store. It checks in this order:

    for each segment:  its checksums ─▶ its bytes and records ─▶ what is derived from them
                       ─▶ the other replica's checksums ─▶ save the position
    then:              the files that belong to no segment

Whatever it finds damaged gets repaired.

A pass runs every `scrub_interval_s`, and for `broker-trio verify`. After a restart a pass resumes
at the segment that it had reached. A pass that could not repair all damage does not count as a
verification, and runs again when that damage is gone.

A pass `is_whole` if it began at the start of the log, and is partial otherwise. Its progress is
saved in `findings.state`, together with the reports of repairs and losses.
"""

from typing import Final, final

import structlog
import trio

from broker_trio.runtime.seams import Clock, Disk
from broker_trio.store.checksums.files import checksum_path
from broker_trio.store.config import StoreConfig
from broker_trio.store.integrity.checks import BeginSegmentCheck, FileCheck, ScrubPace
from broker_trio.store.integrity.comparison import compare_logs
from broker_trio.store.integrity.findings import Findings
from broker_trio.store.integrity.patching import LogChangedError, SegmentPatcher
from broker_trio.store.integrity.peer import COMPARED_BYTES_MAX, PeerUnavailableError
from broker_trio.store.integrity.repair import LogRepair
from broker_trio.store.integrity.segment_files import DELETED, is_file_whole
from broker_trio.store.integrity.segment_scrub import SegmentScrub
from broker_trio.store.log.commit_log import CommitLog
from broker_trio.store.log.segments import Segment
from broker_trio.store.log.suspects import SuspectRange
from broker_trio.wire.integrity import DamageFinding, PassProgress, VerifyRequest, number_next_pass

POLL_S: Final = 5.0
GENTLE_BYTES_PER_S: Final = 4 << 20

log = structlog.get_logger()


def choose_rate(config: StoreConfig, log_bytes: int) -> int:
    """Return a scheduled pass's bytes per second, at most `scrub_bytes_per_s`.

    It is `GENTLE_BYTES_PER_S`, or more if the pass would otherwise take over half of its interval.
    """
    needed = 2 * log_bytes // config.scrub_interval_s if config.scrub_interval_s else 0
    return min(max(needed, GENTLE_BYTES_PER_S), config.scrub_bytes_per_s)


@final
class Scrubber:
    """Runs the passes over one store."""

    def __init__(
        self,
        disk: Disk,
        clock: Clock,
        commit_log: CommitLog,
        repair: LogRepair,
        findings: Findings,
        config: StoreConfig,
    ) -> None:
        self._disk = disk
        self._clock = clock
        self._log = commit_log
        self._repair = repair
        self._findings = findings
        self._config = config
        self.segment_checks: list[BeginSegmentCheck] = []
        self.file_checks: list[FileCheck] = []
        self._request: VerifyRequest | None = None
        self._scope = trio.CancelScope()
        # A full pass that a partial one has interrupted, and the offset at which it resumes.
        self._interrupted: tuple[PassProgress, int] | None = None

    def request_pass(self, request: VerifyRequest) -> None:
        """Begin a pass now, cancelling the one that is running."""
        self._request = request
        self._scope.cancel()

    async def run(self) -> None:
        """Run passes until cancelled. Raises `StoreFailed`."""
        while True:
            with trio.CancelScope() as self._scope:
                request = self._request
                self._request = None
                if request is None:
                    await self._wait_until_due()
                    log_bytes = self._log.written_offset - self._log.min_offset
                    request = VerifyRequest(bytes_per_s=choose_rate(self._config, log_bytes))
                    progress = self._findings.state.running or self._begin_pass(request)
                else:
                    progress = self._begin_pass(request)
                await self._run_pass(progress, ScrubPace(request.bytes_per_s))

    async def _wait_until_due(self) -> None:
        """Return when a pass should run without a request, which is in three cases.

        * A pass is unfinished (`running`), because a restart or a partial pass interrupted it.
        * An extra pass was asked for (`is_pass_due`), as after damage, and no known damage is still
          waiting for its repair.
        * `scrub_interval_s` has passed since the last full pass began. 0 turns this case off.
        """
        state = self._findings.state
        interval_s = self._config.scrub_interval_s
        while True:
            await trio.sleep(min(POLL_S, interval_s or POLL_S))
            # The clock may have been set back.
            waited_s = abs(self._clock.wall_ms() - state.scheduled_from_ms) / 1000
            is_extra_due = state.is_pass_due and not self._log.suspects.list_damaged()
            if state.running is not None or is_extra_due or 0 < interval_s <= waited_s:
                return

    def _begin_pass(self, request: VerifyRequest) -> PassProgress:
        state = self._findings.state
        number = number_next_pass(state.running, state.last)
        begin = request.from_offset - request.from_offset % self._log.segments.segment_bytes
        is_whole = begin <= self._log.min_offset
        if is_whole:
            state.is_pass_due = False
            self._interrupted = None
        elif state.running is not None and state.running.is_whole:
            self._interrupted = (state.running, state.scrubbed_to)
        state.scrubbed_to = max(begin, self._log.min_offset)
        state.running = PassProgress(
            number=number,
            begun_ms=self._clock.wall_ms(),
            is_whole=is_whole,
            from_offset=state.scrubbed_to,
            total_bytes=max(0, self._log.written_offset - state.scrubbed_to),
        )
        return state.running

    async def _run_pass(self, progress: PassProgress, pace: ScrubPace) -> None:
        state = self._findings.state
        # The log may grow faster than it is read, so the pass ends where the log ends now.
        end = self._log.written_offset
        openings = self._log.openings
        progress.total_bytes = max(progress.total_bytes, end - state.scrubbed_to)
        while (position := max(state.scrubbed_to, self._log.min_offset)) < end:
            segment = self._log.segments.find(position)
            assert segment is not None, "the log has no gap"
            try:
                await self._scrub_segment(segment, end, progress, pace)
                state.scrubbed_to = segment.end
            except LogChangedError:
                log.info("scrub.log_changed", path=segment.path)
            except OSError as error:
                self._note_failure(progress, error)
                state.scrubbed_to = segment.end
            if openings != self._log.openings:  # The log was cut (truncated) meanwhile.
                openings = self._log.openings
                end = self._log.written_offset
        for check in self.file_checks:
            try:
                await check(pace)
            except OSError as error:
                self._note_failure(progress, error)
        await self._repair_remaining_suspects(progress.from_offset)
        self._end_pass(progress)
        await self._findings.save()

    async def _repair_remaining_suspects(self, from_offset: int) -> None:
        """Try once more to repair each range that is still reported as damaged.

        A reader and the scrubber may report one flipped bit under different ranges. The pass has
        repaired only its own, so the other would appear in its report although the bit is fixed.
        """
        for suspect in list(self._log.suspects.table.values()):
            if suspect.finding is None or suspect.begin < from_offset:
                continue
            if not await self._repair.repair_now(suspect):
                return  # Each further one could wait for the other replica again.

    def _note_failure(self, progress: PassProgress, error: OSError) -> None:
        log.error("scrub.failed", path=error.filename, problem=error.strerror)
        progress.left_damage = True

    async def _scrub_segment(
        self, segment: Segment, log_end: int, progress: PassProgress, pace: ScrubPace
    ) -> None:
        def note_position(position: int) -> None:
            progress.done_bytes = max(0, progress.total_bytes - (log_end - position))

        patcher = SegmentPatcher(self._disk, self._log, segment)
        if not is_file_whole(self._disk, segment):
            # One byte is enough: a repair restores the segment's file first, whatever its range.
            suspect = SuspectRange(segment.base, segment.base + 1, DELETED)
            progress.left_damage |= not await self._repair.repair_now(suspect)
        end = min(segment.end, log_end)
        self._log.sum_to(end)
        for begin in range(segment.base, end, COMPARED_BYTES_MAX):
            patcher.check_unchanged()
            if await self._log.checksums.scrub(begin, min(begin + COMPARED_BYTES_MAX, end)):
                patcher.check_unchanged()
                path = checksum_path(segment.base)
                problem = "checksums were damaged or missing"
                self._findings.note(
                    DamageFinding(
                        outcome="rebuilt",
                        path=path,
                        problem=problem,
                        position=begin,
                        size=COMPARED_BYTES_MAX,
                    )
                )
            await pace.spend(0)
        checks = [begin_check(segment.base, pace) for begin_check in self.segment_checks]
        scrub = SegmentScrub(self._log, self._repair, patcher, end, checks)
        progress.left_damage |= not await scrub.run(pace, note_position)
        peer = self._repair.peer
        if peer is not None and not progress.compare_problem:
            try:
                await compare_logs(
                    self._log, self._repair, peer, range(segment.base, end), progress
                )
            except PeerUnavailableError as error:
                progress.compare_problem = str(error)

    def _end_pass(self, progress: PassProgress) -> None:
        state = self._findings.state
        progress.ended_ms = self._clock.wall_ms()
        progress.done_bytes = progress.total_bytes
        progress.left_damage |= progress.different_bytes > 0
        # Damage that was known before this pass has not asked for another one.
        state.is_pass_due |= bool(self._log.suspects.list_damaged())
        state.running = None
        state.last = progress
        # Resume the full pass. Backups request partial passes, and frequent ones would otherwise
        # keep a long pass from ever finishing.
        if self._interrupted is not None:
            state.running, state.scrubbed_to = self._interrupted
            self._interrupted = None
        if progress.is_whole:
            state.scheduled_from_ms = progress.begun_ms
            if not progress.left_damage:
                state.verified_ms = progress.ended_ms
        log.info(
            "scrub.ended",
            bytes=progress.total_bytes,
            compared_bytes=progress.compared_bytes,
            different_bytes=progress.different_bytes,
            left_damage=progress.left_damage,
        )

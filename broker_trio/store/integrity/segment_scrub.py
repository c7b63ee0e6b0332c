"""Verifies one segment of the commit log from the device, and has its damage repaired.

The scrubber runs a `SegmentScrub` for each segment. It hands the records to `checks`, which compare
the consume queues and the indexes with them. Where checksums are missing, it adopts them from bytes
whose records have passed their own checks.

`LogRepair` repairs the suspects. `Blank` is the type of a filler.
"""

from collections.abc import Callable, Sequence
from typing import Final, final

from broker_trio.store.checksums.chunks import LogChunk, adopt_checksums, are_complete, read_chunk
from broker_trio.store.entry import Entry
from broker_trio.store.integrity.checks import ScrubPace, SegmentCheck
from broker_trio.store.integrity.chunk_reader import (
    SCRUBBED_AT_ONCE,
    ChunkReader,
    open_chunk_reader,
)
from broker_trio.store.integrity.patching import SegmentPatcher
from broker_trio.store.integrity.repair import LogRepair
from broker_trio.store.log.commit_log import CommitLog
from broker_trio.store.log.scan import RECORD_BYTES_MAX, read_entries
from broker_trio.store.log.suspects import SuspectRange
from broker_trio.wire.records.record import Blank, Damage, Flaw, check_record

ATTEMPTS_MAX: Final = 3


@final
class RecordWalk:
    """Splits consecutive chunks of a segment into records. No I/O."""

    def __init__(self, position: int, segment_end: int, log_end: int) -> None:
        self.position = position  # The next record begins here.
        self.flaw: Damage | None = None  # set if there is no valid record at `position`
        self._segment_end = segment_end
        self._end = min(segment_end, log_end)
        self._rest = b""
        self._has_original_sums = True  # whether original checksums covered `_rest`

    def feed(self, chunk: LogChunk) -> list[Entry]:
        """Return the records that are complete now."""
        if self.position >= min(chunk.end, self._end):
            return []
        data = self._rest + chunk.slice(self.position + len(self._rest), self._end)
        has_original_sums = chunk.has_original_sums()
        is_verified = self._has_original_sums and has_original_sums
        entries = read_entries(data, self.position, not is_verified)
        self._has_original_sums = has_original_sums if entries else is_verified
        end = entries[-1].physical_offset + entries[-1].size if entries else self.position
        self._rest = data[end - self.position :]
        self.position = end
        if self._rest:
            self._check_rest()
        return entries

    def _check_rest(self) -> None:
        """Judge the bytes after the last complete record, and set `flaw` if they are damage.

        They are no damage if they are a filler that reaches the segment's end, which ends the walk,
        or the beginning of a record of plausible size that the next chunk continues.
        """
        found = check_record(self._rest, 0, self.position)
        left = self._end - self.position
        if isinstance(found, Blank):
            if self.position + found.size == self._segment_end:
                self.position = self._segment_end
            else:
                self.flaw = Damage(Flaw.SIZE, f"a filler of {found.size}")
        elif isinstance(found, Damage):
            goes_on = found.flaw in {Flaw.SHORT, Flaw.CUT} and len(self._rest) < left
            if not goes_on or found.size > min(left, RECORD_BYTES_MAX):
                self.flaw = found


@final
class SegmentScrub:
    """One pass over a segment up to `end`. Raises `LogChangedError` and `OSError`."""

    def __init__(
        self,
        commit_log: CommitLog,
        repair: LogRepair,
        patcher: SegmentPatcher,
        end: int,
        checks: Sequence[SegmentCheck],
    ) -> None:
        self._log = commit_log
        self._repair = repair
        self._patcher = patcher
        self._segment = patcher.segment
        self._end = end
        self._checks = checks
        self._walk = RecordWalk(self._segment.base, self._segment.end, end)
        self._leaves_damage = False
        self._failed_at = -1
        self._attempts = 0

    async def run(self, pace: ScrubPace, on_progress: Callable[[int], None]) -> bool:
        """Verify and repair the segment, and return whether it has no damage now."""
        async with open_chunk_reader(self._read, self._end, pace.bytes_per_s) as reader:
            await self._verify_chunks(reader, pace, on_progress)
        if self._leaves_damage:
            return False
        for check in self._checks:
            self._patcher.check_unchanged()
            await check.finish()
        if self._end == self._segment.end:
            # A killed process may have left a repair without its fsync, which reads as intact.
            await self._patcher.flush()
        return True

    async def _verify_chunks(
        self, reader: ChunkReader, pace: ScrubPace, on_progress: Callable[[int], None]
    ) -> None:
        position = self._segment.base
        while position < self._end:
            chunk = await reader.read(position)
            self._patcher.check_unchanged()
            suspect = await self._verify(chunk)
            if suspect is not None and await self._have_repaired(suspect):
                position = self._log.checksums.page_of(min(position, self._walk.position))
                self._walk = RecordWalk(self._walk.position, self._segment.end, self._end)
                reader.forget()
            else:
                position = min(position + SCRUBBED_AT_ONCE, self._end)
            on_progress(position)
            await pace.spend(len(chunk.data))

    async def _read(self, begin: int, end: int) -> LogChunk:
        checksums = self._log.checksums
        if end - begin > SCRUBBED_AT_ONCE:
            pages = await checksums.load(begin, end)
            # Missing checksums must be adopted from fresh bytes, which no repair has changed since.
            if not are_complete(pages, end):
                end = begin + SCRUBBED_AT_ONCE
        return await read_chunk(self._segment, checksums, begin, end, from_device=True)

    async def _verify(self, chunk: LogChunk) -> SuspectRange | None:
        """Check a chunk's checksums and then its records. Return the first damage, or None."""
        if damage := chunk.find_damage():
            return SuspectRange(damage.start, damage.stop, chunk.problem)
        if self._leaves_damage:
            # Earlier damage in this segment could not be repaired. It is unknown where the records
            # after it begin, so only their checksums are verified.
            return None
        walk = self._walk
        entries = walk.feed(chunk)
        if walk.flaw is None and not chunk.is_covered():
            await adopt_checksums(self._log.checksums, chunk)
        for check in self._checks if entries else ():
            await check.take(entries)
        if walk.flaw is None:
            return None
        return SuspectRange(
            walk.position, walk.position + 1, f"a bad record ({walk.flaw.flaw.value})"
        )

    async def _have_repaired(self, suspect: SuspectRange) -> bool:
        """Try to repair `suspect`. Return True to read it again, False if it stays damaged."""
        self._attempts = self._attempts + 1 if suspect.begin == self._failed_at else 1
        self._failed_at = suspect.begin
        suspects = self._log.suspects
        is_worth_trying = self._attempts <= ATTEMPTS_MAX and not self._leaves_damage
        # If a reader or a start has already listed a range with this damage, such as a whole
        # missing file, repair that range. If that fails and it covers `suspect`, list nothing more.
        for listed in list(suspects.table.values()):
            if listed.begin <= suspect.begin < listed.end and not listed.compares:
                if is_worth_trying and await self._repair.repair_now(listed):
                    return True
                if suspect.end <= listed.end:
                    self._leaves_damage = True
                    return False
        if is_worth_trying and await self._repair.repair_now(suspect):
            return True
        # The repair has failed, or was not tried because earlier ones did not help. Leave the range
        # to the task of `LogRepair`, which keeps trying.
        suspects.add(suspect)
        self._leaves_damage = True
        return False

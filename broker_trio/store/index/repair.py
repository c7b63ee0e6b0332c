"""Checks the key index in a pass of the scrubber, and rebuilds it while the broker serves.

    a start, a put, a flush, a cut, a query, a check ─▶ Index.discard ─▶ the log is read again

Any of the operations above may meet damage, and then discards the index.

The whole index is rebuilt, because a file ends wherever it is full, and only the newest one takes
keys. Each flush saves the rebuild's position in the index's journal, so that it goes on after a
restart.
"""

import errno
from typing import Final, final

import structlog
import trio

from broker_trio.model.errors import NO_SPACE
from broker_trio.store.config import StoreConfig
from broker_trio.store.index.damage import IndexDamagedError, RebuildCause
from broker_trio.store.index.file import INDEX_DIRECTORY, SLOT, IndexFile
from broker_trio.store.index.file_check import check_chains, read_slot_sum
from broker_trio.store.index.index import Index, IndexRebuild
from broker_trio.store.index.key_check import KeyCheck
from broker_trio.store.integrity.checks import ScrubPace, SegmentCheck
from broker_trio.store.integrity.findings import Findings
from broker_trio.store.integrity.peer import PeerStore
from broker_trio.store.lite.log_scan import scan_chunk
from broker_trio.store.log.commit_log import CommitLog
from broker_trio.wire.integrity import DamageFinding

REBUILT_BYTES_PER_S: Final = 128 << 20
CHANGED_MAX: Final = 1 << 18  # Each flush writes all 20 MB of slots, so a rebuild makes fewer.
PAUSE_S: Final = 0.5  # A full disk or a failing device must not keep the loop busy.
STALLED_S: Final = 10.0

log = structlog.get_logger()


@final
class IndexRepair:
    """Keeps the key index of one store complete."""

    def __init__(
        self,
        index: Index,
        commit_log: CommitLog,
        findings: Findings,
        config: StoreConfig,
    ) -> None:
        self._index = index
        self._log = commit_log
        self._findings = findings
        self._slots = config.index_slots

    # -- rebuilding -------------------------------------------------------------------------------

    async def run(self) -> None:
        """Rebuild the index whenever it is discarded, until cancelled. Raises `StoreFailed`."""
        for cause in self._index.repaired_at_start:
            self._note_rebuilt(cause)
        while True:
            rebuild = self._index.rebuild
            if rebuild is None:
                await self._index.rebuild_wanted.park()
                continue
            try:
                await self._rebuild(rebuild)
            except OSError as error:
                if error.errno not in NO_SPACE:
                    raise self._log.fail(error) from error
            await trio.sleep(PAUSE_S)

    async def _rebuild(self, rebuild: IndexRebuild) -> None:
        """Index the log's records. Return early if the index is cut or discarded meanwhile."""
        index = self._index
        generation = index.generation
        await index.flush()  # This deletes the old files, whose names and space the new ones take.
        pace = ScrubPace(REBUILT_BYTES_PER_S)
        # The rate is limited only up to here. After that the rebuild must outrun the sends.
        paced_end = index.indexed_offset
        while generation == index.generation:
            begin = max(rebuild.position, self._log.min_offset)
            if begin >= min(index.indexed_offset, self._log.written_offset):
                index.end_rebuild()
                self._note_rebuilt(rebuild.cause)
                return
            first = self._log.min_offset
            rebuild.percent = 100 * (begin - first) // (index.indexed_offset - first)
            chunk = await scan_chunk(self._log, begin, self._log.written_offset)
            if generation != index.generation:
                return
            index.put_rebuilt(chunk.entries, chunk.end)
            if index.changed_count > CHANGED_MAX:
                await index.flush()
            if chunk.end < paced_end:
                await pace.spend(chunk.end - begin)

    def _note_rebuilt(self, cause: RebuildCause) -> None:
        if cause.is_damage:
            finding = DamageFinding(outcome="rebuilt", path=cause.path, problem=cause.problem)
            self._findings.note(finding)
        else:
            log.info("index.rebuilt", problem=cause.problem)

    async def extend_back(self, span: range, _peer: PeerStore) -> None:
        """Index an old segment that was deleted for space, and fetched back from the other replica.

        That takes a rebuild, unless the index still has its keys. This call does not wait for the
        rebuild, which the next fetched segment restarts. Raises `OSError`.
        """
        files = self._index.files
        # A file may begin in the middle of a record's keys, unless that is the log's very first.
        if not files or files[0].header.begin_physical >= max(span.start, 1):
            problem = "older segments came back from the other replica"
            self._index.discard(RebuildCause(INDEX_DIRECTORY, problem, is_damage=False))
            await self._index.flush()

    # -- checking ---------------------------------------------------------------------------------

    def begin_segment_check(self, _base: int, pace: ScrubPace) -> SegmentCheck:
        return KeyCheck(self._index, self._log, pace)

    async def check_files(self, pace: ScrubPace) -> None:
        """Check each file, and wait for a rebuild. Raises `OSError`."""
        try:
            for file in self._index.files:
                await self._check_file(file, pace)
        except OSError as error:
            # EIO here is a failed flush, because reads raise `IndexDamagedError` instead.
            if error.errno == errno.EIO:
                raise self._log.fail(error) from error
            raise
        while (rebuild := self._index.rebuild) is not None:
            position = rebuild.position
            with trio.move_on_after(STALLED_S):
                await rebuild.ended.wait()
            if not rebuild.ended.is_set() and rebuild.position == position:
                problem = f"the rebuild of the key index is stuck at offset {position}"
                raise OSError(errno.EAGAIN, problem, INDEX_DIRECTORY)

    async def _check_file(self, file: IndexFile, pace: ScrubPace) -> None:
        """Check a file, and again if a difference may come from a cut."""
        index = self._index
        while file in index.files:
            generation = index.generation
            try:
                async with index.hold_flushes():
                    header = file.applied
                    slot_sum = await read_slot_sum(file, self._slots)
                await pace.spend(self._slots * SLOT.size)
                await check_chains(file, header, slots=self._slots, slot_sum=slot_sum, pace=pace)
            except IndexDamagedError as damage:
                if generation == index.generation:
                    index.discard(damage.cause)
            else:
                return

"""Writes repaired bytes into a segment, so that a crash at any point makes nothing worse.

The bytes are written first, and their checksums after the fsync. After a crash in between, the
bytes fail the old checksums and are repaired again.

repair.py and salvage.py write through a `SegmentPatcher`. The log's `openings` changes when it is
cut, after which an offset may name another record.
"""

from typing import final

from broker_trio.runtime.seams import Buffer, Disk
from broker_trio.store.checksums.chunks import widen_to_sectors
from broker_trio.store.log.commit_log import CommitLog
from broker_trio.store.log.segments import Segment


class LogChangedError(Exception):
    """The log was cut, or the segment has expired, during a repair."""


@final
class SegmentPatcher:
    """Overwrites bytes of one segment of the commit log, for a repair.

    Its calls raise `LogChangedError`, `StoreFailed`, and `OSError` for a full disk.
    """

    def __init__(self, disk: Disk, commit_log: CommitLog, segment: Segment) -> None:
        self._disk = disk
        self._log = commit_log
        self.segment = segment
        self._openings = commit_log.openings
        self.modified_ms = segment.modified_ms

    def check_unchanged(self) -> None:
        if self.segment.dropped or self._openings != self._log.openings:
            raise LogChangedError

    def write(self, position: int, data: Buffer) -> None:
        self.check_unchanged()
        segment = self.segment
        segment.file.reserve(position - segment.base, len(data))
        try:
            segment.write_blocks(position, data)
        except OSError as error:
            raise self._log.fail(error) from error
        # Restore the file's modification time. Retention goes by it, and a segment that looks new
        # would also keep all later ones from expiring.
        if segment.end <= self._log.checksums.summed_end:
            self._disk.set_modified(segment.path, self.modified_ms)

    async def flush(self) -> None:
        self.check_unchanged()
        # Outside the `try`: failing to open a deleted file must not count as a failed fsync.
        file = self.segment.file
        self.segment.pins += 1
        try:
            await file.flush()
        except OSError as error:
            raise self._log.fail(error) from error
        finally:
            self.segment.unpin()

    async def renew_checksums(self, begin: int, end: int) -> None:
        """Compute the checksums of sectors of one page that were just written and flushed."""
        checksums = self._log.checksums
        (page,) = await checksums.load(begin, end)
        self.check_unchanged()
        if begin < page.end:
            span = widen_to_sectors([page], begin, min(end, page.end))
            data = self.segment.file.read_at_blocking(span.start - self.segment.base, len(span))
            checksums.replace(page.overwrite(span.start, data.ljust(len(span), b"\0")))
        checksums.catch_up(keep_bytes=0)

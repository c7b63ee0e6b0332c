"""Notices segments of the commit log whose files were deleted or truncated, and makes them again.

A deleted file that is still open has lost nothing, and is copied. Otherwise the missing bytes
become a hole: zeros in a file of full length. The hole is listed as damaged, so that `LogRepair`
fills it from the other replica, or with placeholders for the lost records.

service.py and the scrubber test each file with `is_file_whole`, and repair.py calls `restore_file`.
A segment is *orphaned* if the file that this process has open is no longer the one at its path, and
`dropped` if the log itself has removed it.
"""

from typing import Final

from broker_trio.runtime.seams import Disk, File
from broker_trio.store.integrity.findings import Findings
from broker_trio.store.integrity.patching import SegmentPatcher
from broker_trio.store.log.commit_log import COMMIT_LOG_DIRECTORY, CommitLog
from broker_trio.store.log.segments import Segment
from broker_trio.store.log.suspects import SuspectRange
from broker_trio.wire.integrity import DamageFinding

COPY_PATH: Final = "broker_trio/segment.copy"
COPY_BYTES: Final = 1 << 20
DELETED: Final = "the file was deleted"
TRUNCATED: Final = "the file was truncated"


def is_file_whole(disk: Disk, segment: Segment) -> bool:
    """Return False if somebody else has deleted, replaced or truncated the segment's file.

    If the log itself has dropped the segment, its missing file is no damage, and this is True.
    """
    if segment.is_orphaned:
        return False
    try:
        return disk.stat(segment.path).size >= segment.end - segment.base
    except FileNotFoundError:
        return segment.dropped


async def make_hole(disk: Disk, commit_log: CommitLog, missing: range) -> None:
    """Give a segment's file its full length, and have these bytes repaired. Raises `OSError`."""
    segments = commit_log.segments
    path = segments.path_of(missing.start)
    if missing:
        problem = TRUNCATED if disk.exists(path) else DELETED
        commit_log.suspects.add(SuspectRange(missing.start, missing.stop, problem, is_missing=True))
    file = disk.open(path, create=True)
    try:
        file.truncate(segments.segment_bytes)
        _inherit_age(disk, commit_log, missing.start)
        await file.flush()
    finally:
        file.close()
    await disk.sync_directory(COMMIT_LOG_DIRECTORY)


def _inherit_age(disk: Disk, commit_log: CommitLog, position: int) -> None:
    """Give a restored file the modification time of the next segment's, if the log reaches there.

    Retention deletes files by that time, oldest first, and stops at the first young one. A file
    that looked new would keep all later ones from expiring.
    """
    segments = commit_log.segments
    following = position - position % segments.segment_bytes + segments.segment_bytes
    # `summed_end` is the end of the bytes that have checksums, at or just before the log's end.
    if following < commit_log.checksums.summed_end and disk.exists(segments.path_of(following)):
        modified_ms = disk.stat(segments.path_of(following)).modified_ms
        disk.set_modified(segments.path_of(position), modified_ms)


async def restore_file(
    disk: Disk, commit_log: CommitLog, findings: Findings, segment: Segment
) -> None:
    """Restore a segment's file that was deleted, truncated or replaced while the log is open.

    1. The open file was replaced, and the segment is complete and flushed. An operator may have put
       a better copy there, so the log switches to the new file, and lists all of it to be checked.
       If that file is too short, case 2 follows.
    2. The file was truncated, or it was deleted while this process did not have it open. The
       missing bytes are gone from this replica, and become a hole.
    3. The open file was deleted, or replaced before the segment was complete and flushed. It still
       has all bytes, so it is copied back to its path, over any replacement. Both are reported as
       the repair of a deleted file.

    Raises `OSError` and `LogChangedError`.
    """
    exists = disk.exists(segment.path)
    if exists and segment.is_orphaned and segment.end <= commit_log.flushed_offset:
        # Case 1. `created` makes the segment use the given file, so it is not orphaned afterwards.
        segment.created(disk.open(segment.path))
        commit_log.suspects.add(SuspectRange(segment.base, segment.end, "the file was replaced"))
        if is_file_whole(disk, segment):
            return
    if not segment.is_orphaned and (exists or not segment.is_open):
        # Case 2.
        begin = segment.base + (disk.stat(segment.path).size if exists else 0)
        # A restart forgets the list of damage, so ask for a scrub, which finds the hole again.
        findings.state.is_pass_due = True
        if not exists:
            # deleted_segments.py drops the oldest such segments if the other replica lacks them.
            findings.state.deleted_bases.append(segment.base)
        await make_hole(disk, commit_log, range(begin, min(segment.end, commit_log.written_offset)))
        return
    # Case 3.
    copy = disk.open(COPY_PATH, create=True)
    try:
        await _copy_open_file(disk, commit_log, segment, copy)
    except BaseException:
        copy.close()
        raise
    segment.created(copy)
    # Fsync before the rename, or a crash could leave a file that only looks complete.
    await SegmentPatcher(disk, commit_log, segment).flush()
    if not segment.dropped:  # Retention or a cut may have removed it during the fsync.
        disk.rename(COPY_PATH, segment.path)
        _inherit_age(disk, commit_log, segment.base)
        await sync_renamed(disk)
        findings.note(
            DamageFinding(
                outcome="repaired", path=segment.path, problem=DELETED, position=segment.base
            )
        )


async def sync_renamed(disk: Disk) -> None:
    """Make the move of a file from `broker_trio/` into the commit log durable."""
    await disk.sync_directory(COMMIT_LOG_DIRECTORY)
    await disk.sync_directory("broker_trio")


async def _copy_open_file(disk: Disk, commit_log: CommitLog, segment: Segment, copy: File) -> None:
    """Copy the segment's open file to `copy`, including what is appended meanwhile."""
    # The patcher writes nothing here. It only raises if the log is cut or the segment is dropped.
    patcher = SegmentPatcher(disk, commit_log, segment)
    copy.truncate(0)
    copy.truncate(segment.end - segment.base)
    position = segment.base
    try:
        while position < (end := min(segment.end, commit_log.written_offset)):
            size = min(COPY_BYTES, end - position)
            if position >= commit_log.checksums.recent_begin:
                # From here on the log is also in memory. It is copied without an await, so that
                # the copy catches up with the appends.
                data = commit_log.read_nowait(position, size)
            else:
                data, _ = await segment.read(position, size)
            patcher.check_unchanged()
            copy.write_at(position - segment.base, data)
            position += size
    except OSError:
        copy.truncate(0)  # The disk may be full.
        raise

"""Reads records of the commit log that were dispatched before, for an index that has missed them.

The index of lite topics catches up with `scan_chunk`, and the key index is rebuilt with it. Unlike
the scan of a recovery it runs beside retention, and it continues after a damaged record. It does
not verify bodies: a message with a damaged one stays in the index, so that its reader counts it.

The *lite anchor* is a fingerprint of the last record that the lite index has applied.
"""

from struct import Struct
from typing import Final, NamedTuple
from zlib import crc32

from broker_trio.store.entry import Entry
from broker_trio.store.lite.state import LogAnchor
from broker_trio.store.log.commit_log import CommitLog
from broker_trio.store.log.placeholders import ROLLBACK_FLAG
from broker_trio.store.log.scan import RECORD_BYTES_MAX, read_entries
from broker_trio.wire.records.record import Blank, Flaw, RecordInfo, check_record

CHUNK_BYTES: Final = 256 << 10  # takes a few milliseconds with small records
MAGIC_PREFIX: Final = b"\xda\xa3\x20"
MAGIC_AT: Final = 4
HEAD_BYTES: Final = 8
RECORD_HEAD: Final = Struct(">i8xi12xqi")  # size, queue id, position, system flag


class ScannedChunk(NamedTuple):
    """Records, the commit-log offset at which to go on, and that of the first damage, if any."""

    entries: list[Entry]
    end: int
    damaged_at: int | None


async def scan_chunk(
    commit_log: CommitLog, begin: int, end: int, *, chunk_bytes: int = CHUNK_BYTES
) -> ScannedChunk:
    """The next records from `begin` to at most `end`, where a record ends. Raises `OSError`."""
    chunk = await _read_records(commit_log, begin, end, chunk_bytes)
    bad_at = chunk.damaged_at
    if bad_at is None or bad_at < commit_log.min_offset:
        return chunk
    await commit_log.suspects.wait(bad_at, bad_at + 1, "a bad record")
    return await _read_records(commit_log, begin, end, chunk_bytes)


async def _read_records(
    commit_log: CommitLog, begin: int, end: int, chunk_bytes: int
) -> ScannedChunk:
    data = await commit_log.read(begin, min(chunk_bytes, end - begin))
    size = int.from_bytes(data[:MAGIC_AT], "big")
    # If the first record is larger than the chunk, read all of it.
    if data.startswith(MAGIC_PREFIX, MAGIC_AT) and len(data) < size <= RECORD_BYTES_MAX:
        data = await commit_log.read(begin, min(size, end - begin))
    entries = read_entries(data, begin, False)
    damaged_at = None
    at = entries[-1].physical_offset + entries[-1].size - begin if entries else 0
    while at < len(data):
        found = check_record(data, at, begin + at, verify_crc=False)
        if isinstance(found, RecordInfo):
            entries.append(Entry(*found))
            at += found.size
        elif isinstance(found, Blank):  # The padding at a segment's end: go on in the next one.
            segment_bytes = commit_log.segments.segment_bytes
            segment_end = (begin // segment_bytes + 1) * segment_bytes
            return ScannedChunk(entries, min(segment_end, end), damaged_at)
        elif at and found.flaw in {Flaw.SHORT, Flaw.CUT}:
            break  # The chunk ends inside this record, so the next chunk begins with it.
        else:
            # These bytes are damaged. Go on at the next magic number, which may begin a record. If
            # there is none, go on just before the chunk's end, where a head may be split.
            damaged_at = begin + at if damaged_at is None else damaged_at
            magic_at = data.find(MAGIC_PREFIX, at + MAGIC_AT + 1)
            at = magic_at - MAGIC_AT if magic_at >= 0 else max(len(data) - HEAD_BYTES, at + 1)
    return ScannedChunk(entries, begin + at, damaged_at)


async def is_lost(commit_log: CommitLog, position: int) -> bool:
    """Whether this offset lies in a placeholder, which may stand for many records.

    The head of the record around it is searched backwards. Raises `OSError`.
    """
    segment = commit_log.segments.find(position)
    if segment is None:
        return False
    lowest = max(segment.base, position - RECORD_BYTES_MAX)
    for last in range(position, lowest - 1, -CHUNK_BYTES):
        begin = max(lowest, last - CHUNK_BYTES)
        data = await commit_log.read(begin, last - begin + RECORD_HEAD.size)
        search_end = max(0, len(data) - RECORD_HEAD.size + MAGIC_AT + len(MAGIC_PREFIX))
        while (search_end := data.rfind(MAGIC_PREFIX, MAGIC_AT, search_end)) >= 0:
            at = search_end - MAGIC_AT
            size, queue_id, own_position, sys_flag = RECORD_HEAD.unpack_from(data, at)
            if own_position == begin + at:
                is_inside = position < own_position + size
                return bool(is_inside and queue_id < 0 and sys_flag == ROLLBACK_FLAG)
    return False


def anchor_of(entry: Entry) -> LogAnchor:
    """Return a fingerprint of a record, by which the index recognises its position in the log.

    After a cut, another record at this offset would have another time or other properties.
    """
    fields = f"{entry.topic} {entry.queue_id} {entry.queue_offset} {entry.store_timestamp_ms}"
    return LogAnchor(entry.physical_offset, entry.size, crc32(fields.encode() + entry.properties))


async def has_anchor(commit_log: CommitLog, anchor: LogAnchor) -> bool:
    """Whether the log has the anchor's record, or its placeholder. Raises `OSError`."""
    data = await commit_log.read(anchor.position, anchor.size)
    found = check_record(data, 0, anchor.position, verify_crc=False)
    if isinstance(found, RecordInfo) and anchor_of(Entry(*found)) == anchor:
        return True
    return await is_lost(commit_log, anchor.position)

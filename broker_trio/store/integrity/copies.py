"""Grades the records in one replica's copy of a damaged segment.

A repair (`salvage.py`) keeps the copy of each record that has the higher `Grade`. `Blank` is the
type of a filler, and a *record's head* is the offset at which it begins.

Each 512-byte sector has one checksum, which does not say which of the sector's records is wrong. A
record in a bad sector is still good if it passes its own checks, and the damage is elsewhere:

* one wrong byte outside the record explains the checksum, or
* another record in the sector is visibly broken, and this one's end is intact.

Otherwise it counts as damaged, since nothing else covers its header and properties.
"""

from collections.abc import Awaitable, Callable, Iterator
from enum import IntEnum
from typing import Final, NamedTuple, final

import trio

from broker_trio.store.checksums.chunks import LogChunk
from broker_trio.store.checksums.pages import PAGE_SPAN, SECTOR_BYTES
from broker_trio.store.log.commit_log import FILLER_BYTES, filler
from broker_trio.store.log.placeholders import is_placeholder
from broker_trio.store.log.scan import MAGIC_AT, MAGIC_PREFIX, RECORD_BYTES_MAX, is_torn
from broker_trio.wire.records.record import Blank, Damage, Flaw, RecordInfo, check_record

CACHED_CHUNKS_MAX: Final = 128
FILLER_PREFIX: Final = filler(0)[MAGIC_AT:]
POSITION_AT: Final = slice(28, 36)  # the bytes of a record that hold its own commit-log offset
FOREIGN_SECTORS_MIN: Final = 4


class Grade(IntEnum):
    """How far a record can be trusted. Of two copies, the higher one is kept."""

    DAMAGED = 0
    UNNAMED = 1  # A placeholder that names no message.
    NAMED = 2  # A placeholder that names the lost message.
    DOUBTED = 3  # The record shares a sector with damage.
    VALID = 4  # The record passes its own checks, and the adopted checksums if there are any.
    VERIFIED = 5  # The record matches checksums that were computed when it was appended.


class GradedRecord(NamedTuple):
    """A record, or a filler with the rest of its segment, which has no `info`."""

    grade: Grade
    data: bytes = b""
    info: RecordInfo | None = None
    is_clean: bool = False  # None of its sectors is bad.


@final
class SegmentCopy:
    """Reads one copy of a segment up to `end`, page by page."""

    def __init__(
        self, read_page: Callable[[int], Awaitable[LogChunk]], span: range, end: int
    ) -> None:
        """`span` has the offsets of the whole segment."""
        self._read_page = read_page
        self._span = span
        self.end = end  # A read of the other replica's copy may lower it.
        self.unasked = ""  # as in `PeerChunk`, for any page that was read
        self._chunks: dict[int, LogChunk] = {}
        self._bad: dict[int, list[int]] = {}
        self.unreadable_bytes = 0

    def page_of(self, position: int) -> int:
        return position - (position - self._span.start) % PAGE_SPAN

    async def chunk_at(self, position: int) -> LogChunk:
        """Return the page of the log that has this byte."""
        begin = self.page_of(position)
        if begin not in self._chunks:
            chunk = await self._read_page(begin)
            if len(self._chunks) >= CACHED_CHUNKS_MAX:
                oldest = next(iter(self._chunks))
                del self._chunks[oldest], self._bad[oldest]
            self._chunks[begin] = chunk
            self._bad[begin] = chunk.find_bad()
            self.unreadable_bytes += chunk.unreadable_bytes
        return self._chunks[begin]

    async def read(self, position: int, size: int) -> bytes:
        """Return these bytes, or fewer if this copy ends before."""
        parts = []
        end = position + size
        while position < min(end, self.end):
            chunk = await self.chunk_at(position)
            part = chunk.slice(position, max(position, min(end, self.end)))
            if not part:
                break
            parts.append(part)
            position += len(part)
        return b"".join(parts)

    async def _parse(self, position: int) -> tuple[bytes, RecordInfo | Blank | Damage]:
        head = await self.read(position, POSITION_AT.stop)
        found = check_record(head, 0, position)
        left = self._span.stop - position
        if isinstance(found, Blank):
            is_filler = found.size == left <= RECORD_BYTES_MAX
            return head, found if is_filler else Damage(Flaw.SIZE, "a filler")
        is_here = int.from_bytes(head[POSITION_AT]) == position
        if not is_here or not 0 < found.size <= min(left - FILLER_BYTES, RECORD_BYTES_MAX):
            return head, found
        data = await self.read(position, found.size)
        return data, check_record(data, 0, position)

    async def grade(self, position: int) -> GradedRecord:
        """Grade the record or filler that begins here.

        * A record that fails its own checks is DAMAGED. It has an `info` if only its body is wrong.
        * A filler with a bad sector, or that this copy has only in part, is DOUBTED, and is
          returned with fresh padding.
        * A record in a bad sector is DAMAGED if the damage may be its own, and else DOUBTED.
        * A placeholder that is not damaged is NAMED or UNNAMED.
        * Anything else is VERIFIED if its checksums date from the append, and else VALID.
        """
        data, found = await self._parse(position)
        if isinstance(found, Damage):
            head = check_record(data, 0, position, verify_crc=False)
            return GradedRecord(Grade.DAMAGED, info=head if isinstance(head, RecordInfo) else None)
        bad, grade = await self._check_sectors(position, position + found.size)
        if isinstance(found, Blank):
            data = await self.read(position, found.size)
            if bad or len(data) < found.size:
                return GradedRecord(Grade.DOUBTED, pad_filler(found.size))
            return GradedRecord(grade, data, is_clean=True)
        for sector in bad:
            grade = Grade.DOUBTED
            if await self._is_to_blame(found, data, sector):
                return GradedRecord(Grade.DAMAGED)
        if is_placeholder(found):
            grade = Grade.NAMED if found.queue_offset >= 0 else Grade.UNNAMED
        elif grade is Grade.VALID and is_torn(found, data, 0):
            # The record has zeros in its properties, and no checksum from the append vouches for
            # them. If the next record is broken too, the zeros are taken for damage that hit both.
            is_last = position + found.size >= self.end
            if not is_last and await self._is_broken(position + found.size):
                return GradedRecord(Grade.DAMAGED)
        return GradedRecord(grade, data, found, is_clean=not bad)

    async def _check_sectors(self, begin: int, end: int) -> tuple[list[int], Grade]:
        """Return the bad sectors among these bytes, and the grade that they have without any."""
        bad = []
        grade = Grade.VERIFIED
        for page_begin in range(self.page_of(begin), min(end, self.end), PAGE_SPAN):
            chunk = await self.chunk_at(page_begin)
            bad += [at for at in self._bad[page_begin] if begin - SECTOR_BYTES < at < end]
            if not chunk.has_original_sums():
                grade = Grade.VALID
        return bad, grade

    async def _is_to_blame(self, record: RecordInfo, data: bytes, sector: int) -> bool:
        """Return whether the damage in a bad sector may lie in `record`, which looks valid."""
        begin = record.physical_offset
        end = begin + record.size
        chunk = await self.chunk_at(sector)
        wrong_at = _locate_wrong_byte(chunk, sector)
        if wrong_at is not None:
            return begin <= wrong_at < end
        if is_placeholder(record) or has_foreign_sums(chunk):
            # The checksum is wrong, not the bytes: a repair crashed after it wrote the placeholder
            # and before it renewed the checksums, or these belong to another log.
            return False
        if is_torn(record, data, 0):  # A part of its properties is zeroed.
            return True
        # If the record ends in this sector, its properties lack their closing separator, and no
        # record or filler follows, then the damage has probably begun inside the record.
        if end < min(sector + SECTOR_BYTES, self.end):
            follows_head = await self.read(end + MAGIC_AT, len(MAGIC_PREFIX)) in {
                MAGIC_PREFIX,
                FILLER_PREFIX[:-1],
            }
            if record.properties and not record.properties.endswith(b"\x02") and not follows_head:
                return True
        # The record shows no sign of damage. It is cleared only if another one in the sector does.
        return not await self._has_broken_record(sector)

    async def _is_broken(self, position: int) -> bool:
        _, found = await self._parse(position)
        return isinstance(found, Damage)

    async def _has_broken_record(self, sector: int) -> bool:
        """Return whether valid records do not account for all of the sector."""
        position = await self._find_head_before(sector)
        while position < min(sector + SECTOR_BYTES, self.end):
            _, found = await self._parse(position)
            if isinstance(found, Blank):
                return any(await self.read(position + FILLER_BYTES, SECTOR_BYTES))
            if isinstance(found, Damage) or is_placeholder(found):
                return True
            position += found.size
        return False

    async def _list_heads(self, page_begin: int) -> list[int]:
        await trio.lowlevel.checkpoint()
        data = await self.read(page_begin, PAGE_SPAN + POSITION_AT.stop)
        heads = [*_find_heads(page_begin, data), *_find_all(page_begin, data, FILLER_PREFIX)]
        return sorted(head for head in heads if head < page_begin + PAGE_SPAN)

    async def _find_head_before(self, position: int) -> int:
        """Return the last offset up to `position` at which a valid record begins, or the base."""
        for page_begin in range(self.page_of(position), self._span.start - 1, -PAGE_SPAN):
            for head in reversed(await self._list_heads(page_begin)):
                if head <= position and not await self._is_broken(head):
                    return head
        return self._span.start

    async def find_first_affected(self, position: int) -> int:
        """Return where the record begins that has this byte, or the damage before it."""
        head = await self._find_head_before(position)
        _, found = await self._parse(head)
        is_before = isinstance(found, RecordInfo) and head + found.size <= position
        return head + found.size if is_before else head

    async def find_clean_start(self, position: int) -> int:
        """Return the last record before `position` that has no bad sector, or the base."""
        while position > self._span.start:
            position = await self._find_head_before(position - 1)
            if (await self.grade(position)).is_clean:
                break
        return position

    async def find_good(self, position: int, lowest: Grade) -> int | None:
        """Return the first record of at least this grade from `position` to its page's end."""
        for head in await self._list_heads(self.page_of(position)):
            if head >= position and (await self.grade(head)).grade >= lowest:
                return head
        return None


def pad_filler(size: int) -> bytes:
    """Return a filler with the rest of its segment."""
    return filler(size).ljust(size, b"\0")


def has_foreign_sums(chunk: LogChunk) -> bool:
    """Return whether the checksums of a page are those of another log, as after a copy by hand.

    Real damage breaks the records in it, except at its two ends. Here most sectors of valid records
    fail their checksums.
    """
    (page,) = chunk.pages
    sectors: set[int] = set()
    for head in _find_heads(chunk.begin, chunk.slice(chunk.begin, page.end)):
        found = check_record(chunk.data, head - chunk.begin, head)
        if isinstance(found, RecordInfo) and not is_placeholder(found):
            sectors.update(range(page.sector_of(head), head + found.size, SECTOR_BYTES))
    bad = sectors.intersection(chunk.find_bad())
    if len(bad) < FOREIGN_SECTORS_MIN or len(bad) * 2 < len(sectors):
        return False
    return all(
        _locate_wrong_byte(chunk, sector) is None for sector in sorted(bad)[:FOREIGN_SECTORS_MIN]
    )


def _locate_wrong_byte(chunk: LogChunk, sector: int) -> int | None:
    (page,) = chunk.pages
    return page.locate_wrong_byte(sector, chunk.slice(sector, min(sector + SECTOR_BYTES, page.end)))


def _find_heads(begin: int, data: bytes) -> Iterator[int]:
    """Yield the offsets with the magic of a record, and with themselves as its position."""
    for head in _find_all(begin, data, MAGIC_PREFIX):
        at = head - begin
        if int.from_bytes(data[at + POSITION_AT.start : at + POSITION_AT.stop]) == head:
            yield head


def _find_all(begin: int, data: bytes, magic: bytes) -> Iterator[int]:
    at = data.find(magic, MAGIC_AT)
    while at >= 0:
        yield begin + at - MAGIC_AT
        at = data.find(magic, at + 1)

"""Reads a part of the commit log together with its checksums, and compares the two.

Reads, recovery and the scrubber all use this.
"""

from collections.abc import Sequence
from typing import NamedTuple

from broker_trio.store.checksums.files import LogChecksums
from broker_trio.store.checksums.pages import PAGE_SPAN, SECTOR_BYTES, ChecksumPage
from broker_trio.store.log.segments import Segment


class LogChunk(NamedTuple):
    """Whole sectors of one segment. Bytes that could not be read are zero."""

    begin: int
    data: bytes
    pages: Sequence[ChecksumPage]
    unreadable_bytes: int = 0

    @property
    def end(self) -> int:
        return self.begin + len(self.data)

    def find_bad(self) -> list[int]:
        """Return the offsets of the sectors that fail their checksums."""
        return [sector for page in self.pages for sector in page.find_bad(self.begin, self.data)]

    def find_damage(self) -> range:
        """Return offsets that include all damage. The range is empty if there is none."""
        if self.unreadable_bytes:
            return range(self.begin, self.end)
        if bad := self.find_bad():
            return range(bad[0], min(bad[-1] + SECTOR_BYTES, self.end))
        return range(0)

    @property
    def problem(self) -> str:
        """The kind of damage as text for a report, if `find_damage` has found any."""
        return "a read error" if self.unreadable_bytes else "a wrong checksum"

    def is_covered(self) -> bool:
        """Return whether every byte has a checksum."""
        return are_complete(self.pages, self.end)

    def has_original_sums(self) -> bool:
        """Return whether every byte has a checksum that was computed when it was appended."""
        return self.is_covered() and not any(page.is_adopted for page in self.pages)

    def slice(self, begin: int, end: int) -> bytes:
        return self.data[begin - self.begin : end - self.begin]


def are_complete(pages: Sequence[ChecksumPage], end: int) -> bool:
    """Return whether these pages lack no checksum before this offset."""
    return all(page.end == page.begin + PAGE_SPAN or page.end >= end for page in pages)


def widen_to_sectors(pages: Sequence[ChecksumPage], begin: int, end: int) -> range:
    """Return the bytes that must be read to verify [begin, end)."""
    last = pages[-1]
    sector_end = last.sector_of(end - 1) + SECTOR_BYTES
    return range(pages[0].sector_of(begin), max(end, min(sector_end, last.end)))


async def read_chunk(
    segment: Segment, checksums: LogChecksums, begin: int, end: int, *, from_device: bool = False
) -> LogChunk:
    """Read the sectors that have [begin, end). Raises `OSError`, but not for damage."""
    pages = await checksums.load(begin, end)
    span = widen_to_sectors(pages, begin, end)
    data, unreadable_bytes = await segment.read(span.start, len(span), from_device=from_device)
    return LogChunk(span.start, data, pages, unreadable_bytes)


async def adopt_checksums(
    checksums: LogChecksums, chunk: LogChunk, *, before: int = 1 << 63
) -> None:
    """Give the bytes of a chunk the checksums that they lack. The log must not be cut meanwhile."""
    for page in await checksums.load(chunk.begin, chunk.end):
        end = min(page.begin + PAGE_SPAN, chunk.end, before)
        if chunk.begin <= page.end < end:
            data = memoryview(chunk.data)[page.end - chunk.begin : end - chunk.begin]
            checksums.replace(page.extend(data, is_adopted=True))

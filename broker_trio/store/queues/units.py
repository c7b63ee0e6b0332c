"""Encodes the unit of a consume queue, its 20 bytes for each message, and searches units.

    at  type  field               unit k of a queue is at byte 20 * k of its address space
     0  i64   physicalOffset
     8  i32   totalSize           0 = nothing was written here
    12  i64   tagsCode            Java hash of TAGS; in SCHEDULE_TOPIC_XXXX the time of delivery

The layout is that of Apache's SimpleCQ. If the first message of a queue is not at the beginning of
a file, pre-blanks fill the file before it, units (0, 0x7FFFFFFF, 0). They count as older than every
record: no record has that size.

The searches are generators: they yield the offset of the unit to read, are sent its bytes (empty if
it cannot be read) and return an offset. So recovery can run them with blocking reads, and retention
with reads that wait.
"""

import sys
from array import array
from collections.abc import Awaitable, Callable, Generator
from struct import Struct
from typing import Final, NamedTuple

UNIT_BYTES: Final = 20
UNIT: Final = Struct(">qiq")
PRE_BLANK: Final = UNIT.pack(0, 0x7FFFFFFF, 0)
PRE_BLANK_SIZE: Final = 0x7FFFFFFF
LOST_CODE: Final = 0x4C << 32
"""The tags code of a lost message. It cannot be a hash, and as a due time it lies in the past."""
_WORDS_PER_UNIT: Final = UNIT_BYTES // 4
_SIZE_WORD: Final = 2  # totalSize is the third 32-bit word of a unit.

Search = Generator[int, bytes, int]


class Unit(NamedTuple):
    """The position, size and tags code of one record."""

    physical_offset: int
    size: int
    tags_code: int


def decode_unit(data: bytes) -> Unit | None:
    """The unit, or None if nothing was written there or it could not be read."""
    if len(data) < UNIT_BYTES:
        return None
    unit = Unit._make(UNIT.unpack_from(data))
    return unit if unit.physical_offset >= 0 and unit.size > 0 else None


def decode_sizes(units: bytes) -> list[int]:
    """Return the record size of each unit, several times faster than by decoding the units."""
    sizes = array("I", units)[_SIZE_WORD::_WORDS_PER_UNIT]
    if sys.byteorder == "little":
        sizes.byteswap()
    return sizes.tolist()


def is_pre_blank(data: bytes) -> bool:
    """Whether these bytes only fill the file before a queue's first message."""
    return data == PRE_BLANK


def first_at_or_after(begin: int, end: int, physical_offset: int) -> Search:
    """The first unit in [begin, end) whose record is at or after `physical_offset`, else `end`.

    Unused space counts as after, because a crash may leave some behind the last unit.
    """
    while begin < end:
        middle = (begin + end) // 2
        if _is_before((yield middle), physical_offset):
            begin = middle + 1
        else:
            end = middle
    return begin


def end_near(begin: int, end: int, physical_offset: int, near: int) -> Search:
    """As `first_at_or_after`, if the result is probably `near` or soon after it.

    The search begins with steps of doubling length, because a file is mostly a hole after its last
    unit, and each read of a hole costs a page of zeros: 18 reads all over a new file take 190 µs,
    near ones 20.
    """
    near = min(max(near, begin), end)
    step = 1
    if near > begin:
        if _is_before((yield near - 1), physical_offset):
            begin = near
        else:
            end = near - 1
    while begin < end:
        probe = min(begin + step, end) - 1
        if not _is_before((yield probe), physical_offset):
            end = probe
            break
        begin = probe + 1
        step = step * 2
    return (yield from first_at_or_after(begin, end, physical_offset))


async def run_search(search: Search, read_unit: Callable[[int], Awaitable[bytes]]) -> int:
    """Run a search with reads that wait."""
    try:
        wanted = next(search)
        while True:
            wanted = search.send(await read_unit(wanted))
    except StopIteration as found:
        return int(found.value)


def _is_before(data: bytes, physical_offset: int) -> bool:
    unit = decode_unit(data)
    return unit is not None and (unit.physical_offset < physical_offset or is_pre_blank(data))

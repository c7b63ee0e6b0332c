"""Finds the records that may carry a key, from the newest index file to the oldest.

    slot ─▶ item 91 ─▶ item 40 ─▶ item 7 ─▶ 0      newer to older: offsets and times descend

Files whose store times are outside the query's are skipped. A bucket's chain is followed until
enough records are found, the chain ends, or its items are older than the query. Items have their
time in seconds, and different keys can have the same hash, so the caller has to compare topic, key
and time of the records themselves.

`STEPS_MAX` bounds the cost of a query: a client could send many keys of one bucket, and query a
time that none of them has.
"""

from collections.abc import Sequence
from typing import Final, NamedTuple

import trio

from broker_trio.store.index.file import IndexFile, Item

STEPS_MAX: Final = 65_536  # items, 0.2 s when they are in memory
STEPS_AT_ONCE: Final = 64
OFFSET_MAX: Final = 1 << 63


class KeyQuery(NamedTuple):
    """At most `count_max` records stored in [begin_ms, end_ms], with offsets less than `below`."""

    count_max: int
    begin_ms: int
    end_ms: int
    below: int = OFFSET_MAX
    steps_max: int | None = None  # instead of `STEPS_MAX`, for a query that must not miss a record

    def meets(self, file: IndexFile) -> bool:
        """Whether the file may hold such records."""
        return file.header.begin_ms <= self.end_ms and self.begin_ms <= file.header.end_ms

    def holds(self, item: Item, stored_ms: int) -> bool:
        """Whether an item stored in the second that begins at `stored_ms` may be such a record."""
        in_time = stored_ms + 999 >= self.begin_ms and stored_ms <= self.end_ms
        return in_time and item.physical_offset < self.below


class KeyOffsets(list[int]):
    """The result of a query. `is_cut`: it ran out of steps, and may have missed older records."""

    is_cut = False


class KeyPage(NamedTuple):
    """Some records with a key, oldest first. Older ones may lie before the offset `next_below`.

    That is 0 at the end of the search. `is_cut` is as in `KeyOffsets`.
    """

    records: list[bytes]
    next_below: int
    is_cut: bool = False


async def find(files: Sequence[IndexFile], key_hash: int, window: KeyQuery) -> KeyOffsets:
    """Physical offsets of the newest records in the window with this hash, ascending.

    Raises `IndexDamagedError`, also if a file expires or is cut meanwhile.
    """
    found: set[int] = set()
    steps = window.steps_max or STEPS_MAX
    for file in reversed(list(files)):
        if window.meets(file):
            steps = await _follow(file, key_hash, window, found, steps)
        if len(found) >= window.count_max or steps <= 0 or file.header.begin_ms < window.begin_ms:
            break
    offsets = KeyOffsets(sorted(found))
    offsets.is_cut = steps <= 0 and len(found) < window.count_max
    return offsets


async def _follow(
    file: IndexFile, key_hash: int, window: KeyQuery, found: set[int], steps: int
) -> int:
    """Search one bucket of one file; returns the number of steps left."""
    number = await file.newest(key_hash)
    while number and steps > 0 and len(found) < window.count_max:
        item = await file.item(number, key_hash)
        stored_ms = file.header.begin_ms + item.seconds * 1000
        if item.key_hash == key_hash and window.holds(item, stored_ms):
            found.add(item.physical_offset)
        if stored_ms + 999 < window.begin_ms:
            break  # This item is older than the query, and so is the rest of the chain.
        number = item.previous
        steps -= 1
        if steps % STEPS_AT_ONCE == 0:
            await trio.lowlevel.checkpoint()
    return steps

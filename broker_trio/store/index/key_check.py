"""Compares the items of the key index, from the device, with the records of the commit log.

The scrubber gives `KeyCheck` the records of each segment. Items and rows are both in log order, and
mostly they match exactly. These differences are no damage:

* the keys of a lost record, which a placeholder has replaced in the log;
* a record that Apache's broker has indexed twice;
* missing TAGS, which older brokers did not index.

`@compiled` replaces a function with its C version, if that is built.
"""

from bisect import bisect_left, bisect_right
from collections import deque
from collections.abc import Sequence
from typing import Final, NamedTuple, final

import trio

from broker_trio.native import compiled
from broker_trio.store.entry import Entry
from broker_trio.store.index.damage import IndexDamagedError
from broker_trio.store.index.file import (
    INDEX_DIRECTORY,
    ITEM,
    ITEM_BYTES,
    IndexFile,
    seconds_between,
)
from broker_trio.store.index.file_check import ITEMS_AT_ONCE
from broker_trio.store.index.index import Index
from broker_trio.store.index.key_hash import topic_key_hash
from broker_trio.store.index.rows import ROW, TAGS_KEY, rows_of
from broker_trio.store.integrity.checks import ScrubPace
from broker_trio.store.log.commit_log import CommitLog
from broker_trio.store.log.placeholders import is_placeholder
from broker_trio.wire.records.properties import find_property

RECORDS_AT_ONCE: Final = 1_024


class ItemRun(NamedTuple):
    """Consecutive items of one file."""

    file: IndexFile
    first_number: int
    items: bytes


@compiled()
def are_items_of(rows: bytes, items: bytes, begin_ms: int) -> bool:
    """Whether these are the items of exactly these rows, in a file that begins at `begin_ms`."""
    wanted = [
        (key_hash, position, seconds_between(begin_ms, stored_ms))
        for key_hash, position, stored_ms in ROW.iter_unpack(rows)
    ]
    return wanted == [item[:3] for item in ITEM.iter_unpack(items)]


def compare_keys(entries: list[Entry], runs: list[ItemRun], files: Sequence[IndexFile]) -> None:
    """Raise `IndexDamagedError` unless these are the items of these records."""
    rows = rows_of(entries)
    if len(runs) == 1 and are_items_of(rows, runs[0].items, runs[0].file.header.begin_ms):
        return
    # The items differ from the rows, or lie in several files. Compare them one by one.
    times = {(key_hash, at): stored_ms for key_hash, at, stored_ms in ROW.iter_unpack(rows)}
    missing = dict(times)
    for file, first_number, items in runs:
        for number, item in enumerate(ITEM.iter_unpack(items), first_number):
            key_hash, position, seconds, _ = item
            stored_ms = times.get((key_hash, position))
            if stored_ms is None:
                # No record has this key. That is right only if the item's record was lost.
                is_right = is_placeholder(_find_entry(entries, position))
            else:
                # The key is right, so check its time. In a file's first item, Apache's broker may
                # store a time that it computed from the previous file.
                is_right = number == 1 or seconds == seconds_between(
                    file.header.begin_ms, stored_ms
                )
            if not is_right:
                raise IndexDamagedError(file.path, f"item {number} does not match the commit log")
            missing.pop((key_hash, position), None)
    by_position = {entry.physical_offset: entry for entry in entries}
    for key_hash, position in missing:  # Of the keys without an item, only TAGS are excused.
        entry = by_position[position]
        tags = find_property(entry.properties, b"TAGS")
        if tags is None or key_hash != topic_key_hash(entry.topic, TAGS_KEY + tags):
            raise _report_missing_key(position, files)


def _find_entry(entries: list[Entry], position: int) -> Entry:
    following = bisect_right(entries, position, key=lambda entry: entry.physical_offset)
    return entries[max(following - 1, 0)]


def _report_missing_key(position: int, files: Sequence[IndexFile]) -> IndexDamagedError:
    """Return the error for a key that the index lacks.

    A gap between two files does not count as damage: Apache's broker leaves one when it recovers.
    """
    problem = f"a key of the record at offset {position} is missing"
    for file in files:
        if file.header.begin_physical < position < file.header.end_physical:
            return IndexDamagedError(file.path, problem)
    return IndexDamagedError(INDEX_DIRECTORY, problem, is_damage=False)


def _read_position(items: bytes, at: int) -> int:
    return int(ITEM.unpack_from(items, at)[1])


@final
class ItemCursor:
    """Reads items in log order, from the record at `position` on. Raises `IndexDamagedError`."""

    def __init__(self, index: Index, position: int, pace: ScrubPace) -> None:
        self.position = position
        self.generation = index.generation
        self._files = deque(file for file in index.files if file.header.end_physical >= position)
        self._pace = pace
        self.indexed_offset = index.indexed_offset  # Later records may be in other files.
        self._number = 0  # the number of the next item in the first file; 0 until it is searched
        self._buffer = b""
        self._at = 0  # the position of that item in the buffer

    async def read_until(self, end: int) -> list[ItemRun]:
        """Return the next items, as far as their records begin before `end`."""
        runs: list[ItemRun] = []
        while self._files:
            file = self._files[0]
            self._number = self._number or await self._find_first(file)
            first_number = self._number
            if items := await self._read_from(file, end):
                runs.append(ItemRun(file, first_number, items))
            if self._number < file.header.item_count:
                break
            self._files.popleft()
            self._number = 1
        self.position = end
        return runs

    async def _find_first(self, file: IndexFile) -> int:
        low = 1
        high = file.header.item_count
        while low < high:
            middle = (low + high) // 2
            if _read_position(await file.read_device_items(middle, 1), 0) < self.position:
                low = middle + 1
            else:
                high = middle
        return low

    async def _read_from(self, file: IndexFile, end: int) -> bytes:
        parts = []
        while self._number < file.header.item_count:
            if self._at == len(self._buffer):
                await self._fill_buffer(file)
            begins = range(self._at, len(self._buffer), ITEM_BYTES)
            count = bisect_left(begins, end, key=lambda at: _read_position(self._buffer, at))
            parts.append(self._buffer[self._at : self._at + count * ITEM_BYTES])
            self._at += count * ITEM_BYTES
            self._number += count
            if count < len(begins):
                break
        return b"".join(parts)

    async def _fill_buffer(self, file: IndexFile) -> None:
        count = min(ITEMS_AT_ONCE, file.header.item_count - self._number)
        self._buffer = await file.read_device_items(self._number, count)
        self._at = 0
        # Megabytes of zeros would otherwise all be taken for items of the next records.
        if _read_position(self._buffer, len(self._buffer) - ITEM_BYTES) < self.position:
            raise IndexDamagedError(file.path, f"item {self._number + count - 1} is out of order")
        await self._pace.spend(len(self._buffer))


@final
class KeyCheck:
    """Checks the keys of one segment's records (a `SegmentCheck`). Damage starts a rebuild."""

    def __init__(self, index: Index, commit_log: CommitLog, pace: ScrubPace) -> None:
        self._index = index
        self._log = commit_log
        self._openings = commit_log.openings
        self._pace = pace
        self._cursor: ItemCursor | None = None

    async def take(self, entries: list[Entry]) -> None:
        for begin in range(0, len(entries), RECORDS_AT_ONCE):
            if begin:
                await trio.lowlevel.checkpoint()
            await self._check_records(entries[begin : begin + RECORDS_AT_ONCE])

    async def _check_records(self, entries: list[Entry]) -> None:
        index = self._index
        while indexed := self._select_indexed(entries):
            last = indexed[-1]
            cursor = self._place_cursor(indexed[0].physical_offset, last.physical_offset)
            try:
                runs = await cursor.read_until(last.physical_offset + last.size)
                compare_keys(indexed, runs, index.files)
            except IndexDamagedError as damage:
                if cursor.generation == index.generation:
                    index.discard(damage.cause)
            else:
                return

    def _select_indexed(self, entries: list[Entry]) -> list[Entry]:
        if (
            self._index.rebuild is not None
            or self._openings != self._log.openings
            or entries[0].physical_offset < self._log.min_offset
        ):
            return []
        end = self._index.indexed_offset
        if entries[-1].physical_offset < end:
            return entries
        return [entry for entry in entries if entry.physical_offset < end]

    def _place_cursor(self, first_position: int, last_position: int) -> ItemCursor:
        cursor = self._cursor
        if (
            cursor is None
            or cursor.position != first_position
            or cursor.indexed_offset <= last_position
            or cursor.generation != self._index.generation
        ):
            cursor = self._cursor = ItemCursor(self._index, first_position, self._pace)
        return cursor

    async def finish(self) -> None:
        """Do nothing, because `take` has compared all."""

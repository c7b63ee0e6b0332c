"""Stores the units of one consume queue in segment files of equal length.

    consumequeue/<topic>/<queue id>/00000000000000000000   …/00000000000006000000
                                    the first segment      the last segment

A segment has its full length from the start (sparse) and is named by the byte offset of its first
unit, 20 digits. There are no gaps. If a queue's first message is inside the first segment,
pre-blanks (`units.py`) fill the space before it. After the last unit the last segment is zero, so
that neither this broker nor Apache's reads units that were cut off: `cut` shortens the file and
extends it again.

`load` reads only names and lengths, and repairs the traces of a crash or of deleted files: it
extends a short file, and removes empty files and every file after a short one, an empty one or a
gap, because the units of a queue have no holes. The removed units come again from the log.
"""

from typing import Final, final

from broker_trio.model.errors import StoreCorrupt
from broker_trio.store.log.segments import segment_name
from broker_trio.store.open_files import OpenFiles
from broker_trio.store.queues.units import PRE_BLANK, UNIT_BYTES

CONSUME_QUEUE_DIRECTORY: Final = "consumequeue"
SIZE_ADVICE: Final = "store.consume_queue_segment_units must be the files' length divided by 20"


@final
class QueueFiles:
    """Reads and writes units by their queue offset. Opens a file when it is first used."""

    __slots__ = ("_bytes", "_end", "_files", "_first", "_named", "_units", "directory")

    def __init__(self, files: OpenFiles, segment_units: int, topic: str, queue_id: int) -> None:
        self._files = files
        self._units = segment_units
        self._bytes = segment_units * UNIT_BYTES
        self.directory = f"{CONSUME_QUEUE_DIRECTORY}/{topic}/{queue_id}"
        self._first = self._end = 0  # segments [first, end) exist
        self._named = (-1, "")  # the segment that was used last, and its path

    def __len__(self) -> int:
        return self._end - self._first

    @property
    def first_unit(self) -> int:
        """The offset of the first unit in the files."""
        return self._first * self._units

    @property
    def last_segment_unit(self) -> int:
        """The offset of the first unit in the newest segment."""
        return (self._end - 1) * self._units

    @property
    def capacity_unit(self) -> int:
        """The offset after the last unit that fits the files."""
        return self._end * self._units

    def segment_after(self, unit: int) -> int:
        """The offset of the first unit in the segment after that of `unit`."""
        return (unit // self._units + 1) * self._units

    def _path(self, segment: int) -> str:
        if segment != self._named[0]:
            self._named = (segment, f"{self.directory}/{segment_name(segment * self._bytes)}")
        return self._named[1]

    def corrupt(self, position: int, problem: str, path: str | None = None) -> StoreCorrupt:
        """The error to raise; `position` is a byte of the file, or of the queue without `path`."""
        return StoreCorrupt(f"{self._files.disk.root}/{path or self.directory}", position, problem)

    def listed(self) -> list[tuple[str, int, int]]:
        """Path, segment number and size of each file. Changes nothing; raises `StoreCorrupt`."""
        found = []
        for name in self._files.disk.list(self.directory):
            path = f"{self.directory}/{name}"
            if len(name) != 20 or not name.isdigit() or int(name) % self._bytes:
                raise self.corrupt(0, f"not a segment of {self._bytes} bytes; {SIZE_ADVICE}", path)
            size = self._files.disk.stat(path).size
            if size > self._bytes:
                raise self.corrupt(size, f"a segment has {self._bytes} bytes; {SIZE_ADVICE}", path)
            found.append((path, int(name) // self._bytes, size))
        return found

    def load(self) -> bool:
        """Find the files; whether none was missing or damaged. Raises `StoreCorrupt`."""
        whole = True
        previous = None
        for path, segment, size in self.listed():
            if size == 0 or not whole or (previous is not None and segment != previous + 1):
                self._files.unlink(self.directory, path)
                whole = False
                continue
            if size < self._bytes:
                self._files.open_to_write(path).truncate(self._bytes)
                whole = False
            if previous is None:
                self._first = segment
            previous = segment
            self._end = segment + 1
        return whole

    def write(self, unit: int, data: bytearray) -> int:
        """Write units from offset `unit` on, up to the segment's end. Raises `OSError`.

        Returns the number of written units. Creates a missing segment, with pre-blanks in the first
        one.
        """
        segment, inside = divmod(unit, self._units)
        if segment >= self._end or not len(self):
            self._create(segment, inside)
        count = min(len(data) // UNIT_BYTES, self._units - inside)
        part = data if count * UNIT_BYTES == len(data) else data[: count * UNIT_BYTES]
        self._files.open_to_write(self._path(segment)).write_at(inside * UNIT_BYTES, part)
        return count

    def _create(self, segment: int, blanks: int) -> None:
        first = not len(self)
        file = self._files.create(self.directory, self._path(segment), self._bytes)
        if first and blanks:
            file.write_at(0, PRE_BLANK * blanks)
        if first:
            self._first = segment
        self._end = segment + 1

    def read_nowait(self, unit: int, count: int) -> bytes:
        """Up to `count` units, at most to the segment's end. Raises `trio.WouldBlock`."""
        segment, inside = divmod(unit, self._units)
        if not self._first <= segment < self._end:
            return b""
        count = min(count, self._units - inside)
        return self._files.read_nowait(self._path(segment), inside * UNIT_BYTES, count * UNIT_BYTES)

    async def read(self, unit: int, count: int) -> bytes:
        """As `read_nowait`, but waits for the device; empty if the file is deleted meanwhile."""
        segment, inside = divmod(unit, self._units)
        if not self._first <= segment < self._end:
            return b""
        count = min(count, self._units - inside)
        path = self._path(segment)
        try:
            return await self._files.read(path, inside * UNIT_BYTES, count * UNIT_BYTES)
        except FileNotFoundError:
            return b""

    def read_blocking(self, unit: int) -> bytes:
        """One unit. Blocks the loop: only for a start and for cutting a replica's log."""
        segment, inside = divmod(unit, self._units)
        if not self._first <= segment < self._end:
            return b""
        file = self._files.open(self._path(segment))
        return file.read_at_blocking(inside * UNIT_BYTES, UNIT_BYTES)

    def cut(self, end: int) -> None:
        """Remove every unit from offset `end` on. Raises `OSError`."""
        while len(self) and self.last_segment_unit >= end:
            self._end -= 1
            self._files.unlink(self.directory, self._path(self._end))
        if len(self) and end < self.capacity_unit:
            file = self._files.open_to_write(self._path(self._end - 1))
            file.truncate((end - self.last_segment_unit) * UNIT_BYTES)
            file.truncate(self._bytes)

    def drop_before(self, unit: int) -> int:
        """Delete segments that end at or before `unit`, never the last; returns their number."""
        dropped = 0
        while len(self) > 1 and self.first_unit + self._units <= unit:
            self._files.unlink(self.directory, self._path(self._first))
            self._first += 1
            dropped += 1
        return dropped

    def unlink_all(self) -> None:
        """Remove every segment. Raises `OSError`."""
        while len(self):
            self._end -= 1
            self._files.unlink(self.directory, self._path(self._end))
        self._first = self._end = 0

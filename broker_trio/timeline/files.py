"""Keeps a server's events in memory and in its data directory. No file error stops the server.

    events/current    Events are appended. When it is full, it replaces `previous`.
    events/previous
    events/range      The event numbers that the two files should hold, to count lost events.

An event costs two writes to the page cache, and no fsync, task or timer. The files are read only
at the start. What cannot be written stays in memory, and is tried again with each `save`.
"""

import errno
from collections import deque
from contextlib import closing
from typing import Final, NamedTuple, final

import msgspec
import structlog

from broker_trio.runtime.seams import Disk, File
from broker_trio.timeline.lines import Number, NumberedEvent, decode_lines, encode_line
from broker_trio.wire.events import ServerEvent

CURRENT_PATH: Final = "events/current"
PREVIOUS_PATH: Final = "events/previous"
RANGE_PATH: Final = "events/range"
FILE_BYTES_MAX: Final = 1 << 20
PAGE_BYTES: Final = 4_096
RANGE_BYTES: Final = 192  # the range is padded to this size, so that rewriting it needs no space

log = structlog.get_logger("timeline")


class EventRange(msgspec.Struct):
    """The numbers of the saved events, and the `Disk.cache_life` of their last writer."""

    first: Number = 1
    first_of_current: Number = 1
    last: Number = 0
    cache_life: str = ""


class EventLine(NamedTuple):
    """An event as it is in the file, which takes less memory than its objects."""

    number: int
    at_ms: int
    data: bytes

    def decode_event(self) -> ServerEvent:
        return next(decode_lines(self.data, NumberedEvent)).event


@final
class EventFiles:
    """Keeps a server's events in memory and in files.

    `lines` has the events that are kept, the oldest first. No method raises `OSError`.
    """

    def __init__(self, disk: Disk) -> None:
        self.lines: deque[EventLine] = deque()
        self.has_host_restarted = False
        self._disk = disk
        self._range = EventRange()
        self._first = 1  # Earlier events were dropped to make room.
        self._last = 0
        self._bytes = 0
        self._unsaved: deque[EventLine] = deque()
        self._is_failing = False

    @property
    def lost_count(self) -> int:
        return self._last + 1 - self._first - len(self.lines)

    @property
    def unsaved_count(self) -> int:
        return len(self._unsaved)

    @property
    def has_dropped(self) -> bool:
        return self._first > 1

    def load(self) -> None:
        """Load the intact events from the files. Missing ones show in `lost_count`."""
        previous = dict(decode_lines(self._read_file(PREVIOUS_PATH), NumberedEvent))
        current = dict(decode_lines(self._read_file(CURRENT_PATH), NumberedEvent))
        events = previous | current
        saved = next(decode_lines(self._read_file(RANGE_PATH), EventRange), None)
        if saved is None:
            saved = EventRange(
                first=min(events, default=1),
                first_of_current=min(current, default=max(events, default=0) + 1),
            )
        cache_life = self._disk.cache_life
        self.has_host_restarted = saved.cache_life not in {"", cache_life}
        # After a power loss, the range may be older or newer than the events.
        saved.first = min([saved.first, *events])
        saved.last = max([saved.last, saved.first - 1, *events])
        saved.cache_life = cache_life
        self._range = saved
        self._first = saved.first
        self._last = saved.last
        for number in sorted(events):
            self._keep_event(number, events[number])
        if self.lost_count:
            log.warning("timeline.events_lost", count=self.lost_count)

    def _read_file(self, path: str) -> bytes:
        try:
            with closing(self._disk.open(path)) as file:
                positions = range(0, min(file.size(), FILE_BYTES_MAX), PAGE_BYTES)
                return b"".join(_read_page(file, position) for position in positions)
        except FileNotFoundError:
            return b""
        except OSError as error:
            log.warning("timeline.unreadable", path=path, problem=str(error))
            return b""

    def add(self, event: ServerEvent) -> None:
        """Keep the event in memory until `save` writes it."""
        self._last += 1
        self._unsaved.append(self._keep_event(self._last, event))

    def _keep_event(self, number: int, event: ServerEvent) -> EventLine:
        line = EventLine(number, event.at_ms, encode_line(NumberedEvent(number, event)))
        self.lines.append(line)
        self._bytes += len(line.data)
        while self._bytes > 2 * FILE_BYTES_MAX:
            oldest = self.lines.popleft()
            self._bytes -= len(oldest.data)
            self._first = oldest.number + 1
            if self._unsaved and self._unsaved[0] is oldest:
                self._unsaved.popleft()
        return line

    def save(self) -> None:
        """Write the unsaved events, as far as the disk takes them."""
        if not self._unsaved:
            return
        problem = ""
        # A full disk still lets the range be overwritten, so the next start counts what is lost.
        for write in (self._write_events, self._write_range):
            try:
                write()
            except OSError as error:
                problem = str(error)
        if problem and not self._is_failing:
            log.warning("timeline.unsaved", problem=problem)
        self._is_failing = bool(problem)

    def _write_events(self) -> None:
        while self._unsaved:
            line = self._unsaved[0]
            if self._append_line(line):
                self._unsaved.popleft()
            else:
                self._disk.rename(CURRENT_PATH, PREVIOUS_PATH)
                self._range.first = self._range.first_of_current
                self._range.first_of_current = line.number

    def _append_line(self, line: EventLine) -> bool:
        """Append the line, or return False if the file is full.

        The file is opened each time, because it may have been deleted.
        """
        with closing(self._disk.open(CURRENT_PATH, create=True)) as file:
            size = file.size()
            if size and size + len(line.data) > FILE_BYTES_MAX:
                return False
            try:
                file.write_at(size, line.data)
            except OSError as error:
                if error.errno != errno.EIO:
                    raise
                # A bad sector in the last page would fail every later append too.
                next_page = size + -size % PAGE_BYTES
                if next_page + len(line.data) > FILE_BYTES_MAX:
                    return False
                file.write_at(next_page, line.data)
        return True

    def _write_range(self) -> None:
        self._range.last = self._last
        with closing(self._disk.open(RANGE_PATH, create=True)) as file:
            file.write_at(0, encode_line(self._range).ljust(RANGE_BYTES))


def _read_page(file: File, position: int) -> bytes:
    """Read one page. Replace an unreadable one by a line break, so only its lines are lost."""
    try:
        return file.read_at_blocking(position, PAGE_BYTES)
    except OSError as error:
        log.warning("timeline.unreadable", path=file.path, position=position, problem=str(error))
        return b"\n"

"""Keeps the checksums of the commit log in `broker_trio/checksums/`, one file for each segment.

    log   ............... on disk, with checksums ..........│.... recent ....│
                                               recent_begin ^     ^ summed_end

An append only copies its bytes to the buffer `recent`. Their checksums are computed in bulk from
that copy, so a faulty write to the disk cannot affect them. Readers at the log's end are served
from `recent` too. `CommitLog` has the one `LogChecksums` of a store.

* A checksum on disk is true until the log is cut. A cut removes it durably before the next append.
* Checksums may be missing anywhere: in an older store, after a power loss, or on a full disk. The
  scrubber then adopts them.
* A file here means that the store should have that segment. So retention removes it first.
"""

import errno
from collections.abc import Sequence
from typing import Final, final

import structlog
import trio

from broker_trio.model.errors import NO_SPACE
from broker_trio.runtime.seams import Buffer, Disk
from broker_trio.store.checksums.pages import (
    ENCODED_BYTES,
    PAGE_SPAN,
    ChecksumPage,
    decode_pages,
    encode_page,
    is_intact_page,
)
from broker_trio.store.log.segments import (
    BLOCK_BYTES,
    SEGMENT_NAME,
    read_what_is_readable,
    segment_name,
)
from broker_trio.store.open_files import OpenFiles

CHECKSUM_DIRECTORY: Final = "broker_trio/checksums"
UNSUMMED_BYTES_MAX: Final = 256 << 10
RECENT_BYTES_KEPT: Final = 2 << 20
RECENT_GROWTH: Final = 3
"""`recent` is trimmed only at this multiple of the bytes to keep, because trimming copies them."""
SPARE_BYTES_MAX: Final = 1 << 20  # by which the buffer of `recent` grows beyond what is needed
CACHED_PAGES_MAX: Final = 1_024  # under a megabyte of memory, for 60 MiB of log
OPEN_CHECKSUM_FILES_MAX: Final = 8

log = structlog.get_logger()


def checksum_path(base: int) -> str:
    return f"{CHECKSUM_DIRECTORY}/{segment_name(base)}"


@final
class LogChecksums:
    """The checksums of one log. Calls that write raise `OSError`, but not for a full disk."""

    def __init__(self, disk: Disk, segment_bytes: int) -> None:
        self._disk = disk
        self._segment_bytes = segment_bytes
        self._files = OpenFiles(disk, OPEN_CHECKSUM_FILES_MAX)
        self._flushing = trio.Lock()
        self._cache: dict[int, ChecksumPage] = {}
        self._last = ChecksumPage(0, 0)  # Appends extend this page, so it stays in memory.
        self._changes = 0  # Grows when older pages are written or removed.
        self._released_to = 0
        self._is_full = False
        self._buffer = memoryview(bytearray())  # `recent` is its filled part.
        self.recent = self._buffer
        self.recent_begin = 0
        self.summed_end = 0

    def page_of(self, position: int) -> int:
        """Return the offset at which the page of this byte begins."""
        return position - position % self._segment_bytes % PAGE_SPAN

    def _locate(self, position: int) -> tuple[str, int]:
        """Return the file with the page of this byte, and the page's position in it."""
        inside = position % self._segment_bytes
        return checksum_path(position - inside), inside // PAGE_SPAN * ENCODED_BYTES

    # -- appending --------------------------------------------------------------------------------

    def open_at(self, physical_end: int) -> None:
        """Expect the next append at this offset. Blocks."""
        self.recent = self._buffer[:0]
        self.recent_begin = physical_end
        self.summed_end = physical_end
        (self._last,) = self.load_blocking(physical_end, physical_end + 1)

    def append(self, parts: Sequence[Buffer]) -> None:
        """Note the next bytes of the log."""
        end = len(self.recent)
        needed = end + sum(map(len, parts))
        if needed > len(self._buffer):
            self._replace_buffer(needed + min(needed, SPARE_BYTES_MAX))
        for part in parts:
            self._buffer[end : end + len(part)] = part
            end += len(part)
        self.recent = self._buffer[:end]
        if self.recent_begin + end - self.summed_end > UNSUMMED_BYTES_MAX:
            self.catch_up()

    def _replace_buffer(self, size: int) -> None:
        """Move `recent` to new memory. That is seldom done, because each new page costs a fault."""
        self._buffer = memoryview(bytearray(size))
        self._buffer[: len(self.recent)] = self.recent
        self.recent = self._buffer[: len(self.recent)]

    def catch_up(self, *, keep_bytes: int = RECENT_BYTES_KEPT) -> None:
        """Write the checksums of all that was appended, and shorten `recent`."""
        data = self.recent[self.summed_end - self.recent_begin :]
        while data:
            position = self.summed_end
            begin = self.page_of(position)
            to_segment_end = self._segment_bytes - position % self._segment_bytes
            size = min(len(data), begin + PAGE_SPAN - position, to_segment_end)
            if begin == position:
                self._last = ChecksumPage(begin, begin)
            if self._last.end == position:
                self._write(self._last.extend(data[:size], is_adopted=False))
            self.summed_end += size
            data = data[size:]
        if len(self.recent) > RECENT_GROWTH * keep_bytes:
            surplus = len(self.recent) - keep_bytes
            self._buffer[:keep_bytes] = self.recent[surplus:]
            self.recent = self._buffer[:keep_bytes]
            self.recent_begin += surplus
            if len(self._buffer) > (RECENT_GROWTH + 1) * keep_bytes:  # as after a huge append
                self._replace_buffer(keep_bytes)

    def replace(self, page: ChecksumPage) -> None:
        """Write an adopted or repaired page. The caller must not have awaited since loading it."""
        self._changes += 1
        self._write(page)

    def _write(self, page: ChecksumPage) -> None:
        if page.begin == self._last.begin:
            self._last = page
        self._remember(page)
        if page.begin >= self._released_to:
            self._write_at(*self._locate(page.begin), encode_page(page))

    def _write_at(self, path: str, position: int, data: bytes) -> None:
        """Write to a file of checksums, creating it if needed. Empty `data` only creates it.

        Checksums may be missing, so two errors are only logged. After an I/O error the file is
        deleted. On a full disk the write is dropped, with one warning until a write succeeds again.
        """
        try:
            try:
                file = self._files.open_to_write(path)
            except FileNotFoundError:
                file = self._files.create(CHECKSUM_DIRECTORY, path, 0)
            if data:
                file.write_at(position, data)
            self._is_full = False
        except OSError as error:
            if error.errno == errno.EIO and self._disk.exists(path):
                # A bad sector refuses a write of less than a block. The scrubber makes a new file.
                log.warning("checksums.unwritable", path=path)
                self._files.unlink(CHECKSUM_DIRECTORY, path)
            elif error.errno not in NO_SPACE:
                raise
            elif not self._is_full:
                self._is_full = True
                log.warning("checksums.no_space", path=path)

    async def flush(self) -> None:
        """Make the checksums of all that was appended durable, and their removal too."""
        self.catch_up()
        if self._files.is_touched or self._flushing.locked():
            async with self._flushing:
                await self._files.flush_touched()

    # -- reading ----------------------------------------------------------------------------------

    def _remember(self, page: ChecksumPage) -> None:
        self._cache.pop(page.begin, None)
        self._cache[page.begin] = page
        if len(self._cache) > CACHED_PAGES_MAX:
            del self._cache[next(iter(self._cache))]

    def _decode(self, begins: range, data: bytes) -> list[ChecksumPage]:
        """Decode and cache pages. A page in memory wins: a full disk may have refused its write."""
        if self._last.sums:
            self._remember(self._last)
        pages = [self._cache.get(page.begin, page) for page in decode_pages(begins, data)]
        for page in pages:
            self._remember(page)
        return pages

    def load_nowait(self, begin: int, end: int) -> list[ChecksumPage]:
        """Return the pages for these bytes of one segment. Raises `trio.WouldBlock`."""
        first = self._cache.get(self.page_of(begin))
        if first is not None and end <= first.end:
            return [first]
        begins = range(self.page_of(begin), end, PAGE_SPAN)
        try:
            return [self._cache[page_begin] for page_begin in begins]
        except KeyError:
            path, position = self._locate(begin)
        try:
            data = self._files.open(path).read_at_nowait(position, len(begins) * ENCODED_BYTES)
        except OSError as error:
            data = _count_as_missing(error)
        return self._decode(begins, data)

    async def load(self, begin: int, end: int) -> list[ChecksumPage]:
        """As `load_nowait`, but wait for the device. The pages are current when it returns."""
        begins = range(self.page_of(begin), end, PAGE_SPAN)
        path, position = self._locate(begin)
        while True:
            try:
                return self.load_nowait(begin, end)
            except trio.WouldBlock:
                changes = self._changes
            try:
                data = await self._files.read(path, position, len(begins) * ENCODED_BYTES)
            except OSError as error:
                data = _count_as_missing(error)
            if changes == self._changes:
                return self._decode(begins, data)

    def load_blocking(self, begin: int, end: int) -> list[ChecksumPage]:
        """As `load`, but block instead of waiting."""
        begins = range(self.page_of(begin), end, PAGE_SPAN)
        path, position = self._locate(begin)
        try:
            data = self._files.open(path).read_at_blocking(position, len(begins) * ENCODED_BYTES)
        except OSError as error:
            data = _count_as_missing(error)
        return self._decode(begins, data)

    async def scrub(self, begin: int, end: int) -> bool:
        """Read the pages for these bytes from the device, and return whether any was damaged.

        After damage, the pages that are still known are written again, and the others become empty.
        `begin` must be the offset of a page that is the first in a block of the file.
        """
        path, position = self._locate(begin)
        begins = range(begin, end, PAGE_SPAN)
        size = len(begins) * ENCODED_BYTES
        try:
            file = self._disk.open(path)
        except FileNotFoundError:
            self._files.close()  # Else writes would go on into the deleted file.
            data, unreadable_bytes = bytes(size), size
        else:
            try:
                data, unreadable_bytes = await read_what_is_readable(
                    file.read_device_at, position, size
                )
            finally:
                file.close()
        is_damaged = unreadable_bytes > 0
        for number, page_begin in enumerate(begins):
            stored = data[number * ENCODED_BYTES : (number + 1) * ENCODED_BYTES]
            if not is_intact_page(page_begin, stored):
                (known,) = await self.load(page_begin, page_begin + 1)
                is_damaged |= bool(known.sums) or any(stored)
        is_damaged = is_damaged and begin >= self._released_to
        if is_damaged:
            await self._write_again(begins)
        return is_damaged

    async def _write_again(self, begins: range) -> None:
        """Write whole blocks, which replaces bad sectors."""
        count = len(begins) + -len(begins) % (BLOCK_BYTES // ENCODED_BYTES)
        segment_end = begins.start - begins.start % self._segment_bytes + self._segment_bytes
        pages = await self.load(begins.start, min(begins.start + count * PAGE_SPAN, segment_end))
        data = b"".join(map(encode_page, pages)).ljust(count * ENCODED_BYTES, b"\0")
        self._write_at(*self._locate(begins.start), data)

    # -- the list of segments ---------------------------------------------------------------------

    def list_segments(self) -> list[int]:
        """Return the bases of the segments that the store should have."""
        names = self._disk.list(CHECKSUM_DIRECTORY)
        return [int(name) for name in names if SEGMENT_NAME.fullmatch(name)]

    def expect_segment(self, base: int) -> None:
        """Note that the store should have this segment, whether it has checksums or not."""
        self._released_to = min(self._released_to, base)
        if not self._disk.exists(checksum_path(base)):
            self._write_at(checksum_path(base), 0, b"")

    def release(self, physical_end: int) -> None:
        """Forget the segments that end at or before this offset. `flush` makes it durable."""
        self._released_to = physical_end
        for base in self.list_segments():
            if base < physical_end:
                self._files.unlink(CHECKSUM_DIRECTORY, checksum_path(base))

    def cut(self, physical_end: int) -> None:
        """Remove all checksums that reach beyond this offset. `flush` makes it durable. Blocks."""
        self.catch_up()
        (page,) = self.load_blocking(physical_end, physical_end + 1)
        self._cache = {}
        self._last = ChecksumPage(0, 0)
        self._changes += 1
        self._released_to = min(self._released_to, physical_end)
        self._files.close()
        for base in self.list_segments():
            if base >= physical_end:
                self._files.unlink(CHECKSUM_DIRECTORY, checksum_path(base))
        # A killed process may have removed some of them, and not made that durable.
        self._files.touch_directory(CHECKSUM_DIRECTORY)
        path, position = self._locate(physical_end)
        if self._disk.exists(path):
            is_kept = bool(page.sums) and page.end <= physical_end
            self._files.open_to_write(path).truncate(position + ENCODED_BYTES * is_kept)
            if page.end > physical_end:
                self._write(page.cut(physical_end))
        self.open_at(physical_end)

    def close(self) -> None:
        self._files.close()


def _count_as_missing(error: OSError) -> bytes:
    """Treat unreadable checksums as missing: their bytes stay unchecked until the next scrub."""
    if error.errno not in {errno.ENOENT, errno.EIO}:
        raise error
    return b""

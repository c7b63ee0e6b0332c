"""Reads and writes one open file of a RealDisk, at given positions.

Writes loop until complete: the kernel may take fewer bytes than it was given (a signal, a full
disk, the 2 GiB limit of one call), and an unnoticed short write would be a hole in the commit log.
Reads loop as well, because the caller must not take a short read for the end of the file.

Worker threads use a duplicate of the descriptor, made under the file's lock. So
`close` on the event loop cannot close a descriptor that a thread uses, nor can its number be reused
for another file meanwhile. The lock is held for one `dup` or `close`, never during I/O.
"""

import errno
import mmap
import os
import threading
from collections.abc import Callable, Sequence
from contextlib import suppress
from typing import Final, final

import trio

from broker_trio.runtime.page_cache import CacheReader
from broker_trio.runtime.seams import Buffer

PARTS_MAX: Final = 1024  # IOV_MAX of Linux and macOS
SCRATCH_BYTES: Final = 512 << 10  # twice the largest pull reply; larger reads allocate
HOT_WINDOW_BYTES: Final = 4 << 20  # see disk.py: bytes appended last, which are surely cached
O_DIRECT: Final = getattr(os, "O_DIRECT", 0)
DIRECT_BLOCK_BYTES: Final = 4096  # O_DIRECT reads whole sectors, of 512 or 4,096 bytes
_of_thread: Final = threading.local()
fdatasync: Final = getattr(os, "fdatasync", os.fsync)


class Threads:
    """Limits a disk's worker threads, by kind, so that no kind of work starves another.

    8 flushes serve consume queues, index and others at once. More than 16 reads would only
    queue in the device.
    """

    def __init__(self) -> None:
        self.flush = trio.CapacityLimiter(8)
        self.read = trio.CapacityLimiter(16)
        self.metadata = trio.CapacityLimiter(4)
        # One buffer is enough for read_at_nowait: it runs on the event loop and never awaits.
        self.cache_reader = CacheReader(SCRATCH_BYTES)


def write_parts(descriptor: int, parts: Sequence[Buffer], at: int) -> int:
    """Write the parts one behind the other; return the position behind the last one."""
    for begin in range(0, len(parts), PARTS_MAX):
        chunk = parts[begin : begin + PARTS_MAX]
        size = sum(map(len, chunk))
        done = os.pwritev(descriptor, chunk, at)
        if done < size:  # rare: write the rest of this chunk as one buffer
            rest = memoryview(b"".join(chunk))
            while done < size:
                done += os.pwrite(descriptor, rest[done:], at + done)
        at += size
    return at


def _read_whole(descriptor: int, position: int, size: int) -> bytes:
    """Read up to `size` bytes; never allocates more than the file has."""
    size = min(size, os.fstat(descriptor).st_size - position)
    if size <= 0:
        return b""
    data = os.pread(descriptor, size, position)
    if len(data) == size or not data:
        return data
    parts = [data]
    at = len(data)
    while at < size and (data := os.pread(descriptor, size - at, position + at)):
        parts.append(data)
        at += len(data)
    return b"".join(parts)


def _read_device(descriptor: int, position: int, size: int) -> bytes:
    """Read up to `size` bytes, bypassing the page cache as far as the system allows."""
    size = min(size, os.fstat(descriptor).st_size - position)
    if size <= 0:
        return b""
    if not O_DIRECT:  # macOS
        return _read_whole(descriptor, position, size)
    try:
        return _read_direct(descriptor, position, size)
    except OSError as error:
        # EINVAL: the file system refuses direct I/O. The others: /proc is absent or closed.
        if error.errno not in (errno.EINVAL, errno.ENOENT, errno.EACCES):
            raise
    # The kernel drops only pages that lie wholly within the range.
    begin, end = _align_range(position, size, mmap.PAGESIZE)
    os.posix_fadvise(descriptor, begin, end - begin, os.POSIX_FADV_DONTNEED)
    return _read_whole(descriptor, position, size)


def _read_direct(descriptor: int, position: int, size: int) -> bytes:
    begin, end = _align_range(position, size, DIRECT_BLOCK_BYTES)
    skipped = position - begin
    # A duplicate would share its flags with the original, and the path may name another file.
    direct = os.open(f"/proc/self/fd/{descriptor}", os.O_RDONLY | os.O_CLOEXEC | O_DIRECT)
    try:
        buffer = _get_aligned_buffer(end - begin)
        done = 0
        while done < skipped + size:
            more = os.preadv(direct, [buffer[done:]], begin + done)
            if more == 0:
                break
            done += more
        return bytes(buffer[skipped : min(done, skipped + size)])
    finally:
        os.close(direct)


def _get_aligned_buffer(size: int) -> memoryview:
    """Return memory that begins at a page, as O_DIRECT requires.

    A thread keeps it until it exits, because new pages cost more than the read that fills them.
    """
    if len(getattr(_of_thread, "buffer", b"")) < size:
        _of_thread.buffer = mmap.mmap(-1, size, flags=mmap.MAP_PRIVATE)
    return memoryview(_of_thread.buffer)[:size]


def _align_range(position: int, size: int, block: int) -> tuple[int, int]:
    """Return the begin and end of the blocks that hold a range."""
    end = position + size
    return position - position % block, end + -end % block


@final
class RealFile:
    """An open file of a RealDisk, made by `RealDisk.open`."""

    def __init__(
        self, path: str, full: str, descriptor: int, threads: Threads, *, nowait: bool
    ) -> None:
        self._path = path
        self.full_path = full
        self._descriptor = descriptor
        self._threads = threads
        self._closing = threading.Lock()
        self._nowait = nowait
        self._hot_from = self._hot_to = 0  # range appended last; only used without RWF_NOWAIT

    @property
    def path(self) -> str:
        return self._path

    def size(self) -> int:
        return os.fstat(self._descriptor).st_size

    def is_unlinked(self) -> bool:
        return os.fstat(self._descriptor).st_nlink == 0

    def write_at(self, position: int, data: Buffer) -> None:
        size = len(data)
        try:
            done = os.pwrite(self._descriptor, data, position)
            if done < size:
                rest = memoryview(data)
                while done < size:
                    done += os.pwrite(self._descriptor, rest[done:], position + done)
        except OSError as error:
            error.filename = self.full_path
            raise
        if not self._nowait:
            self._note_append(position, size)

    def write_parts_at(self, position: int, parts: Sequence[Buffer]) -> None:
        try:
            end = write_parts(self._descriptor, parts, position)
        except OSError as error:
            error.filename = self.full_path
            raise
        if not self._nowait:
            self._note_append(position, end - position)

    def _note_append(self, position: int, size: int) -> None:
        if position != self._hot_to:
            self._hot_from = position
        self._hot_to = position + size
        self._hot_from = max(self._hot_from, self._hot_to - HOT_WINDOW_BYTES)

    def read_at_nowait(self, position: int, size: int) -> bytes:
        """Read from the page cache, or raise `trio.WouldBlock` if that might wait for the device.

        A file system without RWF_NOWAIT cannot tell what is cached. There, only the bytes that were
        appended last (the *hot window*) are read. The result is short only at the file's end.
        """
        if not self._nowait:
            return self._read_hot_window(position, size)
        reader = self._threads.cache_reader
        if size > SCRATCH_BYTES:
            size = max(0, min(size, self.size() - position))
            reader = CacheReader(size)
        try:
            return reader.read(self._descriptor, position, size)
        except BlockingIOError:
            raise trio.WouldBlock from None
        except OSError as error:
            error.filename = self.full_path
            raise

    def _read_hot_window(self, position: int, size: int) -> bytes:
        end = min(position + size, self.size())
        if position < end and not (self._hot_from <= position and end <= self._hot_to):
            raise trio.WouldBlock
        return _read_whole(self._descriptor, position, size)

    async def read_at(self, position: int, size: int) -> bytes:
        if self._nowait and size <= SCRATCH_BYTES:  # A thread costs more than a read of the cache.
            await trio.lowlevel.checkpoint()
            with suppress(trio.WouldBlock):
                return self.read_at_nowait(position, size)
        return await self._read_in_thread(_read_whole, position, size)

    async def read_device_at(self, position: int, size: int) -> bytes:
        return await self._read_in_thread(_read_device, position, size)

    async def _read_in_thread(
        self, read: Callable[[int, int, int], bytes], position: int, size: int
    ) -> bytes:
        """Read in a worker thread, which goes on after a cancel; its bytes are dropped then."""

        def work() -> bytes:
            descriptor = self.duplicate()
            try:
                return read(descriptor, position, size)
            except OSError as error:
                error.filename = self.full_path
                raise
            finally:
                os.close(descriptor)

        return await trio.to_thread.run_sync(
            work, abandon_on_cancel=True, limiter=self._threads.read
        )

    def duplicate(self) -> int:
        """Return another descriptor of the file, which the caller closes."""
        with self._closing:
            return os.dup(self._descriptor)

    def read_at_blocking(self, position: int, size: int) -> bytes:
        return _read_whole(self._descriptor, position, size)

    def reserve(self, position: int, size: int) -> None:
        """Allocate space; the file's size becomes at least `position + size`.

        The free space is checked first: a fallocate that fails half-way keeps what it got (tried on
        ext4), and so would use up the last free bytes, which topics and offsets need.
        """
        before = os.fstat(self._descriptor)
        file_system = os.fstatvfs(self._descriptor)
        # Exact for files filled from their start, as all of ours are.
        missing = min(size, position + size - before.st_blocks * 512)
        if missing > file_system.f_bavail * file_system.f_frsize:
            raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC), self.full_path)
        try:
            if hasattr(os, "posix_fallocate"):
                os.posix_fallocate(self._descriptor, position, size)
            elif before.st_size < position + size:  # macOS cannot allocate, only set the size
                os.ftruncate(self._descriptor, position + size)
        except OSError as error:
            error.filename = self.full_path
            if self.size() > before.st_size:  # another process took the space: free our part
                os.ftruncate(self._descriptor, before.st_size)
            raise

    def truncate(self, size: int) -> None:
        os.ftruncate(self._descriptor, size)
        self._hot_to = min(self._hot_to, size)
        self._hot_from = min(self._hot_from, self._hot_to)

    async def flush(self) -> None:
        """Flush in a worker thread. EBADF: the file was closed before, and not flushed."""

        def work() -> None:
            descriptor = self.duplicate()
            try:
                fdatasync(descriptor)
            finally:
                os.close(descriptor)

        try:
            await trio.to_thread.run_sync(work, abandon_on_cancel=True, limiter=self._threads.flush)
        except OSError as error:
            error.filename = self.full_path
            raise

    def close(self) -> None:
        """Close the file; safe to call twice. Every other call afterwards fails with EBADF."""
        with self._closing:
            descriptor = self._descriptor
            self._descriptor = -1
            if descriptor != -1:
                os.close(descriptor)

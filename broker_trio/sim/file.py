"""Implements the File seam on a simulated disk: one open file, with its page cache.

A write is in the cache when it returns, and dirty until a flush that began later has ended. As on
Linux, a flush that fails with EIO leaves the pages readable and clean: the next flush succeeds
although the data never reached the disk. So callers must not repeat a failed flush.

`SimDisk.open` makes the files. An `Inode` holds a file's bytes, both cached and durable. Each
change goes through the device's `enter`, which raises planned errors, and `done`, where a planned
crash happens. After a crash, calls raise `Dead`.
"""

import errno
import os
from collections.abc import Sequence
from typing import final

import trio

from broker_trio.runtime.seams import Buffer, File
from broker_trio.sim.device import FLUSH_S, READ_S, SimDevice
from broker_trio.sim.disk_faults import Dead, Kind
from broker_trio.sim.media import Inode


@final
class SimFile:
    """An open file, made by `SimDisk.open`; useless once its process was killed."""

    def __init__(self, disk: SimDevice, path: str, inode: Inode) -> None:
        self._disk = disk
        self._path = path
        self._inode = inode
        self._boot = disk.boot
        self._closed = False

    @property
    def path(self) -> str:
        return self._path

    def _alive(self) -> Inode:
        if self._boot != self._disk.boot:
            raise Dead
        self._disk.alive()
        if self._closed:
            raise OSError(errno.EBADF, os.strerror(errno.EBADF), self._path)
        return self._inode

    def _enter(self, kind: Kind) -> Inode:
        self._alive()
        self._disk.enter(kind, self._path)
        return self._inode

    def size(self) -> int:
        return self._alive().cache.size

    def write_at(self, position: int, data: Buffer) -> None:
        disk = self._disk
        inode = self._alive()
        if not inode.can_write(position, len(data)):
            raise disk.report_bad_sector("write", self._path)
        try:
            disk.enter("write", self._path)
            disk.allocate(inode, position + len(data), self._path)
        except OSError:  # the kernel may have written a part before it failed
            self._write_part(position, data)
            raise
        if disk.faults.next_is_last:  # killed inside the call: likewise
            self._write_part(position, data)
        else:
            self._write(position, data)
        disk.done("write", self._path)

    def _write_part(self, position: int, data: Buffer) -> None:
        """Write a random prefix of the data, as a write does that fails or is interrupted."""
        part = self._disk.entropy.randint(0, len(data))
        room = self._inode.allocated - position  # only allocated space: the disk may be full
        self._write(position, data[: max(0, min(part, room))])

    def _write(self, position: int, data: Buffer) -> None:
        self._inode.write(position, data)
        self._inode.modified_ms = self._disk.now_ms()

    def write_parts_at(self, position: int, parts: Sequence[Buffer]) -> None:
        self.write_at(position, b"".join(parts))

    def read_at_nowait(self, position: int, size: int) -> bytes:
        """Read from the page cache. A share `cold` of the reads misses it: `WouldBlock`."""
        inode = self._enter("read")
        if self._disk.cold and self._disk.entropy.random() < self._disk.cold:
            raise trio.WouldBlock
        if not inode.can_read(position, size):
            raise trio.WouldBlock
        return inode.cache.read(position, size)

    async def read_at(self, position: int, size: int) -> bytes:
        self._enter("read")
        await self._disk.wait(READ_S)
        return self._read_cache(position, size)

    def read_at_blocking(self, position: int, size: int) -> bytes:
        self._enter("read")
        return self._read_cache(position, size)

    def _read_cache(self, position: int, size: int) -> bytes:
        if not self._inode.can_read(position, size):
            raise self._disk.report_bad_sector("read", self._path)
        return self._inode.cache.read(position, size)

    async def read_device_at(self, position: int, size: int) -> bytes:
        """Read past the page cache, which shows damage that the cache hides."""
        inode = self._enter("read")
        await self._disk.wait(READ_S)
        if inode.find_bad_pages(position, size):
            raise self._disk.report_bad_sector("read", self._path)
        return inode.read_device(position, size)

    def is_unlinked(self) -> bool:
        return not self._disk.has_name(self._alive())

    def reserve(self, position: int, size: int) -> None:
        """Preallocate space, as fallocate does."""
        inode = self._enter("reserve")
        self._disk.allocate(inode, position + size, self._path)
        if position + size > inode.cache.size:
            inode.resize(position + size)
        self._disk.done("reserve", self._path)

    def truncate(self, size: int) -> None:
        inode = self._enter("truncate")
        inode.resize(size)
        self._disk.release(inode, size)
        inode.modified_ms = self._disk.now_ms()
        self._disk.done("truncate", self._path)

    async def flush(self) -> None:
        """Flush; if cancelled, the data stay dirty, so that a crash may keep or lose them."""
        disk = self._disk
        inode = self._alive()
        number = inode.number
        await disk.wait(FLUSH_S)
        try:
            disk.enter("flush", self._path)
        except OSError:
            inode.flush_failed(number, disk.entropy)
            raise
        # Two points for a crash: before the data is durable, and after.
        disk.done("flush", self._path)
        inode.flushed(number)
        disk.done("flush", self._path)

    def close(self) -> None:
        """Close the file; allowed after a kill, too."""
        self._closed = True


@final
class SimFsyncWorker:
    """Implements the FsyncWorker seam without a thread: the task that waits flushes the file."""

    def __init__(self) -> None:
        self._send_file, self._receive_file = trio.open_memory_channel[File](1)

    def start(self, file: File) -> None:
        self._send_file.send_nowait(file)

    async def wait(self) -> None:
        file = await self._receive_file.receive()
        await file.flush()

    def close(self) -> None:
        self._send_file.close()
        self._receive_file.close()

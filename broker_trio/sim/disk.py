"""Implements the Disk seam on a simulated disk, with kills, power losses, errors and a full disk.

Each simulated machine has one, and tests of the store make their own:

    disk = SimDisk(random.Random(seed))        a machine's disk, empty
    …a process opens files on it…
    disk.crash(power=True)                     from now on every call of the process raises Dead
    disk.restart()                             the next process may use it; old handles stay dead

Servers reach the file system through the Disk seam, so they run on a `SimDisk` unchanged. Calls
that wait (`flush`, `read_at`, `replace`, `sync_directory`) sleep for a random time, which costs
nothing under a Trio MockClock. They use no threads, because virtual time would jump while a thread
works.

`capacity_bytes`, `inodes_max`, `cold` (the share of reads that miss the page cache) and `slow` (a
factor of every wait) may be set at any time; `faults` plans errors.
"""

import errno
import os
from typing import Final, final

import trio

from broker_trio.runtime.database import Database
from broker_trio.runtime.paths import NAME_BYTES_MAX, check_directory, check_path, parent_of
from broker_trio.runtime.seams import Buffer, File, FsyncWorker, Stat, Usage
from broker_trio.sim.database import SimDatabase
from broker_trio.sim.device import FLUSH_S, SimDevice, directories_above
from broker_trio.sim.file import SimFile, SimFsyncWorker
from broker_trio.sim.media import Inode

LOCK_NAME: Final = "lock"


def _error(number: int, path: str) -> OSError:
    return OSError(number, os.strerror(number), path)


@final
class SimDisk(SimDevice):
    """The Disk of a simulated machine."""

    def _find(self, path: str) -> Inode:
        inode = self._names.now.get(check_path(path))
        if inode is not None:
            return inode
        if path in self._directories:
            raise _error(errno.EISDIR, path)
        if any(directory in self._names.now for directory in directories_above(path)):
            raise _error(errno.ENOTDIR, path)
        raise _error(errno.ENOENT, path)

    def _make_directories(self, path: str) -> None:
        for directory in directories_above(path):
            if directory in self._names.now:
                raise _error(errno.ENOTDIR, directory)
            self._directories[directory] = None

    def open(self, path: str, *, create: bool = False) -> File:
        self.alive()
        try:
            inode = self._find(path)
        except FileNotFoundError:
            if not create:
                raise
            inode = self._create(path)
        return SimFile(self, path, inode)

    def open_database(self, path: str) -> Database:
        return SimDatabase(disk=self, device=self, path=path)

    def _create(self, path: str) -> Inode:
        if max(len(name.encode()) for name in path.split("/")) > NAME_BYTES_MAX:
            raise _error(errno.ENAMETOOLONG, path)
        self.enter("create", path)
        if 0 < self.inodes_max <= self.used_inodes:
            raise _error(errno.ENOSPC, path)
        self._make_directories(path)
        inode = Inode(self.now_ms())
        self._names.change({path: inode})
        self.done("create", path)
        return inode

    def open_fsync_worker(self) -> FsyncWorker:
        return SimFsyncWorker()

    def exists(self, path: str) -> bool:
        self.alive()
        return check_path(path) in self._names.now or path in self._directories

    def list(self, directory: str) -> list[str]:
        self.alive()
        if check_directory(directory) in self._names.now:
            raise _error(errno.ENOTDIR, directory)
        found = [*self._names.now, *self._directories]
        return sorted(path.rpartition("/")[2] for path in found if parent_of(path) == directory)

    def stat(self, path: str) -> Stat:
        self.alive()
        inode = self._find(path)
        return Stat(inode.cache.size, inode.modified_ms)

    def set_modified(self, path: str, modified_ms: int) -> None:
        self.alive()
        self._find(path).modified_ms = modified_ms

    def read(self, path: str) -> bytes:
        self.enter("read", path)
        inode = self._find(path)
        if not inode.can_read(0, inode.cache.size):
            raise self.report_bad_sector("read", path)
        return inode.cache.read(0, inode.cache.size)

    async def replace(
        self, path: str, *data: Buffer, keep: str = "", private: bool = False
    ) -> None:
        """Replace a file atomically. If `keep` is a path, the old file moves there."""
        self.alive()
        check_path(path)
        held = b"".join(data)
        async with self._replacing:
            # Once begun it runs to its end, as in a worker thread. The waits are short, and a crash
            # ends them even while the device hangs.
            with trio.CancelScope(shield=True):
                beside = path + ".tmp"
                file = self.open(beside, create=True)
                if file.size():
                    file.truncate(0)
                file.write_at(0, held)
                await file.flush()
                before = self._names.now.get(path) if keep else None
                self.rename(beside, path)
                if before is not None:
                    self._name(before, keep)
                await self.sync_directory(parent_of(path))

    def _name(self, inode: Inode, path: str) -> None:
        """Give a new name to a file that has lost its own."""
        self.enter("rename", path)
        self._names.change({check_path(path): inode})
        self._count_used()
        self.done("rename", path)

    def rename(self, old: str, new: str) -> None:
        self.enter("rename", old)
        check_path(new)
        if old in self._directories:
            moved = self._rename_directory(old, new)
        elif new in self._directories:
            raise _error(errno.EISDIR, new)
        else:
            moved = {old: None, new: self._find(old)}
            self._make_directories(new)
        if old != new:
            self._names.change(moved)
            self._count_used()
        self.done("rename", old)

    def _rename_directory(self, old: str, new: str) -> dict[str, Inode | None]:
        if new in self._names.now:
            raise _error(errno.ENOTDIR, new)
        if old != new and self.list(new):
            raise _error(errno.ENOTEMPTY, new)
        moved: dict[str, Inode | None] = {}
        for path in [path for path in self._names.now if path.startswith(f"{old}/")]:
            moved[path] = None
            moved[new + path[len(old) :]] = self._names.now[path]
        for directory in [
            one for one in self._directories if one == old or one.startswith(f"{old}/")
        ]:
            del self._directories[directory]
            self._directories[new + directory[len(old) :]] = None
        self._make_directories(new)
        return moved

    def unlink(self, path: str) -> None:
        self.enter("unlink", path)
        if path in self._directories:
            if self.list(path):
                raise _error(errno.ENOTEMPTY, path)
            del self._directories[path]
        else:
            self._find(path)
            self._names.change({path: None})
            self._count_used()
        self.done("unlink", path)

    async def sync_directory(self, directory: str) -> None:
        self.alive()
        if check_directory(directory) and directory not in self._directories:
            raise _error(errno.ENOENT, directory)
        await self.wait(FLUSH_S)
        self.enter("sync", directory)
        self.done("sync", directory)
        self._names.synced(directory)
        self.done("sync", directory)

    def usage(self) -> Usage:
        self.alive()
        return Usage(
            total=self.capacity_bytes,
            free=max(0, self.capacity_bytes - self._used_bytes),
            inodes_total=self.inodes_max,
            inodes_free=max(0, self.inodes_max - self.used_inodes),
        )

    def lock(self) -> None:
        """Take the store's lock file. Raises `BlockingIOError` if it is already taken."""
        self.alive()
        if self._locked and self.exists(LOCK_NAME):
            raise BlockingIOError(errno.EAGAIN, "another process has this store", self.root)
        file = self.open(LOCK_NAME, create=True)
        if not file.size() and self.usage().free >= len(b"lock"):
            file.write_at(0, b"lock")
        self._locked = True

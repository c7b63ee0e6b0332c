"""Simulates the device below a SimDisk: latency, errors, free space, crashes and restarts.

`SimDisk` extends `SimDevice` with the file system calls that servers use, and `SimFile` relies on
the device for everything but its own bytes. The device belongs to the machine and not to a process,
so it stays over restarts, with all that survived a crash. Each call of a process goes through
`alive` or `enter` first and `done` after its effect, which is where kills, planned errors and power
losses happen.

`Dead` is the exception that each call of a killed process raises. `entropy` is the run's seeded
random generator, and `trace` adds an event to the run's log.
"""

import errno
import os
from collections.abc import Callable
from fnmatch import fnmatchcase
from typing import Final

import trio

from broker_trio.runtime.paths import ancestors, parent_of
from broker_trio.runtime.seams import Clock, Entropy
from broker_trio.sim.clock import START_MS
from broker_trio.sim.disk_faults import Dead, DiskFaults, Kind
from broker_trio.sim.media import PAGE, Inode, Names, list_pages
from broker_trio.sim.time import pass_time

FLUSH_S: Final = (0.000_5, 0.008)  # an SSD without and with a queue before it
READ_S: Final = (0.000_1, 0.002)
CAPACITY_BYTES: Final = 256 << 20  # also limits the memory that a careless test takes


def ignore(*_: object) -> None:
    """The default of `trace` and `on_crash`."""


class SimDevice:
    """One machine's disk. `cold`: share of `read_at_nowait` calls that find no cached page."""

    def __init__(
        self,
        entropy: Entropy,
        *,
        clock: Clock | None = None,
        name: str = "sim",
        capacity_bytes: int = CAPACITY_BYTES,
        cold: float = 0.0,
        trace: Callable[..., None] = ignore,
    ) -> None:
        self.entropy = entropy
        self.clock = clock
        self.trace = trace
        self.root = f"{name}:"
        self.capacity_bytes = capacity_bytes
        self.inodes_max = 0  # of files and directories; 0 means no limit
        self.cold = cold
        self.slow = 1.0  # factor of every wait
        self.faults = DiskFaults()
        self.bad_sector_writes = 0  # those that have failed
        self.on_crash: Callable[[bool], None] = ignore  # called with `power`; it ends a Node
        # Identifies the page cache's contents; changes whenever they are lost.
        self.cache_life = "1"
        self.boot = 1  # number of starts: handles from before the last one are dead
        self.up = True
        self._names = Names()  # the files by path: as they are, and as far as they are durable
        self._directories: dict[str, None] = {}
        self._hung: trio.Event | None = None
        self._slow_until = 0.0  # the end of the last wait that was slowed down
        self._used_bytes = 0
        self._locked = False
        self._replacing = trio.Lock()

    # ---- crashes, restarts and changed disks

    def crash(self, *, power: bool) -> None:
        """Stop the process that uses the disk: kill -9, or with `power` a power loss.

        A power loss after a kill takes unflushed writes of the killed process, too.
        """
        if not self.up and not power:
            return
        self.up = False
        if power:
            self.cache_life = str(int(self.cache_life) + 1)
            for inode in self._inodes():
                inode.lose_power(self.entropy)
            self._names.lose_power(self.entropy)
            self._directories = {
                one: None for path in self._names.now for one in directories_above(path)
            }
            self._count_used()
        self.trace("disk.crash", self.root, power)
        self.resume()
        self.on_crash(power)

    def restart(self) -> None:
        """Make the disk usable for the next process; kill the present one if it still runs."""
        self.crash(power=False)
        self.boot += 1
        self.up = True
        self._locked = False
        self._replacing = trio.Lock()

    def image(self) -> Names:
        """A copy of all files, as a backup; the machine must be off."""
        assert not self.up, "a disk in use cannot be copied"
        return self._names.copy()

    def copy_files(self, patterns: tuple[str, ...]) -> Names:
        """An image of the files that match a shell pattern, as a running process sees them."""
        chosen = Names()
        for path, inode in self._names.now.items():
            if any(fnmatchcase(path, pattern) for pattern in patterns):
                chosen.now[path] = inode
        return chosen.copy()

    def put_in(self, image: Names | None) -> None:
        """Replace the disk by a copy of an image, or by an empty one; the machine must be off."""
        assert not self.up, f"{self.root} is in use"
        self._names = Names() if image is None else image.copy()
        self._directories = {
            one: None for path in self._names.now for one in directories_above(path)
        }
        self.cache_life = str(int(self.cache_life) + 1)
        self._count_used()

    def hang(self) -> None:
        """Let calls that wait not return until `resume`; writes and cached reads go on."""
        if self._hung is None:
            self._hung = trio.Event()

    @property
    def hangs(self) -> bool:
        return self._hung is not None

    @property
    def is_well(self) -> bool:
        """Whether it neither hangs nor is slowed down."""
        return not self.hangs and self.slow <= 1.0 and trio.current_time() >= self._slow_until

    def resume(self) -> None:
        """End a `hang`."""
        if self._hung is not None:
            self._hung.set()
            self._hung = None

    def durable(self, path: str) -> bytes | None:
        """The content of a file that surely survives a power loss; None if the name may not."""
        inode = self._names.durable.get(path)
        return None if inode is None else inode.durable.read(0, inode.durable.size)

    def peek(self, path: str, position: int, size: int) -> bytes:
        """Read a file for the checks of a run: no operation is counted, and no fault strikes."""
        inode = self._names.now.get(path)
        return b"" if inode is None else inode.cache.read(position, size)

    def peek_device(self, path: str) -> bytes:
        """Read a whole file as `peek` does, but past the page cache. Bad sectors read as zeros."""
        inode = self._names.now.get(path)
        return b"" if inode is None else inode.read_device(0, inode.cache.size)

    def list_files(self, prefix: str = "") -> list[str]:
        """Return the sorted paths that begin with `prefix`, also while the machine is off."""
        return sorted(path for path in self._names.now if path.startswith(prefix))

    # ---- damage from outside, while a process runs or not
    # With `hidden` only the platter rots, and reads show that after `evict` or a power loss.
    # Without it the page cache changes too, as with `dd`.

    def flip_bit(self, path: str, bit: int, *, hidden: bool = False) -> None:
        """Flip one bit, counted from the file's start."""
        inode = self._names.now[path]
        flipped = bytes(byte ^ (1 << bit % 8) for byte in inode.read_device(bit // 8, 1))
        inode.damage(bit // 8, flipped, hidden=hidden)

    def zero_range(self, path: str, position: int, size: int, *, hidden: bool = False) -> None:
        self._names.now[path].damage(position, bytes(size), hidden=hidden)

    def break_sectors(self, path: str, position: int, size: int, *, hidden: bool = False) -> None:
        """Make reads of the pages of a range fail with EIO, until they are written again."""
        inode = self._names.now[path]
        for page in list_pages(position, min(size, inode.cache.size - position)):
            inode.damage(page, bytes(PAGE), hidden=hidden)
            inode.bad_pages.add(page)
            if not hidden:
                inode.hidden_pages.discard(page)

    def truncate_file(self, path: str, size: int) -> None:
        inode = self._names.now[path]
        inode.resize(size)
        inode.flushed(inode.number)
        self.release(inode, size)

    def delete_file(self, path: str) -> None:
        """Delete a file for good. A process that has it open can still read and write it."""
        assert path in self._names.now, f"{self.root} has no {path}"
        self._names.change({path: None})
        self._names.synced(parent_of(path))
        self._count_used()

    def evict(self) -> None:
        """Drop the files with hidden damage from the page cache."""
        for inode in self._inodes():
            if inode.hidden_pages:
                inode.evict()

    # ---- for SimFile and SimDisk

    def has_name(self, inode: Inode) -> bool:
        return inode in self._names.now.values()

    def report_bad_sector(self, kind: Kind, path: str) -> OSError:
        """Trace an operation that has met a bad sector, and return its error."""
        if kind == "write":
            self.bad_sector_writes += 1
        self.trace("disk.error", self.root, kind, path, errno.EIO)
        return OSError(errno.EIO, os.strerror(errno.EIO), path)

    def alive(self) -> None:
        """Raise Dead if the process was killed; every call of the process begins with it."""
        if not self.up:
            raise Dead

    def enter(self, kind: Kind, path: str) -> None:
        """Begin an operation: raise Dead after a kill, or the planned error, if there is one."""
        self.alive()
        error = self.faults.error(kind, path)
        if error is not None:
            self.trace("disk.error", self.root, kind, path, error.errno)
            raise error

    def done(self, kind: Kind, path: str) -> None:
        """End an operation: count it, and crash if that was planned for it."""
        self.trace("disk", self.root, kind, path)
        end = self.faults.counted(kind, path)
        if end is not None:
            self.crash(power=end == "power")
            raise Dead

    async def wait(self, bounds_s: tuple[float, float]) -> None:
        """Wait for the device's latency, and while it hangs."""
        boot = self.boot
        wait_s = self.entropy.uniform(*bounds_s) * self.slow
        if self.slow > 1.0:
            self._slow_until = max(self._slow_until, trio.current_time() + wait_s)
        await pass_time(wait_s)
        while self._hung is not None:
            await self._hung.wait()
        if not self.up or self.boot != boot:
            raise Dead

    def allocate(self, inode: Inode, end: int, path: str) -> None:
        """Allocate space for a file up to `end`. Raises `OSError(ENOSPC)`."""
        more = end - inode.allocated
        if more <= 0:
            return
        if more > self.capacity_bytes - self._used_bytes:
            raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC), path)
        inode.allocated = end
        self._used_bytes += more

    def release(self, inode: Inode, end: int) -> None:
        """Free the space of a file beyond `end`."""
        self._used_bytes -= max(0, inode.allocated - end)
        inode.allocated = min(inode.allocated, end)

    @property
    def used_bytes(self) -> int:
        """The allocated bytes. Set `capacity_bytes` to this value to make the disk full."""
        return self._used_bytes

    @property
    def used_inodes(self) -> int:
        """The number of files and directories. Set `inodes_max` to it to allow no new file."""
        return len(self._names.now) + len(self._directories)

    def _count_used(self) -> None:
        self._used_bytes = sum(inode.allocated for inode in self._names.now.values())

    def now_ms(self) -> int:
        return START_MS if self.clock is None else self.clock.wall_ms()

    def _inodes(self) -> list[Inode]:
        both = [*self._names.now.values(), *self._names.durable.values()]
        return list({id(inode): inode for inode in both}.values())


def directories_above(path: str) -> list[str]:
    """The directories on the way to a file, outermost first."""
    return list(ancestors(parent_of(path)))

"""Reads and tunes what a server uses of its host: descriptors, memory, CPUs, key files, syncfs.

Segments, key indexes and connections need file descriptors. A broker without any left refuses
connections first and then fails to begin a new segment, so operators watch their number.
"""

import ctypes
import fcntl
import os
import re
import resource
from pathlib import Path
from typing import NamedTuple

from broker_trio.model.parse.files import read_limited

DESCRIPTORS = "/proc/self/fd"
DESCRIPTORS_EXPECTED = 32_768  # the kernel's table for them takes 256 KiB
# These are options of mallopt(3).
M_MMAP_THRESHOLD = -3
M_ARENA_MAX = -8


class DescriptorUse(NamedTuple):
    """Descriptors in use (-1: unknown on this system) and the soft limit (-1: none)."""

    used: int
    limit: int


class ProcessUse(NamedTuple):
    """The memory (-1: unknown) and the CPU time of this process."""

    virtual_bytes: int
    resident_bytes: int
    cpu_s: float


def process_use() -> ProcessUse:
    times = os.times()
    try:
        pages = read_file("/proc/self/statm").split()[:2]
        virtual, resident = (int(count) * resource.getpagesize() for count in pages)
    except OSError:  # no descriptor is left
        virtual = resident = -1
    return ProcessUse(virtual, resident, times.user + times.system)


def open_files() -> DescriptorUse:
    """The file descriptors of this process."""
    soft, _ = resource.getrlimit(resource.RLIMIT_NOFILE)
    try:
        # Since Linux 6.2, st_size is the number of descriptors. A listing uses one itself.
        used = os.stat(DESCRIPTORS).st_size or len(os.listdir(DESCRIPTORS)) - 1
    except OSError:
        used = -1
    return DescriptorUse(used, -1 if soft == resource.RLIM_INFINITY else soft)


def raise_open_files() -> int:
    """Raise the soft limit of descriptors, often 1,024, to the hard one; return it (-1: none)."""
    _, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    if hard != resource.RLIM_INFINITY:  # macOS reports that, and refuses it as a soft limit
        resource.setrlimit(resource.RLIMIT_NOFILE, (hard, hard))
        _grow_descriptor_table(min(hard, DESCRIPTORS_EXPECTED))
    return open_files().limit


def _grow_descriptor_table(count: int) -> None:
    """Grow the kernel's table of descriptors to `count` entries now.

    Linux doubles the table when it is full. In a process with threads it then waits for all CPUs,
    which would stop the event loop for some 100 ms just when many clients connect.
    """
    with open(os.devnull, "rb") as file:
        os.close(fcntl.fcntl(file, fcntl.F_DUPFD_CLOEXEC, count - 1))


def read_file(path: str) -> bytes:
    """The content of a small file, such as a key or a certificate. Raises `OSError`."""
    return read_limited(Path(path), regular_only=True)  # Reading a pipe might never end.


def release_memory() -> None:
    """Return freed memory to the system, which glibc would otherwise keep."""
    if trim := getattr(ctypes.CDLL(None), "malloc_trim", None):
        trim(0)


def release_large_blocks_at_once() -> None:
    """Make glibc map each large block separately, so that freeing one returns its memory."""
    _set_malloc_option(M_MMAP_THRESHOLD, 512 << 10)  # By default glibc raises this threshold.


def share_heap_between_threads() -> None:
    """Keep glibc from giving each thread a heap. Call it before threads start.

    `release_memory` does not shorten those heaps, so each keeps the largest buffers that a read of
    its thread ever needed. They save no time either: under the GIL one thread allocates at a time.
    """
    _set_malloc_option(M_ARENA_MAX, 1)


def _set_malloc_option(option: int, value: int) -> None:
    if mallopt := getattr(ctypes.CDLL(None), "mallopt", None):
        mallopt(option, value)


def can_sync_file_system(descriptor: int) -> bool:
    """Whether syncfs is as good as an fsync of every file on this descriptor's file system.

    It reports failed writes only since Linux 5.8, and a FUSE file system may ignore the call.
    """
    if [int(part) for part in re.findall(r"\d+", os.uname().release)[:2]] < [5, 8]:
        return False
    try:
        mounts = read_file("/proc/self/mountinfo").decode(errors="replace")
    except OSError:
        return False
    device = os.fstat(descriptor).st_dev
    line = rf"(?m)^\d+ \d+ {os.major(device)}:{os.minor(device)} .* - (ext4|xfs) "
    return re.search(line, mounts) is not None


def sync_file_system(descriptor: int, path: str) -> None:
    """Call syncfs. Raises `OSError` for writes that failed since the descriptor was opened."""
    if ctypes.CDLL(None, use_errno=True).syncfs(descriptor):
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()), path)
    os.fsync(descriptor)  # empties the device's cache, also where ext4 has no journal


def cpu_count() -> int:
    """The number of CPUs of the host."""
    return os.cpu_count() or 1

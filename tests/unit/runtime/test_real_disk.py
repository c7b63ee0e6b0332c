"""Tests the real disk's cold pages, its lock, and file systems without RWF_NOWAIT."""

import errno
import fcntl
import os
import shutil
import struct
import subprocess
import sys
import threading
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest
import trio

from broker_trio.runtime import real_file
from broker_trio.runtime.disk import RealDisk
from broker_trio.runtime.host import open_files, sync_file_system
from broker_trio.runtime.real_file import HOT_WINDOW_BYTES
from broker_trio.store.open_files import OpenFiles


@pytest.fixture
def disk(tmp_path: Path) -> Iterator[RealDisk]:
    disk = RealDisk(str(tmp_path))
    yield disk
    disk.close()


@pytest.fixture
def without_nowait(tmp_path: Path) -> RealDisk:
    return RealDisk(str(tmp_path), nowait=False)


@pytest.fixture
def tells_cold_pages(disk: RealDisk) -> None:
    """A skip inside a Trio test would lose its reason, which CI checks."""
    if not disk.nowait_supported:
        pytest.skip("does not apply: this file system cannot tell cold pages")


def drop_from_cache(path: Path) -> None:
    descriptor = os.open(path, os.O_RDONLY)
    os.fsync(descriptor)
    os.posix_fadvise(descriptor, 0, 0, os.POSIX_FADV_DONTNEED)
    os.close(descriptor)


@pytest.mark.usefixtures("tells_cold_pages")
async def test_cold_reads_block_only_a_thread(disk: RealDisk, tmp_path: Path) -> None:
    """A page that is not cached is WouldBlock on the loop and is read by the awaited call."""
    file = disk.open("log", create=True)
    data = os.urandom(1 << 20)
    file.write_at(0, data)
    assert file.read_at_nowait(0, 1 << 20) == data

    def read_dropped() -> None:
        # The kernel may keep the pages, or read them ahead before the call looks at them.
        for _ in range(20):
            drop_from_cache(tmp_path / "log")
            file.read_at_nowait(0, 1 << 20)

    with pytest.raises(trio.WouldBlock):
        read_dropped()
    assert await file.read_at(0, 1 << 20) == data
    assert file.read_at_nowait(0, 1 << 20) == data


@pytest.mark.usefixtures("tells_cold_pages")
async def test_a_cold_tail_is_not_the_end_of_the_file(disk: RealDisk, tmp_path: Path) -> None:
    """Where only the head of a range is cached the response is WouldBlock, never a short read."""
    file = disk.open("log", create=True)
    file.write_at(0, bytes(8 << 20))
    drop_from_cache(tmp_path / "log")
    assert len(file.read_at_blocking(0, 1)) == 1  # brings in the first pages only
    with pytest.raises(trio.WouldBlock):
        file.read_at_nowait(0, 8 << 20)


@pytest.mark.usefixtures("tells_cold_pages")
async def test_device_read_leaves_the_page_cache_alone(disk: RealDisk, tmp_path: Path) -> None:
    file = disk.open("log", create=True)
    data = os.urandom(1 << 20)
    file.write_at(0, data)
    await file.flush()
    assert data == await file.read_device_at(0, len(data))
    assert data == file.read_at_nowait(0, len(data))

    async def read_dropped() -> None:
        for _ in range(20):  # the kernel may keep the pages
            drop_from_cache(tmp_path / "log")
            assert data == await file.read_device_at(0, len(data))
            file.read_at_nowait(0, len(data))

    with pytest.raises(trio.WouldBlock):
        await read_dropped()


@pytest.mark.skipif(sys.platform != "linux", reason="does not apply: no O_DIRECT")
async def test_device_read_falls_back_only_if_direct_io_is_refused(
    disk: RealDisk, monkeypatch: pytest.MonkeyPatch
) -> None:
    file = disk.open("log", create=True)
    file.write_at(0, b"abc")
    errors = [errno.EINVAL, errno.EIO]

    def fail(*_: object) -> int:
        number = errors.pop(0)
        raise OSError(number, os.strerror(number))

    monkeypatch.setattr(os, "preadv", fail)
    assert await file.read_device_at(1, 9) == b"bc"
    with pytest.raises(OSError, match=r"Input/output error.*log"):
        await file.read_device_at(1, 9)


@pytest.mark.skipif(not shutil.which("findmnt"), reason="does not apply: not Linux")
def test_old_messages_need_no_thread_in_a_portable_build_of_python(tmp_path, monkeypatch):
    command = ["findmnt", "--noheadings", "--output=FSTYPE", "--target", tmp_path]
    if subprocess.check_output(command, text=True).split()[-1] not in ("ext4", "xfs"):
        pytest.skip("does not apply: this file system may be unable to tell cold pages")
    monkeypatch.delattr(os, "RWF_NOWAIT", raising=False)
    (tmp_path / "log").write_bytes(b"abcdef")
    with closing(RealDisk(str(tmp_path))) as disk, closing(disk.open("log")) as file:
        assert file.read_at_nowait(2, 9) == b"cdef"


def test_the_probe_leaves_nothing_behind(disk: RealDisk) -> None:
    """Asking the file system for RWF_NOWAIT leaves an empty directory empty."""
    assert disk.list("") == []


@pytest.mark.skipif(not os.path.isdir("/dev/shm"), reason="no tmpfs here")
def test_tmpfs_is_found_out_at_start() -> None:
    """On tmpfs, which refuses the flag, the disk says so and its appends are still read hot."""
    root = f"/dev/shm/broker-trio-test-{os.getpid()}"
    disk = RealDisk(root)
    try:
        assert not disk.nowait_supported
        file = disk.open("log", create=True)
        file.write_at(0, b"abc")
        assert file.read_at_nowait(0, 9) == b"abc"
    finally:
        disk.unlink("log")
        os.rmdir(root)


def test_own_appends_are_hot_without_nowait(without_nowait: RealDisk) -> None:
    """Consecutive appends are read on the loop, together and at the end; older bytes are not."""
    without_nowait.open("log", create=True).write_at(0, b"before")
    file = without_nowait.open("log")
    file.write_at(6, b"one,")
    file.write_parts_at(10, [b"two", b"!"])
    assert file.read_at_nowait(6, 8) == b"one,two!"
    assert file.read_at_nowait(10, 99) == b"two!"
    assert file.read_at_nowait(14, 1) == b""
    with pytest.raises(trio.WouldBlock):
        file.read_at_nowait(5, 2)


def test_the_hot_window_is_bounded(without_nowait: RealDisk) -> None:
    """What was appended longer ago than the window holds goes to a thread."""
    file = without_nowait.open("log", create=True)
    chunk = bytes(1 << 20)
    for at in range(0, HOT_WINDOW_BYTES + len(chunk), len(chunk)):
        file.write_at(at, chunk)
    assert len(file.read_at_nowait(len(chunk), 9)) == 9
    with pytest.raises(trio.WouldBlock):
        file.read_at_nowait(len(chunk) - 1, 9)


def test_writes_elsewhere_move_the_window(without_nowait: RealDisk) -> None:
    """A write that does not append begins a new window; truncation ends it."""
    file = without_nowait.open("log", create=True)
    file.write_at(0, b"0123456789")
    file.write_at(4, b"xy")
    assert file.read_at_nowait(4, 2) == b"xy"
    with pytest.raises(trio.WouldBlock):
        file.read_at_nowait(3, 3)
    file.truncate(5)
    file.truncate(8)
    with pytest.raises(trio.WouldBlock):
        file.read_at_nowait(4, 2)


def test_directories_of_unknown_past_are_synced_up_to_the_root(tmp_path: Path) -> None:
    """Directories made by an earlier process are made durable once by this one, then no more."""
    RealDisk(str(tmp_path)).open("a/b/c/x", create=True)
    disk = RealDisk(str(tmp_path))
    assert list(disk._directories_to_sync("a/b/c")) == ["a/b/c", "a/b", "a", ""]
    trio.run(disk.sync_directory, "a/b")
    assert list(disk._directories_to_sync("a/b/c")) == ["a/b/c", "a/b"]
    trio.run(disk.sync_directory, "a/b/c")
    assert list(disk._directories_to_sync("a/b/c")) == ["a/b/c"]
    disk.open("a/new/x", create=True)
    assert list(disk._directories_to_sync("a/new")) == ["a/new", "a"]


def test_other_processes_see_the_lock(disk: RealDisk, tmp_path: Path) -> None:
    """A program that locks byte 0 the POSIX way, as a Java broker does, is kept out."""
    disk.lock()
    with pytest.raises(BlockingIOError):  # closes a descriptor of the file, which ends no lock
        RealDisk(str(tmp_path)).lock()
    program = (
        "import fcntl, sys\n"
        "with open(sys.argv[1], 'r+') as file:\n"
        "    try: fcntl.lockf(file, fcntl.LOCK_EX | fcntl.LOCK_NB, 1, 0)\n"
        "    except OSError: print('kept out')\n"
    )
    command = [sys.executable, "-S", "-E", "-c", program, str(tmp_path / "lock")]
    assert subprocess.check_output(command, text=True) == "kept out\n"
    disk.close()
    assert subprocess.check_output(command, text=True) == ""


def test_lock_is_refused_while_a_posix_lock_is_held(disk: RealDisk, tmp_path: Path) -> None:
    """A Java broker holds one on byte 0."""
    with (tmp_path / "lock").open("w") as file:
        fcntl.lockf(file, fcntl.LOCK_EX | fcntl.LOCK_NB, 1, 0)
        with pytest.raises(BlockingIOError, match="another process has locked this store"):
            disk.lock()


@pytest.mark.skipif(
    sys.platform != "linux", reason="does not apply: imitates the NFS client of Linux"
)
def test_lock_does_not_conflict_with_itself_on_nfs(
    disk: RealDisk, monkeypatch: pytest.MonkeyPatch
) -> None:
    """There `flock` is a lock on the range of the whole file, owned by the descriptor."""
    whole = struct.pack("hhqqi0q", fcntl.F_WRLCK, os.SEEK_SET, 0, 0, 0)
    monkeypatch.setattr(fcntl, "flock", lambda fd, _: fcntl.fcntl(fd, fcntl.F_OFD_SETLK, whole))
    disk.lock()


def test_errors_name_the_file(disk: RealDisk, tmp_path: Path) -> None:
    """An error from a system call on a descriptor carries the path that people know."""
    file = disk.open("a/log", create=True)
    file.close()
    with pytest.raises(OSError, match=str(tmp_path / "a/log")):
        file.write_at(0, b"x")


def test_the_root_is_made_with_its_parents(tmp_path: Path) -> None:
    """A new root appears, closed to others than owner and group."""
    disk = RealDisk(str(tmp_path / "x" / "y"))
    assert disk.root == str(tmp_path / "x" / "y")
    assert (tmp_path / "x" / "y").stat().st_mode & 0o007 == 0


def test_a_disk_is_as_full_as_df_says(disk: RealDisk, tmp_path: Path) -> None:
    """Blocks reserved for others count neither as used nor as free; 1 % of slack: it moves."""
    ours, known = disk.usage(), shutil.disk_usage(tmp_path)
    assert abs(1 - ours.free / ours.total - known.used / (known.used + known.free)) < 0.01


async def test_a_large_file_loses_its_name_at_once_and_its_descriptor_by_the_sync(tmp_path):
    disk = RealDisk(str(tmp_path))
    file = disk.open("log/large", create=True)
    file.truncate(1 << 30)
    file.close()
    before = open_files().used
    disk.unlink("log/large")
    assert disk.list("log") == []
    await disk.sync_directory("log")
    assert open_files().used <= before


async def test_many_files_share_one_sync_and_stay_unflushed_if_it_fails(tmp_path, monkeypatch):
    monkeypatch.setattr("broker_trio.store.open_files.FLUSHED_SINGLY_MAX", 1)
    monkeypatch.setattr("broker_trio.runtime.disk.can_sync_file_system", lambda _: True)
    monkeypatch.setattr(
        "broker_trio.runtime.disk.sync_file_system", lambda _, path: sync_file_system(-1, path)
    )
    disk = RealDisk(str(tmp_path))
    disk.lock()
    files = OpenFiles(disk)
    for name in "ab":
        files.create("queues", f"queues/{name}", 20)
    with pytest.raises(OSError, match=r"Bad file descriptor.*queues"):
        await files.flush_touched()
    assert files.written_count == 2
    monkeypatch.setattr("broker_trio.runtime.disk.can_sync_file_system", lambda _: False)
    await files.flush_touched()
    assert not files.is_touched
    files.close()
    disk.close()


async def test_failed_fdatasync_raises_with_the_file_s_name(disk, monkeypatch):
    def fail(_descriptor):
        raise OSError(errno.EIO, "planted")

    file = disk.open("log", create=True)
    with monkeypatch.context() as patch, pytest.raises(OSError, match="log") as caught:  # noqa: PT012
        patch.setattr(real_file, "fdatasync", fail)
        await file.flush()
    assert caught.value.errno == errno.EIO
    await file.flush()
    file.close()


async def test_fsync_worker_reports_each_failure_with_the_file_s_name(disk, monkeypatch):
    """The kernel refuses to fsync a pipe, also for the native module."""
    good, bad = disk.open("good", create=True), disk.open("bad", create=True)
    readable, writable = os.pipe()
    monkeypatch.setattr(bad, "duplicate", lambda: os.dup(readable))
    worker = disk.open_fsync_worker()
    for _ in range(2):
        worker.start(bad)
        with pytest.raises(OSError, match="bad") as caught:
            await worker.wait()
        assert caught.value.errno == errno.EINVAL
        worker.start(good)
        await worker.wait()
    for close in (worker.close, good.close, bad.close):
        close()
    os.close(readable)
    os.close(writable)


async def test_closed_fsync_worker_leaves_no_thread_and_no_descriptor(disk):
    file = disk.open("log", create=True)
    threads, descriptors = set(threading.enumerate()), set(os.listdir("/dev/fd"))
    worker = disk.open_fsync_worker()
    (thread,) = set(threading.enumerate()) - threads
    worker.start(file)
    worker.close()
    thread.join(60)
    assert not thread.is_alive()
    assert set(os.listdir("/dev/fd")) <= descriptors
    file.close()

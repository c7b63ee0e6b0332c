"""Tests damage to the files of a simulated disk, and what the page cache hides of it."""

import random

import pytest
import trio

from broker_trio.runtime.seams import File
from broker_trio.sim.disk import SimDisk
from broker_trio.sim.disk_faults import Dead
from broker_trio.sim.media import PAGE

pytestmark = pytest.mark.usefixtures("autojump_clock")
DATA = b"a" * 3 * PAGE
EIO = "Input/output error"


@pytest.fixture
def disk() -> SimDisk:
    return SimDisk(random.Random(7))


@pytest.fixture
async def file(disk: SimDisk) -> File:
    await disk.replace("log", DATA)
    return disk.open("log")


async def test_page_cache_hides_rot_until_eviction(disk: SimDisk, file: File) -> None:
    disk.flip_bit("log", 1, hidden=True)
    disk.zero_range("log", 2, 1, hidden=True)
    assert await file.read_device_at(0, 4) == b"ca\0a"
    assert await file.read_at(0, 4) == b"aaaa"
    disk.evict()
    assert await file.read_at(0, 4) == b"ca\0a"


async def test_write_to_a_cached_page_heals_its_rot(disk: SimDisk, file: File) -> None:
    disk.break_sectors("log", 0, 1, hidden=True)
    assert file.read_at_nowait(0, 2) == b"aa"
    with pytest.raises(OSError, match=EIO):
        await file.read_device_at(0, 2)
    file.write_at(1, b"b")
    assert await file.read_device_at(0, 3) == b"aba"


async def test_bad_sector_fails_until_its_page_is_written(disk: SimDisk, file: File) -> None:
    disk.break_sectors("log", PAGE, 1, hidden=True)
    disk.crash(power=True)
    disk.restart()
    file = disk.open("log")
    assert DATA[:PAGE] == await file.read_at(0, PAGE)
    with pytest.raises(trio.WouldBlock):
        file.read_at_nowait(1, PAGE)
    with pytest.raises(OSError, match=EIO):
        await file.read_at(1, PAGE)
    with pytest.raises(OSError, match=EIO):
        disk.read("log")
    with pytest.raises(OSError, match=EIO):
        file.write_at(PAGE, b"a")
    file.write_at(PAGE, DATA[:PAGE])
    assert await file.read_device_at(0, len(DATA)) == DATA


async def test_device_read_makes_nothing_durable(disk: SimDisk, file: File) -> None:
    file.write_at(0, b"b")
    assert await file.read_device_at(0, 2) == b"ba"
    assert disk.durable("log") == DATA


async def test_open_file_sees_truncation_and_outlives_deletion(disk: SimDisk, file: File) -> None:
    disk.truncate_file("log", 2)
    assert disk.durable("log") == b"aa"
    disk.delete_file("log")
    assert file.is_unlinked()
    assert await file.read_at(0, 9) == b"aa"
    disk.crash(power=True)
    assert disk.list_files() == []


async def test_crash_is_counted_from_the_first_change_of_a_file(disk: SimDisk, file: File) -> None:
    disk.faults.crash_after_change("log", 2, power=False)
    await disk.replace("other", DATA)
    file.write_at(0, b"b")
    with pytest.raises(Dead):
        disk.unlink("other")

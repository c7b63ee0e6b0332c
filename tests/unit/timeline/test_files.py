"""The files of events are bounded, and a fault costs only the events that it hits, with a count."""

import errno
import random

import pytest

from broker_trio.sim.clock import ManualClock
from broker_trio.sim.disk import SimDisk
from broker_trio.timeline import files as module
from broker_trio.timeline.files import CURRENT_PATH, PREVIOUS_PATH, RANGE_PATH, EventFiles
from broker_trio.timeline.recorder import EventRecorder, record_event
from broker_trio.wire.events import ChangedValue, ServerEvent


@pytest.fixture
def disk():
    return SimDisk(random.Random(1))


def load(disk):
    files = EventFiles(disk)
    files.load()
    return files


def write(files, texts):
    for text in texts:
        files.add(ServerEvent(kind="repair", text=str(text)))
        files.save()
    return files


def list_texts(files):
    return [line.decode_event().text for line in files.lines]


@pytest.mark.parametrize(("path", "lost"), [(CURRENT_PATH, 1), (RANGE_PATH, 0)])
def test_any_flipped_bit_costs_at_most_one_event(disk, path, lost):
    write(load(disk), "abc")
    for bit in range(8 * disk.stat(path).size):
        disk.flip_bit(path, bit)
        files = load(disk)
        assert (len(files.lines), files.lost_count) == (3 - lost, lost)
        disk.flip_bit(path, bit)


def test_any_truncation_is_counted_and_harms_no_later_event():
    line_bytes = len(write(load(SimDisk(random.Random(1))), "a").lines[0].data)
    for size in range(3 * line_bytes):
        disk = SimDisk(random.Random(1))
        write(load(disk), "abc")
        disk.open(CURRENT_PATH).truncate(size)
        write(load(disk), "d")
        kept = (size + 1) // line_bytes
        assert (list_texts(load(disk)), load(disk).lost_count) == ([*"abc"[:kept], "d"], 3 - kept)


def test_deletion_under_a_running_server_is_counted_at_its_next_start(disk):
    files = write(load(disk), "ab")
    disk.unlink(CURRENT_PATH)
    assert list_texts(write(files, "c")) == ["a", "b", "c"]
    assert (list_texts(load(disk)), load(disk).lost_count) == (["c"], 2)


def test_read_error_is_counted_and_destroys_nothing(disk):
    write(load(disk), "ab")
    disk.faults.fail("read", path=CURRENT_PATH, times=None)
    assert write(load(disk), "c").lost_count == 2
    disk.faults.clear()
    assert (list_texts(load(disk)), load(disk).lost_count) == (["a", "b", "c"], 0)


def test_bad_sector_costs_only_the_events_of_its_page(disk):
    line_bytes = len(write(load(disk), range(300)).lines[0].data)
    disk.break_sectors(CURRENT_PATH, 5_000, 1)
    files = load(disk)
    assert 0 < files.lost_count <= 4_096 // line_bytes + 2
    assert len(files.lines) + files.lost_count == 300


def test_bad_sector_at_the_end_does_not_block_later_events(disk):
    write(load(disk), "ab")
    disk.break_sectors(CURRENT_PATH, 0, 1)
    write(load(disk), "cd")
    assert (list_texts(load(disk)), load(disk).lost_count) == (["c", "d"], 2)


@pytest.mark.parametrize("kind", ["create", "write"])
@pytest.mark.parametrize("number", [errno.EROFS, errno.ENOSPC, errno.EIO])
def test_events_wait_in_memory_until_the_disk_takes_them(disk, kind, number):
    disk.faults.fail(kind, number=number, times=None)
    files = write(load(disk), "ab")
    assert (list_texts(files), files.unsaved_count) == (["a", "b"], 2)
    disk.faults.clear()
    files.save()
    assert (list_texts(load(disk)), files.unsaved_count) == (["a", "b"], 0)


def test_restart_on_a_full_disk_counts_the_unsaved_events(disk):
    files = write(load(disk), "a")
    disk.capacity_bytes = disk.used_bytes
    write(files, range(200))
    assert (list_texts(load(disk)), load(disk).lost_count) == (["a"], 200)


@pytest.mark.parametrize("is_writable", [True, False])
def test_files_and_memory_are_bounded(disk, monkeypatch, is_writable):
    monkeypatch.setattr(module, "FILE_BYTES_MAX", 500)
    if not is_writable:
        disk.faults.fail("create", number=errno.EROFS, times=None)
    files = write(load(disk), range(200))
    assert files.unsaved_count <= len(files.lines) < 25
    if is_writable:
        assert disk.stat(CURRENT_PATH).size + disk.stat(PREVIOUS_PATH).size <= 1_000
        files = load(disk)
    assert (list_texts(files)[-1], files.lost_count, files.has_dropped) == ("199", 0, True)


async def test_crash_is_recorded_with_its_cause_and_nothing_is_written_before_the_lock(disk):
    recorder = EventRecorder(ManualClock(), disk)

    def serve():
        record_event("repair", "during the recovery")
        assert disk.list("") == []
        recorder.open("b")
        raise ExceptionGroup("of a nursery", [OSError("no disk")])

    with pytest.raises(ExceptionGroup), recorder.record_run():
        serve()
    assert list_texts(load(disk))[1:] == ["during the recovery", "crashed: OSError: no disk"]


async def test_huge_and_unencodable_texts_are_cut(disk):
    recorder = EventRecorder(ManualClock(), disk)
    recorder.open("b")
    text = "\ud800\n\x00" * 1_000
    changes = (ChangedValue(text, text, 1 << 80, text),) * 2_000
    recorder.record(ServerEvent(kind="change", text=text, changes=changes))
    line = load(disk).lines[-1]
    assert len(line.data) < 140_000
    assert len(line.decode_event().changes) + line.decode_event().changes_omitted == 2_000

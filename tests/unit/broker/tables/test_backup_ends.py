"""A backup's report survives a restart, and counts for 35 days."""

from broker_trio.broker.tables.backup_ends import PATH, BackupEnds
from broker_trio.sim.clock import ManualClock


def load(disk, clock=None):
    ends = BackupEnds(disk, clock or ManualClock())
    ends.load()
    return ends


async def test_first_report_is_saved_urgently_and_later_ones_in_time(autojump_clock, disk):
    ends = load(disk)
    for end, is_urgent in ((10, True), (20, False)):
        ends.note("bucket", end)
        assert ends.file.has_urgent_change == is_urgent
        await ends.file.persist_if_dirty()
        assert load(disk).list_current()["bucket"].end == end


async def test_silent_backup_counts_as_switched_off(autojump_clock, disk):
    clock = ManualClock()
    ends = load(disk, clock)
    ends.note("bucket", 10)
    clock.step(1)
    ends.note("directory", 10)
    clock.step(35 * 86_400_000 - 1)
    assert list(ends.list_current()) == ["directory"]


async def test_damaged_file_stops_no_start(autojump_clock, disk):
    await disk.replace(PATH, b"damaged")
    assert load(disk).list_current() == {}

"""Tests that a replica's state can be saved on a disk without any room."""

import random
from contextlib import suppress

import pytest

from broker_trio.broker.pair.state_file import STATE_PATH
from broker_trio.broker.tables.spare_files import SPARE_PATHS, replace_on_any_disk
from broker_trio.sim.disk import SimDisk
from broker_trio.sim.disk_faults import Dead


@pytest.mark.parametrize("limit", ["capacity_bytes", "inodes_max"])
async def test_each_spare_file_allows_one_durable_save(autojump_clock, limit):
    disk = SimDisk(random.Random(1))
    await replace_on_any_disk(disk, STATE_PATH, b"first")
    setattr(disk, limit, 1)
    for number in range(len(SPARE_PATHS)):
        await replace_on_any_disk(disk, STATE_PATH, b"%d" % number)
        assert disk.durable(STATE_PATH) == b"%d" % number
    with pytest.raises(OSError, match="No space"):
        await replace_on_any_disk(disk, STATE_PATH, b"one more")


async def test_power_loss_leaves_the_old_or_the_new_state(autojump_clock):
    found = set()
    for seed in range(60):
        disk = SimDisk(random.Random(seed))
        await replace_on_any_disk(disk, STATE_PATH, b"old")
        disk.inodes_max = 1
        disk.faults.power_off_at(1 + seed % 8)
        with suppress(Dead):
            await replace_on_any_disk(disk, STATE_PATH, b"newer")
        disk.faults.clear()
        disk.restart()
        found.add(disk.read(STATE_PATH))
    assert found == {b"old", b"newer"}

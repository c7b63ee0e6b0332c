"""The saved confirm offset on a disk that is full or broken."""

import errno

import pytest

from broker_trio.broker.pair.confirmed import Confirmed
from broker_trio.model.errors import StoreFailed


def load(disk, visible=0):
    confirmed = Confirmed(disk, lambda: visible)
    confirmed.load()
    return confirmed


async def test_offset_is_saved_at_the_close_and_only_if_it_has_changed(autojump_clock, disk):
    assert load(disk).offset < 0
    await load(disk, 50).close()
    operations = disk.faults.operations
    await load(disk, 50).save()
    assert (load(disk).offset, disk.faults.operations) == (50, operations)


async def test_full_disk_postpones_a_save_but_fails_a_cut(autojump_clock, disk):
    await load(disk, 50).save()
    confirmed = load(disk, 70)
    disk.faults.fail("write", number=errno.ENOSPC, times=None)
    await confirmed.save()
    with pytest.raises(OSError, match="No space"):
        await confirmed.lower(20)
    assert confirmed.offset == load(disk).offset == 50


async def test_broken_disk_fails_the_store(autojump_clock, disk):
    disk.faults.fail("write")
    with pytest.raises(StoreFailed):
        await load(disk, 50).save()

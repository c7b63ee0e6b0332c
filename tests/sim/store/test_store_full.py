"""A store on a disk without a free byte opens, is read, refuses appends by name, and goes on.

Whatever the last life left: a clean stop, or a crash at any operation with anything half done. The
disk may be full for several lives. Nothing that was acknowledged is missing, at any time.
"""

import errno
import random

import msgspec
import pytest
import trio

from broker_trio.model.codes import ResponseCode
from broker_trio.model.errors import Refused
from broker_trio.sim.device import CAPACITY_BYTES
from broker_trio.sim.disk import SimDisk
from broker_trio.store.store import Store
from tests.sim.store import store_workload as workloads
from tests.sim.store.store_workload import (
    arm,
    dies,
    draft,
    files,
    live,
    reboot,
    running,
    sending,
)
from tests.simulator.checkers.stored import (
    SentJournal,
    check_acknowledged,
    check_all,
    check_bounds,
    check_dense,
    check_sent,
    records_of,
)
from tests.waiting import until

pytestmark = pytest.mark.medium


# No watermark stands before the end, and nothing is deleted: the last byte itself is missing.
SYNC = msgspec.structs.replace(
    workloads.SYNC,
    disk_used_ratio_delete=2.0, disk_used_ratio_force=2.0, disk_used_ratio_refuse=2.0,
)  # fmt: skip
EVERYWHERE = tuple(range(60, 400, 23))


async def read_only(store: Store, journal: SentJournal) -> None:
    """All queues are read; no append is taken, and the refusal names the place.

    Keys that the index has no room for are found later.
    """
    entries = await records_of(store)
    await check_acknowledged(store, journal)
    await check_sent(store, journal, entries)
    check_dense(store, entries)
    check_bounds(store)
    with pytest.raises(Refused) as refused:
        store.appender.append(draft("x" * 32))
    assert refused.value.code == ResponseCode.SERVICE_NOT_AVAILABLE
    assert "the disk is full" in refused.value.remark
    paths = ("broker_trio/", "consumequeue/", "index/", "commitlog")
    assert any(path in refused.value.remark for path in paths)


async def recovered(store: Store, journal: SentJournal) -> None:
    """Within two rounds appends are taken again."""
    await trio.sleep(0.3)
    one = draft("a" * 32)
    at = store.appender.append(one)
    store.when_durable(at.next_physical_offset, journal.add("a" * 32, one, at))
    store.write_out()
    await store.wait_flushed(store.log.max_offset)
    await check_all(store, journal)


async def full_lives(disk: SimDisk, journal: SentJournal, *, lives: int, stop: bool) -> None:
    """Some lives without a free byte, the last of which gets space."""
    for number in range(lives):
        disk.capacity_bytes = disk.used_bytes
        async with running(disk, SYNC, stop=stop) as store:
            disk.capacity_bytes = disk.used_bytes  # what opening gave back is somebody else's
            await trio.sleep(0.3)
            await read_only(store, journal)
            if number == lives - 1:
                disk.capacity_bytes = CAPACITY_BYTES
                await recovered(store, journal)
        reboot(disk, power=not stop)
    disk.capacity_bytes = CAPACITY_BYTES
    await live(disk, SYNC, lambda store: check_acknowledged(store, journal), stop=True)


@pytest.mark.slow
@pytest.mark.parametrize("power", [True, False])
async def test_a_crashed_store_opens_on_a_full_disk(power: bool, autojump_clock: object) -> None:
    """Wherever it crashed, and however often it was started since."""
    for k in EVERYWHERE:
        disk, journal = SimDisk(random.Random(k)), SentJournal()
        arm(disk, k, power=power)
        assert await dies(disk, SYNC, sending(k, journal))
        await full_lives(disk, journal, lives=1 + k % 3, stop=k % 2 == 0)


async def test_recovery_does_not_expose_records_that_the_pair_hid_meanwhile(
    autojump_clock: object,
) -> None:
    """Recovery had no space for units, a replica hid them, and the rest of the recovery came
    through: marks that called them durable would leave a hole after the next crash."""
    for k in EVERYWHERE:
        disk, journal = SimDisk(random.Random(k)), SentJournal()
        disk.faults.power_off_at(k)
        assert await dies(disk, SYNC, sending(k, journal))
        disk.capacity_bytes = disk.used_bytes
        async with running(disk, SYNC) as store:
            await store.replica().hide_from(random.Random(k).randrange(store.log.max_offset + 1))
            disk.capacity_bytes = CAPACITY_BYTES
            # The pause is short, because the next checkpoint would hide the fault.
            await until(lambda: store._durability._rest is None, pause_s=0.001)
        reboot(disk, power=True)
        await live(disk, SYNC, lambda store, j=journal: check_all(store, j), stop=True)


async def test_a_stopped_store_opens_on_a_full_disk(autojump_clock: object) -> None:
    """After a clean stop there is no `abort` to write into: its name alone is made."""
    for seed in range(6):
        disk, journal = SimDisk(random.Random(seed)), SentJournal()
        await live(disk, SYNC, sending(seed, journal), stop=True)
        disk.restart()
        disk.capacity_bytes = disk.used_bytes
        async with running(disk, SYNC):
            assert disk.exists("abort")
        reboot(disk, power=True)
        await full_lives(disk, journal, lives=2, stop=seed % 2 == 0)


async def test_lost_queues_are_rebuilt_in_memory_until_there_is_space(
    autojump_clock: object,
) -> None:
    """Consume queues and index were deleted by hand: all of them are read on a full disk."""
    disk, journal = SimDisk(random.Random(1)), SentJournal()
    await live(disk, SYNC, sending(1, journal), stop=True)
    disk.restart()
    for path in files(disk, "consumequeue") | files(disk, "index"):
        disk.unlink(path)
    await full_lives(disk, journal, lives=3, stop=False)


async def test_deleted_index_files_do_not_come_back_after_a_power_loss(
    autojump_clock: object,
) -> None:
    """Without the journal, a start would trust those that came back, and miss the gaps."""
    for seed in range(6):
        disk, journal = SimDisk(random.Random(seed)), SentJournal()
        await live(disk, SYNC, sending(seed, journal), stop=True)
        disk.restart()
        for path in files(disk, "index"):
            disk.unlink(path)
        disk.faults.fail("create", path="index/", number=errno.ENOSPC, times=None)  # so no flush
        async with running(disk, SYNC):
            await disk.sync_directory("broker_trio")
        reboot(disk, power=True)
        disk.faults.clear()
        await live(disk, SYNC, lambda store, j=journal: check_all(store, j))

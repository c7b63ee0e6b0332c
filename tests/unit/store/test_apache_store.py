"""A store of Apache's broker reads as it did there: deleted topics, delay levels, a missing log."""

import random

import msgspec
import pytest
import trio

from broker_trio.model.errors import StoreCorrupt
from broker_trio.model.names import SCHEDULE_TOPIC
from broker_trio.sim.disk import SimDisk
from broker_trio.store.config import TINY
from broker_trio.store.queues.units import decode_unit
from tests.sim.apache.apache_store import delete_topic, leave_as_apache, put, remove
from tests.sim.store.store_workload import arm, dies, draft, files, live, nothing, reboot, running

DAY_S = 86_400
SYNC = msgspec.structs.replace(TINY, flush_disk_type="SYNC_FLUSH")


def contents(store):
    """The bodies in each queue that has any."""
    found = {}
    for queue in store.queues:
        for offset in range(queue.min_offset, queue.max_offset):
            unit = decode_unit(queue.unchecked_units_blocking(offset))
            segment = store.log.segments.find(unit.physical_offset)
            data = segment.file.read_at_blocking(unit.physical_offset - segment.base, unit.size)
            found.setdefault((queue.topic, queue.queue_id), []).append(data.split(b"|")[-2])
    return found


AS_AT_APACHE = {("again", 0): [b"new0", b"new1"], ("kept", 0): [b"kept"]}


async def history(disk, *, age_s=0):
    """`again` is deleted and created again, and has new messages in one of its two queues."""
    async with running(disk, SYNC, stop=True) as store:
        await put(store, "kept", 0, b"|kept|")
        for number in range(12):
            for topic, queue_id in (("again", 0), ("again", 1), ("gone", 0)):
                await put(store, topic, queue_id, b"|old%d|" % number)
        delete_topic(store, "again")
        delete_topic(store, "gone")
        await trio.sleep(age_s)
        for body in (b"|new0|", b"|new1|"):
            await put(store, "again", 0, body)
    reboot(disk, power=False)
    await leave_as_apache(disk)


async def read(disk, config=SYNC):
    async with running(disk, config, stop=True) as store:
        found = contents(store)
    reboot(disk, power=False)
    return found


async def test_deleted_messages_stay_deleted_also_after_a_rebuild(autojump_clock, disk):
    await history(disk)
    assert await read(disk) == AS_AT_APACHE
    remove(disk, "consumequeue")
    assert await read(disk) == AS_AT_APACHE


async def test_new_message_of_a_deleted_queue_gets_offset_0_and_is_kept(autojump_clock, disk):
    await history(disk)
    async with running(disk, SYNC) as store:
        assert (await put(store, "gone", 0, b"|ours|")).queue_offset == 0
    reboot(disk, power=True)
    remove(disk, "consumequeue")
    assert await read(disk) == {**AS_AT_APACHE, ("gone", 0): [b"ours"]}


@pytest.mark.parametrize("age_s", [0, 70])
async def test_killed_apache_loses_no_queue_that_may_not_be_on_disk(autojump_clock, disk, age_s):
    """Only for records that the checkpoint covers does a missing queue mean a deletion."""
    await history(disk, age_s=age_s)
    await disk.replace("abort", b"1")
    remove(disk, "consumequeue/again/0")  # as after a power loss
    found = await read(disk)
    assert found["again", 0] == [b"new0", b"new1"]
    assert (("again", 1) in found) == (age_s == 0)


async def test_removed_queue_files_are_all_built_again(autojump_clock, disk):
    await history(disk)
    for topic in disk.list("consumequeue"):
        remove(disk, f"consumequeue/{topic}")
    assert (await read(disk)).items() >= AS_AT_APACHE.items()


@pytest.mark.medium
@pytest.mark.parametrize("power", [True, False], ids=["power", "kill"])
async def test_first_start_may_be_interrupted_anywhere(autojump_clock, power):
    for operation in range(1, 1_000, 5):
        disk = SimDisk(random.Random(operation))
        await history(disk)
        arm(disk, operation, power=power)
        died = await dies(disk, SYNC, nothing, stop=True)
        reboot(disk, power=False)
        assert await read(disk) == AS_AT_APACHE, operation
        if not died:
            break
    assert 20 < operation < 990


async def test_topic_deleted_here_and_recreated_by_apache_is_complete(autojump_clock, disk):
    """Our marks say that it goes on at offset 3; Apache's broker began at 0."""
    async with running(disk, SYNC, stop=True) as store:
        for _ in range(3):
            await put(store, "T", 0, b"|old|")
        await store.queues.delete_topic("T")
    reboot(disk, power=False)
    ours = files(disk, "broker_trio")
    await trio.sleep(1)
    async with running(disk, SYNC, stop=True) as store:
        delete_topic(store, "T")
        for number in range(40):
            await put(store, "T", 0, b"|%d|" % number)
            await trio.sleep(3)
    reboot(disk, power=False)
    for path, data in ours.items():
        await disk.replace(path, data)
    assert await read(disk) == {("T", 0): [b"%d" % number for number in range(40)]}


async def test_delay_levels_are_taken_from_the_units(autojump_clock, disk):
    levels = (*[7] * 18, DAY_S)
    async with running(disk, msgspec.structs.replace(SYNC, delay_levels_s=levels), stop=True) as it:
        await put(it, SCHEDULE_TOPIC, 1, b"|a|")
        stored_ms = (await put(it, SCHEDULE_TOPIC, 18, b"|b|")).store_timestamp_ms
    reboot(disk, power=False)
    await leave_as_apache(disk)
    for _ in range(2):
        async with running(disk, SYNC) as store:
            seconds = store.queues.delay_levels.seconds
            unit = decode_unit(await store.queues.get(SCHEDULE_TOPIC, 18).units(0, 1))
        assert (seconds[:3], seconds[17:]) == ((1, 7, 10), (7_200, DAY_S))
        assert unit.tags_code == stored_ms + DAY_S * 1_000
        reboot(disk, power=True)


async def test_queue_whose_messages_a_power_loss_took_expects_them_again(autojump_clock, disk):
    """Its mark was on disk before its records. A slave gets them again, at the same offsets."""
    async with running(disk, msgspec.structs.replace(TINY, flush_interval_ms=60_000)) as store:
        store.appender.append(draft("lost"))
        store.write_out()
        await store.queues.flush(marks=True)
    reboot(disk, power=True)
    for path in disk.list_files("commitlog/"):  # A power loss may also keep what was not flushed.
        disk.truncate_file(path, 0)
    async with running(disk, TINY) as store:
        assert (store.log.max_offset, store.queues.max_offset("T", 0)) == (0, 0)


def all_files(disk):
    return {name: files(disk, name) for name in ("consumequeue", "index", "broker_trio")}


@pytest.mark.parametrize("maker", ["apache", "apache-without-checkpoint", "ours"])
async def test_start_without_the_commit_log_is_refused_and_changes_nothing(
    autojump_clock, disk, maker
):
    await history(disk)
    if maker == "ours":
        await read(disk)
    elif maker != "apache":
        disk.unlink("checkpoint")
    remove(disk, "commitlog")
    before = all_files(disk)
    with pytest.RaisesGroup(pytest.RaisesExc(StoreCorrupt, match="mount its disk.*storePathCommi")):
        await live(disk, SYNC, nothing)
    assert all_files(disk) == before


async def test_start_with_another_queue_size_is_refused_and_changes_nothing(autojump_clock, disk):
    """The first queue has one file, which would be extended; the second has two."""
    async with running(disk, SYNC, stop=True) as store:
        for topic in "A" + "B" * 9:
            await put(store, topic, 0, b"|x|")
    reboot(disk, power=False)
    await leave_as_apache(disk)
    before = all_files(disk)
    with pytest.RaisesGroup(pytest.RaisesExc(StoreCorrupt, match="consume_queue_segment_units")):
        await read(disk, msgspec.structs.replace(SYNC, consume_queue_segment_units=100))
    assert all_files(disk) == before

"""Tests, step by step, that the good replica of a pair helps the damaged one.

With `scrub_interval_s=DAY_S` no pass comes in time, so a read or a start must find the damage.
"""

import pytest
import trio
from structlog.testing import capture_logs

from broker_trio.store.integrity import scrubber
from tests.sim.damage.damage_steps import DAY_S, on_rig
from tests.sim.damage.repair_rig import forget_checksums
from tests.simulator.cluster.damage import DamageKind

pytestmark = pytest.mark.slow


def is_reported(path, lines):
    return any(line["log_level"] in ("warning", "error") and path in str(line) for line in lines)


@on_rig(scrub_interval_s=DAY_S)
async def test_unread_message_with_a_flipped_bit_comes_from_the_slave(rig):
    await rig.send(700)
    rig.flip_bit(rig.master, 350)
    assert len(await rig.read("billing")) == 700
    await rig.wait_for_repairs()


@on_rig(scrub_interval_s=DAY_S)
async def test_new_slave_copies_all_but_the_damaged_message(rig):
    await rig.send(700)
    await rig.read("billing")
    rig.flip_bit(rig.master, 350)
    await rig.replace_disk(rig.slave)
    await rig.wait_for_repairs(lost={350})
    await rig.fail_over()
    assert set(range(700)) - {350} == await rig.read("audit")
    assert (await rig.ask_for_balance("audit")).skipped == {"damaged": 1}


@on_rig(scrub_interval_s=DAY_S)
async def test_new_slave_passes_damage_in_a_log_that_has_no_checksums_yet(rig, monkeypatch):
    monkeypatch.setattr(scrubber, "POLL_S", DAY_S)
    await rig.send(300)
    master, slave = rig.master, rig.slave
    await rig.hosts.stop(slave, master)
    disk = rig.cluster.node(master).disk
    disk.restart()
    await forget_checksums(disk)
    rig.flip_bit(master, 150)
    await rig.replace_disk(slave)
    await rig.wait_for_repairs(lost={150})


@on_rig()
async def test_replicas_with_different_damaged_messages_repair_each_other(rig):
    await rig.send(700)
    rig.flip_bit(rig.master, 200)
    rig.flip_bit(rig.slave, 500)
    await rig.wait_for_repairs()
    assert len(await rig.read("billing")) == 700
    await rig.fail_over()
    assert len(await rig.read("audit")) == 700


@pytest.mark.parametrize("accepts_damage", [True, False])
@on_rig(scrub_interval_s=DAY_S)
async def test_truncated_master_does_not_cut_the_log_of_its_slave(rig, accepts_damage):
    await rig.send(800)
    master, slave = rig.master, rig.slave
    await rig.hosts.stop(slave, master)
    rig.damage(master, rig.list_files(master)[4], DamageKind.TRUNCATE, 10_000)
    if accepts_damage:
        rig.hosts.accept_damage(master)
    await rig.wait_healthy()
    assert len(await rig.read("billing")) == 800
    await rig.wait_for_repairs()
    assert not [path for path in rig.list_files(slave, "") if "divergent" in path]


@on_rig(queues=1, consume_queue_segment_units=2_000, scrub_interval_s=DAY_S)
async def test_zeroed_block_of_a_consume_queue_is_rebuilt_from_the_log(rig):
    await rig.send(900)
    slave = rig.slave
    (path,) = rig.list_files(slave, "consumequeue/orders/")
    rig.damage(slave, path, DamageKind.BLOCK, 4_096)
    await rig.restart(slave)
    await rig.fail_over()
    await rig.send(1)
    assert len(await rig.read("billing")) == 901
    assert not (await rig.ask_for_balance("billing")).skipped
    await rig.wait_for_repairs()


@on_rig()
async def test_deleted_oldest_segment_is_reported_and_fetched_again(rig):
    await rig.send(700)
    path = rig.list_files(rig.slave)[0]
    with capture_logs() as lines:
        rig.damage(rig.slave, path, DamageKind.DELETE)
        await rig.fail_over()
        assert len(await rig.read("newcomers")) == 700
        await rig.wait_for_repairs()
        await trio.sleep(1)  # a repair is reported once it is durable
    assert is_reported(path, lines)


@pytest.mark.parametrize("restarts", [True, False])
@on_rig()
async def test_deleted_middle_segment_is_reported_and_fetched_again(rig, restarts):
    await rig.send(700)
    path = rig.list_files(rig.slave)[4]
    with capture_logs() as lines:
        rig.damage(rig.slave, path, DamageKind.DELETE)
        if restarts:
            await rig.restart(rig.slave)
        await rig.wait_for_repairs()
        await trio.sleep(1)  # a repair is reported once it is durable
    assert is_reported(path, lines)
    await rig.fail_over()
    assert len(await rig.read("newcomers")) == 700

"""Tables, `pair.cbor` and the other small files are damaged, on running and stopped brokers."""

import msgspec
import pytest
import trio

from broker_trio.broker.integrity.inspection import check_small_files
from broker_trio.broker.pair.state_file import COPY_PATH, STATE_PATH
from broker_trio.sim.time import until
from broker_trio.store.recovery.watermarks import load_watermarks, save_watermarks
from tests.sim.damage.damage_steps import on_rig
from tests.simulator.cluster.damage import SCRUB_S, DamageKind
from tests.simulator.scenarios.mixed.steps import GROUPS, TOPIC

pytestmark = pytest.mark.slow

TOPICS = "config/topics.json"
GROUP_TABLE = "config/subscriptionGroup.json"
OFFSETS = "config/consumerOffset.json"
DELAYS = "config/delayOffset.json"
SAVED_S = 12  # By then the tables and the list of files are on disk.


def list_findings(rig, host):
    return rig.cluster.parts(host).store.integrity.report().findings


def list_found_paths(rig, host):
    return {finding.path for finding in list_findings(rig, host)}


def read_store_id(rig, host):
    return rig.cluster.parts(host).pairing.replica.store_id


def count_consumed(rig, host):
    return sum(rig.cluster.parts(host).offsets.queues(GROUPS[0], TOPIC).values())


def delete_files(rig, host, prefix):
    for path in rig.list_files(host, prefix):
        rig.damage(host, path, DamageKind.DELETE)


async def consume_and_kill(rig):
    """Return the hosts, the master first."""
    await rig.send(8)
    await rig.read(GROUPS[0])
    await trio.sleep(SAVED_S)
    hosts = sorted(rig.hosts.names, key=lambda host: host != rig.master)
    await rig.hosts.stop(*hosts, how="kill")
    return hosts


@on_rig()
async def test_a_running_broker_writes_each_small_file_again(rig):
    await rig.send(8)
    await trio.sleep(60)
    host = rig.master
    disk = rig.cluster.node(host).disk
    paths = [TOPICS, TOPICS + ".bak", OFFSETS, STATE_PATH, COPY_PATH, "checkpoint", "abort"]
    before = {path: disk.peek_device(path) for path in paths}
    for number, kind in enumerate(DamageKind, 1):
        for path in [*paths, "broker_trio/probe"]:
            rig.damage(host, path, kind, hidden=kind is DamageKind.BIT)
        await trio.sleep(3 * SCRUB_S)
        assert {path: disk.peek_device(path) for path in paths} == before
        assert len(list_findings(rig, host)) == number * len(paths)
    assert len(rig.list_files(host, "damaged/")) >= len(paths)
    assert not list_findings(rig, rig.slave)


@on_rig(is_pair=False)
async def test_a_clean_stop_restores_deleted_files(rig):
    await rig.send(8)
    for prefix in ("config/", "abort", "lock"):
        delete_files(rig, rig.master, prefix)
    await rig.restart(rig.master)
    assert {TOPICS, GROUP_TABLE, "lock"} <= list_found_paths(rig, rig.master)
    assert rig.cluster.parts(rig.master).store.recovered.clean
    await rig.wait_for_repairs()


@on_rig()
async def test_stops_and_crashes_cause_no_finding(rig):
    for how in ("stop", "kill", "power"):
        await rig.send(4)
        await rig.restart(*rig.hosts.names, how=how)
    await trio.sleep(2 * SCRUB_S)
    for node in rig.hosts.nodes:
        assert not list_findings(rig, node.name)
        assert not check_small_files(node.disk)


@on_rig(is_pair=False)
async def test_a_single_broker_corrects_an_offset_and_its_checkpoint(rig):
    (host,) = await consume_and_kill(rig)
    disk = rig.cluster.node(host).disk
    digit = disk.peek_device(OFFSETS).index(b"0:4") + 2
    disk.flip_bit(OFFSETS, digit * 8 + 2)
    rig.damage(host, "checkpoint", DamageKind.BIT, 1)
    rig.damage(host, "abort", DamageKind.DELETE)
    await rig.wait_healthy()
    assert count_consumed(rig, host) == 8
    assert list_found_paths(rig, host) == {OFFSETS, "checkpoint"}
    assert not rig.cluster.parts(host).store.recovered.clean
    await trio.sleep(SAVED_S)
    assert not check_small_files(disk)


@on_rig()
async def test_two_starting_replicas_get_their_lost_tables_from_each_other(rig):
    master, slave = await consume_and_kill(rig)
    delete_files(rig, master, OFFSETS)
    rig.damage(master, GROUP_TABLE, DamageKind.BAD_SECTOR)
    delete_files(rig, slave, TOPICS)
    await rig.wait_for_repairs()
    assert count_consumed(rig, master) == 8
    assert list_found_paths(rig, master) == {OFFSETS, GROUP_TABLE}
    assert list_found_paths(rig, slave) == {TOPICS}


@on_rig()
async def test_a_master_with_only_an_older_table_waits_for_its_slave(rig):
    master, slave = await consume_and_kill(rig)
    rig.damage(master, GROUP_TABLE, DamageKind.DELETE)
    rig.cluster.begin(master)
    await trio.sleep(60)
    (reason,) = rig.cluster.apps[master].readiness().reasons
    assert GROUP_TABLE in reason
    assert slave in reason
    await rig.hosts.stop(master, how="power")
    await rig.wait_for_repairs()


@on_rig()
async def test_a_new_store_does_not_replace_a_table_with_its_empty_one(rig):
    master, slave = await consume_and_kill(rig)
    rig.cluster.node(slave).disk.put_in(None)
    rig.damage(master, OFFSETS, DamageKind.DELETE)
    await rig.wait_healthy()
    (finding,) = list_findings(rig, master)
    assert ".bak" in finding.problem


@on_rig()
async def test_offsets_from_a_diverged_log_end_at_the_common_point(rig):
    await rig.send(8)
    await trio.sleep(SAVED_S)
    old, new = rig.master, rig.slave
    await rig.hosts.stop(new, how="kill")
    with trio.move_on_after(0.3):
        await rig.send(4)
    parts = rig.cluster.parts(old)
    ends = [parts.store.queues.next_offset(TOPIC, queue_id) for queue_id in (0, 1)]
    assert sum(ends) > 8
    for queue_id, end in enumerate(ends):  # A consumer of an asynchronous pair gets so far.
        parts.offsets.commit(GROUPS[0], TOPIC, queue_id, end)
    await parts.offsets.file.persist_if_dirty()
    await rig.hosts.stop(old, how="kill")
    rig.cluster.begin(new)
    await rig.send(16)
    await rig.hosts.stop(new, how="kill")
    delete_files(rig, new, OFFSETS)
    await rig.wait_healthy()
    assert count_consumed(rig, new) == 8


@on_rig()
async def test_a_slave_that_is_behind_starts_without_its_delay_offsets(rig):
    await rig.send(4)
    await trio.sleep(SAVED_S)
    slave = rig.slave
    await rig.hosts.stop(slave, how="kill")
    await rig.send(4)
    delete_files(rig, slave, DELAYS + ".bak")
    rig.damage(slave, DELAYS, DamageKind.BLOCK)
    await rig.wait_healthy()
    (finding,) = list_findings(rig, slave)
    assert "deliveries may repeat" in finding.problem


@pytest.mark.parametrize("kind", [DamageKind.BIT, DamageKind.DELETE])
@on_rig()
async def test_the_only_replica_in_sync_leads_again_without_its_state_file(rig, kind):
    master = rig.master
    await rig.hosts.stop(rig.slave, how="kill")
    await rig.send(8)
    await rig.hosts.stop(master, how="power")
    rig.damage(master, STATE_PATH, kind, 20)
    await rig.cluster.up(master)
    assert await until(lambda: rig.cluster.may_write(master), 40, 0.5)
    assert list_found_paths(rig, master) == {STATE_PATH}
    await rig.check_delivery(GROUPS[0])
    await rig.hosts.stop(master, how="kill")


@on_rig()
async def test_a_copied_directory_without_its_state_file_never_gets_the_same_id(rig):
    master, slave = rig.master, rig.slave
    await rig.hosts.stop(slave, how="kill")
    await rig.send(8)
    await rig.hosts.stop(master, how="power")
    rig.cluster.node(slave).disk.put_in(rig.cluster.node(master).disk.image())
    rig.damage(slave, STATE_PATH, DamageKind.DELETE)
    await rig.cluster.up(slave)
    assert read_store_id(rig, slave) != read_store_id(rig, master)
    await rig.hosts.stop(slave, how="kill")


@on_rig()
async def test_a_store_that_became_a_new_one_keeps_and_serves_its_log(rig):
    master, slave = await consume_and_kill(rig)
    before = read_store_id(rig, master)
    rig.damage(master, STATE_PATH, DamageKind.DELETE)
    rig.flip_bit(slave, 2)
    await rig.wait_for_repairs()
    assert read_store_id(rig, master) != before
    assert not rig.list_files(master, "divergent/")
    await rig.check_delivery(GROUPS[1])


@on_rig()
async def test_the_copy_is_not_trusted_after_an_older_release_has_run(rig):
    await rig.send(8)
    slave = rig.slave
    before = read_store_id(rig, slave)
    await rig.hosts.stop(slave, how="kill")
    disk = rig.cluster.node(slave).disk
    disk.restart()
    await save_watermarks(disk, msgspec.structs.replace(load_watermarks(disk), has_checksums=False))
    disk.crash(power=False)
    rig.damage(slave, STATE_PATH, DamageKind.BIT, 20)
    await rig.wait_for_repairs()
    assert read_store_id(rig, slave) != before

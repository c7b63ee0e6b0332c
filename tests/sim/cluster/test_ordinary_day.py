"""Tests that nothing acts by itself while an operator does ordinary work.

Each test watches all automatic actions: repairs, restored files, loss points, deletions and
switchovers for space, and failovers. The first test shows that the watch would notice them.
"""

from contextlib import contextmanager

import pytest
import trio
from structlog.testing import capture_logs

from tests.sim.admin_calls import create
from tests.sim.apache.apache_store import put
from tests.sim.clients import TOPIC, client, send
from tests.sim.damage.repair_rig import forget_checksums, verify
from tests.sim.failover.losing_ends import (
    KEPT,
    NEW,
    clone_as_mqadmin,
    follow_classic_master,
    force,
)
from tests.sim.retention.expiring_pair import drop_segments, expire_all, start_pair
from tests.simulated import simulated
from tests.simulator.cluster.pair import is_in_sync
from tests.waiting import until

ACTIONS = {
    "integrity.repaired",
    "integrity.lost",
    "backfill.fetched",
    "loss_points.recorded",
    "consumer.moved_back",
    "retention.deleting_for_space",
}
PLANNED_CAUSES = {"master_stops", "slave_stopped", "slave_in_sync"}
NOTICED_S = 15  # Every watcher has looked by then.


def list_actions(lines):
    """A pair may degrade for a stopped slave, and switch over for a stopping master."""
    actions = [line["event"] for line in lines if line["event"] in ACTIONS]
    causes = [line["cause"] for line in lines if line["event"] == "pair.automatic"]
    return actions + [cause for cause in causes if cause not in PLANNED_CAUSES]


@contextmanager
def expect_no_action():
    with capture_logs() as lines:
        yield
    assert list_actions(lines) == []


async def seek(cluster, offset, topic=TOPIC):
    """Return the bodies that a new consumer gets with its first pull at this offset."""
    async with client(cluster, "seeker") as mq:
        puller = mq.pull("seeks")
        (queue,) = await puller.queues(topic)
        return [message.body.decode() for message in (await puller.pull(queue, offset)).messages]


async def assert_seek_and_clone_work(cluster, master):
    """The topic has had the messages `KEPT`."""
    await create(cluster, topic="later")
    await send(cluster, NEW)
    await send(cluster, NEW, "later")
    assert await seek(cluster, len(KEPT) + 5) == NEW[5:]
    assert await seek(cluster, 5, "later") == NEW[5:]
    cluster.parts(master).offsets.commit("seeks", TOPIC, 0, 10)
    assert await clone_as_mqadmin(cluster, "seeks", "copy") == 10
    await trio.sleep(NOTICED_S)
    for name in filter(cluster.is_serving, cluster.broker_names):
        assert not (await verify(cluster.parts(name).store)).last.left_damage


async def wait_in_sync(pair, master, slave):
    await until(lambda: is_in_sync(pair.replica(master), pair.replica(slave)))
    await pair.writable(master)
    await trio.sleep(3)


async def stop_replica(pair, name, *, is_upgrade=False):
    await pair.stop(name)
    if is_upgrade:
        pair.node(name).disk.restart()
        await forget_checksums(pair.node(name).disk)


def fill_disk(disk, ratio):
    disk.capacity_bytes = int(disk.used_bytes / ratio)


@pytest.mark.slow
@simulated(1)
async def test_watch_notices_each_kind_of_action(world):
    pair = await start_pair(world)
    with capture_logs() as lines:
        disk = pair.node("a").disk
        disk.delete_file("config/topics.json")
        await trio.sleep(NOTICED_S)
        disk.open("stray", create=True).reserve(0, 20 * disk.used_bytes)
        fill_disk(disk, 0.88)
        await wait_in_sync(pair, "b", "a")
        disk.capacity_bytes *= 10
        await trio.sleep(NOTICED_S)
        await pair.end("b")
        await until(lambda: pair.replica("a").is_master, 120)
        await force(pair, "a")
    assert list_actions(lines) == [
        "integrity.repaired",
        "loss_points.recorded",
        "master_full",
        "master_dead",
    ]


@pytest.mark.slow
@pytest.mark.parametrize("is_rolling", [True, False], ids=["rolling", "together"])
@pytest.mark.parametrize("is_upgrade", [True, False], ids=["upgrade", "restart"])
@simulated(1)
async def test_restart_of_a_pair_with_an_empty_queue_sets_off_nothing(
    world, is_upgrade, is_rolling
):
    pair = await start_pair(world)
    await send(pair, KEPT)
    await expire_all(pair.parts("a").store, wait_s=NOTICED_S)
    await drop_as_master_has(pair)
    with expect_no_action():
        await stop_replica(pair, "b", is_upgrade=is_upgrade)
        if is_rolling:
            await pair.up("b")
            await wait_in_sync(pair, "a", "b")
        await stop_replica(pair, "a", is_upgrade=is_upgrade)
        if is_rolling:
            await pair.up("a")
            await wait_in_sync(pair, "b", "a")
        else:
            await pair.up("a", "b")
            await wait_in_sync(pair, "a", "b")
        await assert_seek_and_clone_work(pair, "b" if is_rolling else "a")


async def drop_as_master_has(pair):
    begin = pair.parts("a").store.log.min_offset
    store = pair.parts("b").store
    drop_segments(store, begin)
    await store.queues.delete_expired(begin)


@pytest.mark.medium
@simulated(1)
async def test_move_from_a_stopped_apache_master_sets_off_nothing(world):
    with expect_no_action():
        servers = await follow_classic_master(world)
        await servers.stop("a")
        await trio.sleep(1)
        await servers.follower.promote(accept_loss=False)
        await trio.sleep(1)
        await assert_seek_and_clone_work(servers, "b")


@pytest.mark.slow
@simulated(1)
async def test_space_freed_on_disks_at_78_percent_sets_off_nothing(world):
    pair = await start_pair(world)
    await send(pair, KEPT)
    store = pair.parts("a").store
    while len(store.log.segments) <= 12:
        await put(store, "filler", 0, bytes(7_000))
    await trio.sleep(NOTICED_S)
    disks = [pair.node(name).disk for name in "ab"]
    with expect_no_action():
        for disk in disks:
            fill_disk(disk, 0.78)
        await trio.sleep(NOTICED_S)
        await pair.stop("b")
        await pair.stop("a")
        for disk in disks:
            for path in disk.list_files("commitlog/")[:6]:
                disk.delete_file(path)
        await pair.up("a", "b")
        await wait_in_sync(pair, "a", "b")
        await assert_seek_and_clone_work(pair, "a")
    assert [len(disk.list_files("commitlog/")) for disk in disks] == [7, 7]


@pytest.mark.slow
@simulated(1)
async def test_deletions_edited_tables_and_nameserver_restarts_set_off_nothing(world):
    pair = await start_pair(world)
    await send(pair, KEPT)
    with expect_no_action():
        await create(pair, topic="old")
        await send(pair, NEW, "old")
        async with client(pair, "operator") as mq:
            await mq.admin.groups.create("edited", {"retry_max_times": 4_242})
            await mq.admin.topics.delete("old", accept_loss=True)
        for name in pair.nameserver_names:
            await pair.stop(name)
            await trio.sleep(5)
            await pair.up(name)
        await pair.stop("b")
        await pair.stop("a")
        await trio.sleep(5)
        disk = pair.node("a").disk
        disk.restart()
        path = "config/subscriptionGroup.json"
        await disk.replace(path, disk.read(path).replace(b":4242", b":7"))
        await pair.up("a", "b")
        await wait_in_sync(pair, "a", "b")
        await assert_seek_and_clone_work(pair, "a")
    assert pair.parts("b").topics.get("old") is None
    assert pair.parts("b").groups.get("edited").retry_max_times == 7

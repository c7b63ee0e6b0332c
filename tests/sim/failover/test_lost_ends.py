"""No running consumer skips messages that have got the offsets of lost ones."""

from contextlib import asynccontextmanager
from itertools import count

import pytest
import trio

from broker_trio.broker.consume import loss_guard
from broker_trio.broker.groups import loss_points
from broker_trio.client.errors import BrokerRefused
from broker_trio.model.codes import RequestCode, ResponseCode
from broker_trio.model.group import SubscriptionGroupConfig
from broker_trio.model.message import OUR_ORIGIN_STORED
from broker_trio.model.names import TOOL_GROUP
from broker_trio.model.route import MessageQueue
from broker_trio.sim.simulate import simulate
from broker_trio.wire.pop.headers import AckMessageRequestHeader, DeadLetterRequestHeader
from tests.sim.admin_calls import create, why
from tests.sim.clients import TOPIC, Member, client, numbered, send
from tests.sim.failover.losing_ends import (
    KEPT,
    NEW,
    clone_as_mqadmin,
    command,
    follow_classic_master,
    force,
    restore,
    send_no_queue_starts,
    take_backup,
)
from tests.sim.retention.expiring_pair import rebuild_slave_after_retention, start_pair
from tests.sim.servers import started
from tests.sim.single_broker import start_single
from tests.simulated import simulated
from tests.simulator.cluster.cluster import SMALL, SYNC
from tests.waiting import until

pytestmark = pytest.mark.medium


LOST = numbered(4, "lost")
QUEUE = MessageQueue(TOPIC, "b0", 0)
MEMBERS = (  # Each has a host, a group and a mode.
    ("pulls", "g", "cluster"),
    ("pops", "p", "pop"),
    ("first", "all", "broadcast"),
    ("second", "all", "broadcast"),
)


async def join_members(cluster):
    members = []
    for host, group, mode in MEMBERS:
        members.append(await Member(cluster, host, group, mode=mode, start="first").joined())
    await deliver(cluster, members, KEPT)
    return members


async def deliver(cluster, members, bodies):
    await send(cluster, bodies)
    await until(lambda: all(set(bodies) <= set(member.bodies) for member in members))


def cut_off(cluster, members):
    """Let a producer come first after the loss, as one that has waited does."""
    for member in members:
        cluster.world.network.isolate(member.name)


async def assert_each_gets_all_new(cluster, members):
    cluster.world.network.heal_all()
    await until(lambda: all(NEW[-1] in member.bodies for member in members), 120)
    await trio.sleep(1)
    for member in members:
        assert sorted(body for body in member.bodies if body in NEW) == NEW, member.name


# -- each way to lose the end ---------------------------------------------------------------------


@pytest.mark.slow
@simulated(1)
async def test_nobody_skips_after_a_restore_or_repeats_after_the_next_restart(world):
    cluster = await start_single(world)
    members = await join_members(cluster)
    backup = await take_backup(cluster, "b0")
    await deliver(cluster, members, LOST)
    cut_off(cluster, members)
    await restore(cluster, "b0", backup)
    await send(cluster, NEW)
    await cluster.end("b0", power=True)
    await cluster.up("b0")
    await assert_each_gets_all_new(cluster, members)

    await trio.sleep(65)  # By then each member has pulled after a heartbeat.
    await cluster.stop("b0")
    await cluster.up("b0")
    await deliver(cluster, members, ["last"])
    await trio.sleep(65)
    await assert_each_gets_all_new(cluster, members)


@pytest.mark.slow
@simulated(1)
async def test_nobody_skips_after_a_power_loss_with_async_flush(world):
    cluster = await start_single(world, SMALL)
    members = await join_members(cluster)
    await trio.sleep(10)
    end = cluster.parts("b0").store.log.max_offset
    disk = cluster.node("b0").disk
    disk.hang()
    await deliver(cluster, members, LOST)
    cut_off(cluster, members)
    await cluster.end("b0", power=True)
    disk.resume()
    disk.zero_range(disk.list_files("commitlog/")[0], end, 10_000)  # No write had reached it.
    await cluster.up("b0")
    assert len(KEPT) == cluster.parts("b0").store.queues.max_offset(TOPIC, 0)
    await send(cluster, NEW)
    await assert_each_gets_all_new(cluster, members)


@pytest.mark.slow
@pytest.mark.parametrize("mode", ["async", "sync"])
@simulated(1)
async def test_nobody_skips_after_a_lossy_promotion_and_a_switchover(world, mode):
    pair = await started(world, SYNC, mode)
    await trio.sleep(20)
    await create(pair)
    members = await join_members(pair)
    await trio.sleep(1)
    world.network.cut("a", "b")
    if mode == "sync":
        await command(pair, "a", "degrade")
        await pair.writable("a")
    await deliver(pair, members, LOST)
    cut_off(pair, members)
    await pair.end("a")
    if mode == "sync":
        await force(pair, "b")
    else:
        await command(pair, "b", "promote")
        await pair.writable("b")
        await trio.sleep(1)
    await send(pair, NEW)

    world.network.heal("a", "b")
    await pair.up("a")
    await trio.sleep(20)
    paused = await command(pair, "b", "pause")
    await command(pair, "a", "handover", end=paused.log_end)
    await pair.writable("a")
    world.network.heal_all()
    # A member that pulls on a second connection before its heartbeat is moved back again, since
    # the master cannot tell it from another member. So some messages may come twice.
    await until(lambda: all(set(NEW) <= set(member.bodies) for member in members), 120)


@pytest.mark.slow
@simulated(1)
async def test_nobody_skips_at_a_slave_whose_store_has_unchecked_ends(world, monkeypatch):
    """Releases 0.10.0 to 0.13.0 saved that mark on a slave whose master sent no queue starts."""
    send_no_queue_starts(monkeypatch)
    pair = await start_pair(world)
    members = await join_members(pair)
    await rebuild_slave_after_retention(pair)
    await trio.sleep(5)
    pair.parts("b").loss_points.set_unchecked_ends(are_unchecked=True)
    cut_off(pair, members)
    await pair.switch("a", "b")
    assert pair.parts("b").loss_points.losses
    await send(pair, NEW)
    world.network.heal_all()
    # The former master still serves the pulls that it holds, so some messages come twice.
    await until(lambda: all(set(NEW) <= set(member.bodies) for member in members), 120)


@pytest.mark.parametrize("was_cut_off", [True, False])
@simulated(1)
async def test_apache_master_that_was_not_seen_to_stop_leaves_points_but_not_in_later_topics(
    world, was_cut_off
):
    servers = await follow_classic_master(world)
    if was_cut_off:
        world.network.cut("a", "b")
        await send(servers, LOST)
        await trio.sleep(9)
    await servers.end("a", power=not was_cut_off)
    world.network.heal_all()
    await trio.sleep(25)
    await servers.follower.promote(accept_loss=False)
    points = servers.parts("b").loss_points
    assert points.find_point("", "g", TOPIC, 0) == servers.parts("b").store.queues.max_offset(
        TOPIC, 0
    )
    assert points.find_point("", "g", "later", 0) == loss_points.NO_POINT


@pytest.mark.slow
@simulated(1)
async def test_slave_that_lost_power_has_no_loss_once_it_follows(world):
    pair = await started(world, SMALL, "async")
    await pair.send(1)
    await pair.end("b", power=True)
    world.network.cut("a", "b")
    await pair.up("b")
    assert pair.parts("b").loss_points.losses
    world.network.heal_all()
    await until(lambda: not pair.parts("b").loss_points.losses)


@pytest.mark.slow
def test_start_that_is_killed_does_not_forget_the_restore():
    has_served = []

    async def kill_a_little_later(world):
        cluster = await start_single(world)
        await send(cluster, KEPT)
        backup = await take_backup(cluster, "b0")
        await cluster.end("b0")
        node = cluster.node("b0")
        node.disk.put_in(backup)
        node.disk.faults.kill_at(3 * len(has_served) + 1)
        cluster.begin("b0")
        await until(lambda: cluster.is_serving("b0") or not node.running)
        has_served.append(cluster.is_serving("b0"))
        node.disk.faults.clear()
        await cluster.end("b0")
        await cluster.up("b0")
        assert len(KEPT) == cluster.parts("b0").loss_points.find_point("", "g", TOPIC, 0)

    for seed in count():
        simulate(seed, kill_a_little_later)
        if has_served[-1]:
            break
    assert len(has_served) > 10


# -- single requests ------------------------------------------------------------------------------


@asynccontextmanager
async def restored_at_3_with_12(world):
    cluster = await start_single(world)
    cluster.parts("b0").groups.put(SubscriptionGroupConfig("g"))
    await send(cluster, KEPT)
    await restore(cluster, "b0", await take_backup(cluster, "b0"))
    await send(cluster, NEW)
    async with client(cluster, "reader") as mq:
        yield cluster, mq


@simulated(1)
async def test_late_commit_passes_no_new_message(world):
    async with restored_at_3_with_12(world) as (cluster, mq):
        puller = mq.pull("g")
        with pytest.raises(BrokerRefused, match="lowered to 3"):
            await puller.commit(QUEUE, 7)
        assert await puller.committed(QUEUE) == 3
        assert (await puller.pull(QUEUE, 7)).next_offset == 3
        await puller.pull(QUEUE, 3, count=2)
        with pytest.raises(BrokerRefused, match="lowered to 3"):
            await puller.commit(QUEUE, 7)
        assert await puller.committed(QUEUE) == 3
        await puller.commit(QUEUE, 5)
        async with client(cluster, "other") as other:
            with pytest.raises(BrokerRefused, match="lowered to 5"):
                await other.pull("g").commit(QUEUE, 7)
            assert (await other.pull("g").pull(QUEUE, 7)).next_offset == 5


@simulated(1)
async def test_consumer_goes_back_to_what_it_has_not_handled_before_the_loss(world):
    async with restored_at_3_with_12(world) as (_, mq):
        await mq.pull("g").commit(QUEUE, 1)
        assert (await mq.pull("g").pull(QUEUE, 7)).next_offset == 1


@simulated(1)
async def test_tools_new_consumers_and_those_that_insist_read_where_they_want(world):
    async with restored_at_3_with_12(world) as (_, mq):
        assert not (await mq.pull(TOOL_GROUP).pull(QUEUE, 7)).moved
        _, end = await mq.pull("g").bounds(QUEUE)
        await mq.pull("g").commit(QUEUE, end)
        assert await mq.pull("g").committed(QUEUE) == 12
        assert not (await mq.pull("new").pull(QUEUE, end)).moved
        for _ in range(loss_guard.REWINDS_MAX):
            assert (await mq.pull("seeks").pull(QUEUE, 7)).moved
        assert (await mq.pull("seeks").pull(QUEUE, 7)).messages


@simulated(1)
async def test_clone_after_a_loss_has_the_offset_of_its_source(world):
    async with restored_at_3_with_12(world) as (cluster, mq):
        await mq.pull("g").pull(QUEUE, 0)
        await mq.pull("g").commit(QUEUE, 10)
        assert await clone_as_mqadmin(cluster, "g", "copy") == 10


@simulated(1)
async def test_loss_is_forgotten_in_time(world, monkeypatch):
    monkeypatch.setattr(loss_points, "AGING_STEP_S", 1)
    monkeypatch.setattr(loss_points, "KEPT_S", 10)
    async with restored_at_3_with_12(world) as (_, mq):
        await trio.sleep(5)
        assert (await mq.pull("g").pull(QUEUE, 7)).moved
        await trio.sleep(7)
        assert not (await mq.pull("g").pull(QUEUE, 7)).moved


@pytest.mark.parametrize(("store", "power"), [(SYNC, True), (SMALL, False)])
@simulated(1)
async def test_crash_that_loses_nothing_leaves_no_point(world, store, power):
    cluster = await start_single(world, store)
    await send(cluster, KEPT)
    await cluster.end("b0", power=power)
    await cluster.up("b0")
    assert not cluster.node("b0").disk.list_files(loss_points.PATH)


@simulated(1)
async def test_late_ack_or_reject_of_a_lost_message_leaves_the_new_one_reserved(world):
    cluster = await start_single(world)
    await send(cluster, KEPT)
    backup = await take_backup(cluster, "b0")
    popped_ms = cluster.parts("b0").pop.state.pop_time()
    await restore(cluster, "b0", backup)
    await send(cluster, NEW)
    await Member(cluster, "pops", mode="pop", start="first", handle_s=20).joined()
    await trio.sleep(2)
    reservations = cluster.parts("b0").pop.state.table.find(f"{TOPIC}@g", 0)
    header = AckMessageRequestHeader(
        consumer_group="g",
        topic=TOPIC,
        queue_id=0,
        offset=3,
        extra_info=f"3 {popped_ms} 60000 0 0 b0 0 3",
    )
    async with client(cluster, "late") as mq:
        with pytest.raises(BrokerRefused) as refused:
            await mq.session.calls.ask("b0:10911", RequestCode.ACK_MESSAGE, header)
        reject = DeadLetterRequestHeader(
            consumer_group="g", topic=TOPIC, queue_id=0, offset=3, pop_time=popped_ms
        )
        with pytest.raises(BrokerRefused, match="was not delivered"):
            await mq.session.calls.ask("b0:10911", RequestCode.POP_DEAD_LETTER, reject)
    assert refused.value.code == ResponseCode.NO_MESSAGE
    assert reservations.get_unacknowledged(3) is not None


# -- lite topics ----------------------------------------------------------------------------------


@asynccontextmanager
async def lite_subscriber(cluster, master):
    """Yield the list of the bodies that it has got."""
    group = SubscriptionGroupConfig("bots", attributes={"lite.bind.topic": "chats"})
    cluster.parts(master).groups.put(group)
    got = []

    async def handle(message):
        got.append(message.body.decode())

    async with client(cluster, "bots") as mq:
        await mq.admin.topics.create("chats", {}, attributes="+message.type=LITE")
        await trio.sleep(1)
        async with (
            mq.subscribe_lite("chats", group="bots", lite_topics=["chat"]) as subscription,
            trio.open_nursery() as tasks,
        ):
            tasks.start_soon(subscription.each, handle)
            await send(cluster, KEPT, "chats", lite_topic="chat")
            await until(lambda: got == KEPT)
            yield got
            tasks.cancel_scope.cancel()


async def assert_subscriber_gets_all_new(cluster, got):
    await send(cluster, NEW, "chats", lite_topic="chat")
    cluster.world.network.heal_all()
    await until(lambda: NEW[-1] in got, 120)
    assert got[-len(NEW) :] == NEW


@pytest.mark.slow
@simulated(1)
async def test_lite_subscriber_skips_nothing_after_a_restore(world):
    cluster = await start_single(world)
    async with lite_subscriber(cluster, "b0") as got:
        backup = await take_backup(cluster, "b0")
        await send(cluster, LOST, "chats", lite_topic="chat")
        await until(lambda: LOST[-1] in got, 120)
        world.network.isolate("bots")
        await restore(cluster, "b0", backup)
        await assert_subscriber_gets_all_new(cluster, got)


@pytest.mark.slow
@simulated(1)
async def test_rebuilt_replica_skips_no_lite_message_and_warns_only_of_plain_ones(world):
    pair = await start_pair(world)
    async with lite_subscriber(pair, "a") as got:
        await rebuild_slave_after_retention(pair)
        world.network.isolate("bots")
        await pair.switch("a", "b")
        await assert_subscriber_gets_all_new(pair, got)
        await trio.sleep(10)
        assert "without a lite topic" not in str((await why(pair, "bots")).causes)
        await send(pair, ["plain"], "chats", properties={OUR_ORIGIN_STORED: "1"})  # as by a replay
        await trio.sleep(10)
        assert "without a lite topic" in str((await why(pair, "bots")).causes)

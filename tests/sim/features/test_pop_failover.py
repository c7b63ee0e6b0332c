"""A push consumer's reservations after the master's crash: a lost ack must not stop its queue."""

import random

import pytest
import trio

from broker_trio.sim.clock import SimClock
from broker_trio.sim.disk import SimDisk
from broker_trio.sim.world import World
from tests.sim.auto_pair import auto_pair
from tests.sim.clients import client
from tests.sim.features.poppers import popping
from tests.simulated import simulated
from tests.simulator.cluster.cluster import SMALL, SYNC
from tests.unit.broker.pop.rig import opened, seen
from tests.waiting import until

pytestmark = pytest.mark.medium


ORDERED = {"order": True, "holder": "c"}


async def make_ordered(cluster):
    async with client(cluster, "tool") as mq:
        await mq.admin.groups.create("G", {"consume_message_orderly": True})


async def handle_slowly(popper, seconds):
    """The proxy names the holder every 5 s, so after 35 s its reservation lasts for hours."""
    for _ in range(seconds // 5):
        await trio.sleep(5)
        await popper.name("c")


async def crash_and_restart(cluster, popper, *, power=False):
    await cluster.end("b0", power=power)
    await cluster.up("b0")
    await popper.remoting.drop("b0:10911")


async def pop_until_accepted(popper, within_s):
    """Like a client, pop again after a refusal while the master changes its epoch."""
    responses = []

    async def is_accepted():
        responses.append(await popper.ask_pop(1, poll=1, **ORDERED))
        return responses[-1].code == 0

    await until(is_accepted, within_s, pause_s=0.1)
    return responses[-1]


@simulated(1, store=SYNC)
async def test_ordered_ack_survives_a_kill_right_after_it(cluster):
    await make_ordered(cluster)
    async with popping(cluster) as popper:
        popped = await popper.pop(1, **ORDERED)
        await handle_slowly(popper, 45)
        assert await popper.ack(*popped) == {0}
        await crash_and_restart(cluster, popper)
        assert seen(await popper.pop(1, **ORDERED)) == [(1, 1)]


@simulated(2, store=SMALL)
async def test_ordered_queue_goes_on_within_10_s_if_async_flush_has_lost_an_ack(cluster):
    await make_ordered(cluster)
    async with popping(cluster) as popper:
        await popper.pop(1, **ORDERED)
        await handle_slowly(popper, 45)
        await crash_and_restart(cluster, popper, power=True)
        assert seen(await popper.pop(1, poll=10, **ORDERED)) == [(0, 1)]


@simulated(3, store=SMALL)
async def test_holder_that_goes_on_acknowledging_keeps_its_batch_after_a_crash(cluster):
    await make_ordered(cluster)
    async with popping(cluster) as popper:
        popped = await popper.pop(**ORDERED)
        await crash_and_restart(cluster, popper)
        for one in popped:
            assert await popper.pop(poll=4, order=True, holder="d") == []
            assert await popper.ack(one) == {0}


@simulated(4, store=SMALL)
async def test_clean_restart_leaves_a_slow_handler_its_message(cluster):
    await make_ordered(cluster)
    async with popping(cluster) as popper:
        await popper.pop(1, **ORDERED)
        await handle_slowly(popper, 45)
        await cluster.stop("b0")
        await cluster.up("b0")
        await popper.remoting.drop("b0:10911")
        await handle_slowly(popper, 90)
        assert await popper.pop(order=True, holder="d") == []


async def test_unordered_reservation_whose_ack_was_lost_ends_after_a_minute(autojump_clock):
    disk = SimDisk(random.Random(1), clock=SimClock())
    async with opened(disk) as popper:
        popper.put()
        popped = await popper.pop(holder="c")
        await handle_slowly(popper, 45)
        await popper.ack(*popped)
    async with opened(disk) as popper:
        await handle_slowly(popper, 65)
        assert seen(await popper.pop()) == [(0, 1)]


@pytest.mark.slow
@simulated(5)
async def test_ordered_queue_goes_on_at_once_after_a_failover(world: World):
    pair = await auto_pair(world)
    await make_ordered(pair)
    async with popping(pair, "a") as popper:
        await trio.sleep(20)  # younger nameservers support no failover
        assert await popper.ack(*await popper.pop(1, **ORDERED)) == {0}
        await pair.end("a")
        await until(pair.parts("b").role.is_master, 5)
        popper.host = "b"  # no producer sends, which would make the new master run degraded
        response = await pop_until_accepted(popper, within_s=5)
        assert (response.ext["msgOffsetInfo"], response.ext["attempts"]) == ("0 0 1", "1")


@pytest.mark.slow
@simulated(7)
async def test_ordered_queue_goes_on_if_the_master_died_between_a_reservation_and_its_response(
    world: World,
):
    pair = await auto_pair(world)
    await make_ordered(pair)
    async with popping(pair, "a") as popper:
        await trio.sleep(20)  # younger nameservers support no failover
        world.network.cut_one_way("b", "a")  # the slave gets the reservation, and cannot confirm it
        with trio.move_on_after(0.2) as unanswered:
            await popper.pop(1, **ORDERED)
        assert unanswered.cancelled_caught
        await pair.end("a")
        world.network.heal("a", "b")
        await until(pair.parts("b").role.is_master, 5)
        popper.host = "b"
        response = await pop_until_accepted(popper, within_s=10)
        assert (response.ext["msgOffsetInfo"], response.ext["attempts"]) == ("0 0 0", "1")


@pytest.mark.slow
@simulated(6)
async def test_switchover_leaves_a_slow_handler_its_message(world: World):
    pair = await auto_pair(world)
    await make_ordered(pair)
    async with popping(pair, "a") as popper:
        await popper.pop(1, **ORDERED)
        await handle_slowly(popper, 45)
        await pair.switch("a", "b")
        popper.host = "b"
        await handle_slowly(popper, 70)
        assert await popper.pop(order=True, holder="d") == []

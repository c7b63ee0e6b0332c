"""Tests that a topic has its route as soon as the request that created it is answered."""

import pytest
import trio
from msgspec.structs import replace

from broker_trio.broker.announcer import HOLD_S
from broker_trio.broker.registrar import INTERVAL_S
from broker_trio.model.codes import RequestCode
from broker_trio.sim.world import World
from broker_trio.wire.frames.command import Command
from tests.hostile import asks
from tests.hostile.servers import STORE, Peer, Target, attacked
from tests.sim.clients import client
from tests.simulated import simulated
from tests.simulator.cluster.cluster import SimCluster


def send(topic: str) -> Command:
    return asks.send(topic, d="4", g="0", i="", j="0", k="false", m="false")


async def route(nameserver: Peer, topic: str) -> int:
    return (await nameserver.ask(asks.ask(RequestCode.GET_ROUTEINFO_BY_TOPIC, topic=topic))).code


async def peers(world: World, target: Target) -> tuple[Peer, Peer]:
    """Connections to both servers; what the broker tells its nameserver takes longer."""
    broker, nameserver = await target.peer("broker"), await target.peer("nameserver")
    world.network.set_delay("b0", "ns0", (0.05, 0.2))
    return broker, nameserver


@pytest.mark.medium
@pytest.mark.parametrize("flush", ["ASYNC_FLUSH", "SYNC_FLUSH"])
@simulated(1)
async def test_a_topic_made_by_a_send_has_its_route_with_the_response(
    world: World, flush: str
) -> None:
    """Also where the response waits for an fsync; later responses do not wait."""
    async with attacked(world, store=replace(STORE, flush_disk_type=flush)) as target:
        broker, nameserver = await peers(world, target)
        for number in range(5):
            assert (await broker.ask(send(f"new-{number}"))).code == 0
            assert await route(nameserver, f"new-{number}") == 0
        began = trio.current_time()
        assert (await broker.ask(send("new-1"))).code == 0
        assert trio.current_time() - began < 0.05


@simulated(2)
async def test_a_group_s_first_heartbeat_brings_its_retry_topic(world: World) -> None:
    """Tools find a group by that topic's route."""
    async with attacked(world) as target:
        broker, nameserver = await peers(world, target)
        assert (await broker.ask(asks.heartbeat("new", topics=["good"]))).code == 0
        assert await route(nameserver, "%RETRY%new") == 0


@pytest.mark.medium
@simulated(3)
async def test_a_nameserver_that_hangs_holds_a_response_for_a_second_at_most(world: World) -> None:
    """The message is stored: its producer must not give up and send it again."""
    async with attacked(world) as target:
        broker, _ = await peers(world, target)
        world.network.cut("b0", "ns0")
        waits = []
        for number in range(12):
            began = trio.current_time()
            assert (await broker.ask(send(f"cut-off-{number}"))).code == 0
            waits.append(trio.current_time() - began)
        assert max(waits) < 2 * HOLD_S + 0.1
        assert waits[-1] < 0.1  # it is known to fail by now
        world.network.heal("b0", "ns0")
        await trio.sleep(15)  # until it is registered again


@simulated(9)
async def test_drain_outlasts_a_topic_that_was_created_before_it(cluster: SimCluster) -> None:
    """The next periodic registration has nothing new, so it must not bring write permissions."""
    async with client(cluster, "operator") as mq:
        await mq.send("fresh", "creates the topic")
        (name,) = await mq.admin.brokers.masters()
        await mq.admin.statistics.let_write(name, writable=False)
        await trio.sleep(2 * INTERVAL_S)
        route = await mq.admin.topics.route("fresh")
    assert [queues.writable for queues in route.queue_datas] == [False]

"""Tests that `consume --follow` goes on at a new master, and ends when waiting cannot help."""

from contextlib import asynccontextmanager
from functools import partial
from unittest.mock import AsyncMock

import pytest
import trio

from broker_trio.cli.consume.outage import IDLE_S, OUTAGE_S_MAX
from broker_trio.cli.consume.queues import QueueAddresses, QueueReader, read_queues
from broker_trio.client.consume.group_calls import GroupCalls, readable
from broker_trio.client.consume.tag_filter import EVERYTHING
from broker_trio.client.errors import BrokerRefused, Unreachable
from broker_trio.model.group import SubscriptionGroupConfig
from tests.sim.admin_calls import create
from tests.sim.auto_pair import auto_pair
from tests.sim.clients import TOPIC, client, committed, numbered, send
from tests.sim.failover.losing_ends import command, restore, take_backup
from tests.sim.failover.printed import CollectedBodies
from tests.sim.servers import started
from tests.sim.single_broker import start_single
from tests.simulated import simulated
from tests.simulator.cluster.cluster import SYNC
from tests.waiting import until

pytestmark = pytest.mark.medium


BEFORE = numbered(3, "before")
AFTER = numbered(5, "after")


@asynccontextmanager
async def open_reader(cluster, printing):
    """Yield a function that follows the topic's only queue."""
    async with client(cluster, "terminal") as mq:
        nameservers = mq.session.nameservers
        [(queue, address)] = readable(TOPIC, await nameservers.route(TOPIC)).items()
        calls = GroupCalls(mq.session.calls, "g")
        reader = QueueReader(calls, QueueAddresses(nameservers, TOPIC), queue, address, EVERYTHING)
        await reader.begin(from_first=True, follow=True, commit=True)
        yield partial(reader.read, printing, follow=True, commit=True)


@asynccontextmanager
async def following(cluster):
    """Send before and after the block, and require that each message is printed once."""
    printed = CollectedBodies()
    async with open_reader(cluster, printed) as follow, trio.open_nursery() as nursery:
        nursery.start_soon(follow)
        await send(cluster, BEFORE)
        await trio.sleep(1)
        yield
        await send(cluster, AFTER)
        await until(lambda: AFTER[-1] in printed.bodies)
        await trio.sleep(1)
        nursery.cancel_scope.cancel()
    assert printed.bodies == BEFORE + AFTER


@pytest.mark.parametrize("how", ["stop", "end"])
@simulated(1)
async def test_follow_survives_the_loss_of_the_master(world, how):
    pair = await auto_pair(world)
    await create(pair)
    async with following(pair):
        await getattr(pair, how)("a")
        await until(pair.parts("b").role.is_master)
        await trio.sleep(10)
    assert list((await committed(pair, "g")).values()) == [len(BEFORE + AFTER)]


@simulated(1)
async def test_follow_commits_at_the_new_master_of_a_pair_with_a_loss_point(world):
    pair = await started(world, SYNC, "sync")
    await trio.sleep(20)
    await create(pair)
    for name in "ab":
        pair.parts(name).loss_points.add("a restore", {}, default_point=0)
    async with following(pair):
        paused = await command(pair, "a", "pause")
        await command(pair, "b", "handover", end=paused.log_end)
        await pair.writable("b")
        await trio.sleep(2)
    assert list((await committed(pair, "g")).values()) == [len(BEFORE + AFTER)]


@simulated(1)
async def test_follow_skips_nothing_when_offsets_are_used_again(world):
    cluster = await start_single(world)
    await send(cluster, ["kept"], topic="other")  # An empty log would count as a new store.
    backup = await take_backup(cluster, "b0")
    async with following(cluster):
        await restore(cluster, "b0", backup)


@simulated(1)
async def test_follow_gives_up_on_a_broker_that_stays_away(world):
    cluster = await start_single(world)
    async with open_reader(cluster, CollectedBodies()) as follow:
        await cluster.stop("b0")
        with trio.fail_after(OUTAGE_S_MAX + 10), pytest.raises(Unreachable):
            await follow()


@simulated(1)
async def test_follow_does_not_retry_a_refusal_of_the_master(world):
    cluster = await start_single(world)
    async with open_reader(cluster, CollectedBodies()) as follow:
        cluster.parts("b0").groups.put(SubscriptionGroupConfig("g", consume_enable=False))
        with trio.fail_after(IDLE_S), pytest.raises(BrokerRefused):
            await follow()


@simulated(1)
async def test_queues_share_their_requests_for_the_route_in_an_outage(world):
    cluster = await start_single(world)
    await create(cluster, 8, "wide")
    async with client(cluster, "terminal") as mq, trio.open_nursery() as nursery:
        nameservers = AsyncMock(wraps=mq.session.nameservers)
        addresses = QueueAddresses(nameservers, "wide")
        calls = GroupCalls(mq.session.calls, "g")
        readers = [
            QueueReader(calls, addresses, queue, address, EVERYTHING)
            for queue, address in (await addresses.fetch()).items()
        ]
        assert len(readers) == 8
        nursery.start_soon(
            partial(read_queues, readers, CollectedBodies(), True, follow=True, commit=True)
        )
        await trio.sleep(1)
        await cluster.end("b0")
        await trio.sleep(10 * IDLE_S)
        nursery.cancel_scope.cancel()
    assert 5 <= nameservers.route.await_count <= 20

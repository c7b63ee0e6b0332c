"""After a loss point, a slave takes the commit of what a non-member has read, and of no more."""

from contextlib import asynccontextmanager

import pytest
import trio

from broker_trio.client.consume.group_calls import GroupCalls, readable
from broker_trio.client.errors import BrokerRefused
from tests.sim.admin_calls import create
from tests.sim.clients import TOPIC, client, numbered, send
from tests.sim.failover.losing_ends import switch_over
from tests.sim.servers import started
from tests.simulated import simulated
from tests.simulator.cluster.cluster import SYNC
from tests.waiting import until

pytestmark = pytest.mark.medium


@asynccontextmanager
async def reading_at_a(world):
    """Yield a pair with 8 messages behind its loss point, a group's calls, and a's queue."""
    pair = await started(world, SYNC, "sync")
    await pair.writable("a")
    await trio.sleep(3)
    await create(pair)
    pair.parts("a").loss_points.add("a restore", {}, default_point=0)
    await send(pair, numbered(8))
    await until(lambda: pair.parts("b").loss_points.losses)
    async with client(pair, "reader") as mq:
        [(queue, address)] = readable(TOPIC, await mq.session.nameservers.route(TOPIC)).items()
        yield pair, GroupCalls(mq.session.calls, "g"), (address, queue)


@simulated(1)
async def test_former_master_takes_the_commit_of_its_reader_until_the_next_loss(world):
    async with reading_at_a(world) as (pair, calls, at_a):
        await calls.pull(*at_a, 0, count=5)
        await switch_over(pair)
        await calls.commit(*at_a, 3)
        await until(lambda: pair.parts("b").offsets.query("g", TOPIC, 0) == 3)

        pair.parts("b").loss_points.add("a restore", {}, default_point=0)
        await until(lambda: len(pair.parts("a").loss_points.losses) == 2)
        with pytest.raises(BrokerRefused, match="lowered to 3"):
            await calls.commit(*at_a, 5)


@simulated(1)
async def test_slave_takes_a_commit_only_of_what_it_served_from_a_valid_offset(world):
    async with reading_at_a(world) as (pair, calls, at_a):
        pair.parts("a").groups.find_or_create("g")
        await switch_over(pair)
        await pair.end("b")
        await trio.sleep(3)
        assert (await calls.pull(*at_a, 5, count=1)).messages
        with pytest.raises(BrokerRefused, match="lowered to 0"):
            await calls.commit(*at_a, 6)
        assert (await calls.pull(*at_a, 0, count=3)).next_offset == 3
        await calls.commit(*at_a, 3)
        with pytest.raises(BrokerRefused, match="lowered to 3"):
            await calls.commit(*at_a, 4)

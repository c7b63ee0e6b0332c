"""Tests that `consume --follow --lite-topic` outlasts its broker, and prints each message once."""

from contextlib import asynccontextmanager
from functools import partial
from unittest.mock import AsyncMock

import pytest
import trio

from broker_trio.cli.consume.lite_topics import LiteRequests, print_lite_topic
from broker_trio.cli.consume.outage import IDLE_S, OUTAGE_S_MAX
from broker_trio.client.admin.lite.messages import LiteTopicReader
from broker_trio.client.admin.messages import PAGE
from broker_trio.client.consume.tag_filter import EVERYTHING
from broker_trio.client.errors import BrokerRefused, Unreachable
from broker_trio.model.codes import ResponseCode
from tests.sim.auto_pair import auto_pair
from tests.sim.clients import client, numbered, send
from tests.sim.failover.printed import CollectedBodies
from tests.sim.single_broker import start_single
from tests.simulated import simulated
from tests.waiting import until

pytestmark = pytest.mark.medium

PARENT = "chats"
NAME = "chat-1"


@asynccontextmanager
async def open_chat(cluster, bodies, printed, *, follow=True):
    """Store the bodies in a lite topic. Yield its reader, and a function that prints it."""
    async with client(cluster, "terminal") as mq:
        await mq.admin.topics.create(PARENT, {}, attributes="+message.type=LITE")
        await send(cluster, bodies, PARENT, lite_topic=NAME)
        addresses = await mq.admin.brokers.readable_of_topic(PARENT)
        reader = LiteTopicReader(mq.session.calls, addresses, PARENT, NAME)
        requests = LiteRequests(mq.session.nameservers, PARENT, reader, follow=follow)
        yield (
            reader,
            partial(print_lite_topic, reader, requests, {}, EVERYTHING, printed, follow=follow),
        )


@pytest.mark.parametrize("how", ["stop", "end"])
@simulated(1)
async def test_follow_goes_on_at_the_new_master(world, how):
    pair = await auto_pair(world)
    printed = CollectedBodies()
    async with open_chat(pair, ["before"], printed) as (_, follow), trio.open_nursery() as nursery:
        nursery.start_soon(follow)
        await until(lambda: printed.bodies)
        await getattr(pair, how)("a")
        await until(pair.parts("b").role.is_master)
        await trio.sleep(10)
        await send(pair, ["after"], PARENT, lite_topic=NAME)
        await trio.sleep(3 * IDLE_S)
        nursery.cancel_scope.cancel()
    assert printed.bodies == ["before", "after"]


@simulated(1)
async def test_follow_repeats_no_message_if_the_broker_stops_between_two_pages(world):
    cluster = await start_single(world)
    bodies = numbered(PAGE + 1)
    printed = CollectedBodies()
    async with open_chat(cluster, bodies, printed) as (reader, follow):
        read = reader.read

        async def read_and_stop(*arguments):
            page = await read(*arguments)
            if not printed.bodies:
                await cluster.stop("b0")
            return page

        reader.read = read_and_stop
        async with trio.open_nursery() as nursery:
            nursery.start_soon(follow)
            await trio.sleep(10)
            assert printed.bodies == bodies[:PAGE]
            await cluster.up("b0")
            await trio.sleep(3 * IDLE_S)
            nursery.cancel_scope.cancel()
    assert printed.bodies == bodies


@pytest.mark.parametrize(("follow", "waits_s"), [(True, OUTAGE_S_MAX), (False, 0)])
@simulated(1)
async def test_only_follow_waits_for_a_broker_that_stays_away(world, follow, waits_s):
    cluster = await start_single(world)
    async with open_chat(cluster, ["m"], CollectedBodies(), follow=follow) as (_, print_all):
        await cluster.stop("b0")
        began = trio.current_time()
        with trio.fail_after(waits_s + 10), pytest.raises(Unreachable):
            await print_all()
        assert trio.current_time() - began >= waits_s


@simulated(1)
async def test_follow_does_not_retry_a_missing_right(world):
    cluster = await start_single(world)
    async with open_chat(cluster, ["m"], CollectedBodies()) as (reader, follow):
        refusal = BrokerRefused("b0", ResponseCode.NO_PERMISSION, "denied")
        reader.find_stored = AsyncMock(side_effect=refusal)
        with trio.fail_after(IDLE_S / 2), pytest.raises(BrokerRefused):
            await follow()

"""Requests and replies of the real client, where requesters are late, away or at other brokers."""

import pytest
import trio

from broker_trio import InvalidArgument, Json, NoReply, TopicConfig
from broker_trio.client.consume.received import Received
from broker_trio.sim.world import World
from tests.sim.clients import TOPIC, client, send
from tests.simulated import simulated
from tests.simulator.cluster.cluster import SimCluster


@simulated(1)
async def test_late_reply_is_dropped_harmlessly(world: World) -> None:
    """The requester drops it, and the replier does not wait for a requester that has ended."""
    cluster = SimCluster(world)
    await cluster.start()
    await send(cluster, ["plain"])
    async with (
        client(cluster, "server") as mq,
        mq.subscribe(TOPIC, group="g", start="first") as sub,
    ):
        with pytest.raises(InvalidArgument, match="not sent as a request"):
            await mq.reply(await anext(sub), "!")
        async with client(cluster, "asker") as asker:
            with pytest.raises(InvalidArgument, match="timeout_s"):
                await asker.request(TOPIC, "?", timeout_s=0)
            with pytest.raises(NoReply, match=r"within 2 s .* message track") as caught:
                await asker.request(TOPIC, "?", timeout_s=2)
            request = await anext(sub)
            assert request.message_id == caught.value.message_id
            assert await mq.reply(request, "!") is True
        await trio.sleep(1)
        with trio.fail_after(0.1):
            assert await mq.reply(request, "!") is False


@pytest.mark.medium
@simulated(2)
async def test_a_reply_finds_its_requester_again_and_at_any_broker(world: World) -> None:
    """The topic is on b0 alone. The reply goes to b1, as Java's may, which the asker has lost."""
    cluster = SimCluster(world, brokers=2)
    await cluster.start()
    cluster.parts("b0").topics.put(TopicConfig(TOPIC, 1, 1))
    await trio.sleep(30)

    async def ask() -> None:
        async with client(cluster, "asker") as asker:
            reply = await asker.request(TOPIC, "?")
            assert (reply.body, reply.properties) == (b"!", {"by": "b1"})

    async def heal() -> None:
        await trio.sleep(0.5)
        world.network.heal_all()

    async with (
        client(cluster, "server") as mq,
        mq.subscribe(TOPIC, group="g", start="first") as sub,
        trio.open_nursery() as nursery,
    ):
        nursery.start_soon(ask)
        request = Received((await anext(sub)).record, "b1")
        await trio.sleep(0.5)
        world.network.reject("asker", "b1")
        world.network.reset("asker", "b1")
        nursery.start_soon(heal)
        assert await mq.reply(request, "!", properties={"by": "b1"})
    assert cluster.parts("b1").replies.counts["no_requester"] > 0


@simulated(20)
async def test_request_and_reply_take_a_codec(cluster: SimCluster) -> None:
    await send(cluster, ["creates the topic"])
    numbers = Json(list[int])

    async def add(request: Received) -> None:
        await mq.reply(request, sum(request.decode(numbers)), codec=Json(int))

    async with (
        client(cluster, "server") as mq,
        trio.open_nursery() as nursery,
        mq.subscribe(TOPIC, group="g") as requests,
    ):
        nursery.start_soon(requests.each, add)
        assert (await mq.request(TOPIC, [1, 2], codec=numbers)).decode(Json(int)) == 3

"""The verdicts of `message track` on messages that failed, or that a group never got."""

import pytest
import trio

from broker_trio.client.admin.dead_letters import Where
from broker_trio.client.admin.partial import allow_partial
from broker_trio.client.connect import Client
from broker_trio.client.produce.receipt import Receipt
from broker_trio.model.names import retry_topic
from broker_trio.model.route import MessageQueue
from broker_trio.ops.actions.offsets import apply_reset, plan_reset
from broker_trio.sim.world import World
from tests.sim.admin_calls import asking, create
from tests.sim.clients import TOPIC, Member, client, send
from tests.simulated import simulated
from tests.simulator.cluster.cluster import SimCluster, sound
from tests.simulator.scenarios.mixed.cluster import MixedCluster
from tests.simulator.scenarios.mixed.steps import BROKERS, BrokerMode
from tests.waiting import until

pytestmark = pytest.mark.medium


async def verdict(mq: Client, receipt: Receipt, group: str = "g") -> tuple[str, str]:
    message = await mq.admin.messages.by_id(receipt.offset_message_id)
    (track,) = await mq.admin.connections.tracks(message, [group])
    return track.verdict, track.detail


@simulated(60)
async def test_track_follows_retries_to_success_or_dead_letter(cluster: SimCluster) -> None:
    """The failures of one group do not count for another."""
    await send(cluster, ["creates the topic"])
    member = await Member(cluster, "c1", retries_max=1, fail={"once": 1, "always": 9}).joined()
    other = await Member(cluster, "c2", "other").joined()
    async with client(cluster, "operator") as mq:
        once, always = await mq.send(TOPIC, "once"), await mq.send(TOPIC, "always")
        await trio.sleep(6)
        assert await verdict(mq, once) == ("retrying", "attempt 2 is not due yet")
        assert await verdict(mq, once, "other") == ("consumed", "")
        await member.stop()
        await trio.sleep(10)
        assert await verdict(mq, once) == ("retrying", "attempt 2 is due")
        await member.joined()
        await until(lambda: len(member.got) == 4)
        await trio.sleep(6)
        assert await verdict(mq, once) == ("consumed", "at attempt 2")
        assert await verdict(mq, always) == ("dead letter", "ValueError: always")
    await member.stop()
    await other.stop()


@simulated(61)
async def test_track_knows_a_message_from_before_the_start(cluster: SimCluster) -> None:
    """Also after the broker's restart, and no longer once the group has gone back."""
    async with client(cluster, "operator") as mq:
        old = await mq.send(TOPIC, "old", ordering_key="k")
        await trio.sleep(1)
        member = await Member(cluster, "c1", start="last").joined()
        new = await mq.send(TOPIC, "new", ordering_key="k")
        await trio.sleep(15)
        cluster.kill("b0")
        await trio.sleep(1)
        await cluster.start()
        await trio.sleep(5)
        assert await verdict(mq, old) == ("before the group's start", "")
        assert await verdict(mq, new) == ("consumed", "")
        await mq.admin.offsets.reset("g", await mq.admin.offsets.plan_reset("g", TOPIC, "first"))
        await trio.sleep(30)
        assert await verdict(mq, old) == ("consumed", "")
    await member.stop()


async def verdict_by_key(mq: Client, receipt: Receipt, group: str = "g") -> str:
    """As for a message whose offset id names a replica that is gone."""
    message, *_ = await mq.admin.messages.by_key(TOPIC, receipt.message_id, unique=True)
    (track,) = await mq.admin.connections.tracks(message, [group])
    return track.verdict


@simulated(62)
async def test_a_retry_that_waits_as_a_timer_is_not_consumed(cluster: SimCluster) -> None:
    async with client(cluster, "operator") as mq:
        await mq.send(TOPIC, "creates the topic")
        async with mq.subscribe(TOPIC, group="g") as subscription:
            receipt = await mq.send(TOPIC, "fails")
            async with await anext(subscription) as message:
                message.retry(delay=77.0)  # No delay level has this.
            await trio.sleep(10)
            assert await verdict(mq, receipt) == ("retrying", "attempt 2 is not due yet")
            await mq.admin.timers.cancel(retry_topic("g"), receipt.message_id)
            await trio.sleep(5)
            assert await verdict(mq, receipt) == ("unknown", "attempt 2 is no longer pending")


@simulated(63)
async def test_an_unread_message_of_a_dead_replica_is_waiting(world: World) -> None:
    """The group's offset in the same queue of the other broker is beyond the message."""
    cluster = MixedCluster(world, sound, mode=BrokerMode.PAIR)
    await cluster.start_hosts([*cluster.nameserver_names, *cluster.broker_names])
    cluster.in_service = list(BROKERS)
    assert await until(cluster.is_healthy)
    async with client(cluster, "operator") as mq:
        await mq.admin.topics.create(TOPIC, {"read_queue_nums": 1, "write_queue_nums": 1})
        member = await Member(cluster, "c1").joined()
        for _ in range(3):
            await mq.send(TOPIC, "read", queue=MessageQueue(TOPIC, "broker-b", 0))
        await until(lambda: len(member.got) == 3)
        await member.stop()
        unread = await mq.send(TOPIC, "unread", queue=MessageQueue(TOPIC, "broker-a", 0))
        cluster.kill("broker-a0")
        assert await until(lambda: cluster.may_write("broker-a1"))
        await trio.sleep(5)
        assert await verdict_by_key(mq, unread) == "waiting"


@simulated(64, brokers=2)
async def test_nothing_is_consumed_while_a_broker_may_have_its_retry(cluster: SimCluster) -> None:
    await create(cluster)
    member = await Member(cluster, "c1").joined()
    async with client(cluster, "operator") as mq:
        receipt = await mq.send(TOPIC, "m", queue=MessageQueue(TOPIC, "b0", 0))
        await until(lambda: member.got)
        await member.stop()
        assert await verdict(mq, receipt) == ("consumed", "")
        cluster.kill("b1")
        await trio.sleep(5)
        with allow_partial() as omissions:
            found, detail = await verdict(mq, receipt)
        assert (found, list(omissions.brokers)) == ("unknown", ["b1"])
        assert "b1" in detail


@simulated(65)
async def test_a_broadcast_has_no_verdict(cluster: SimCluster) -> None:
    await create(cluster)
    member = await Member(cluster, "c1", mode="broadcast").joined()
    async with client(cluster, "operator") as mq:
        receipt = await mq.send(TOPIC, "m")
        await until(lambda: member.got)
        assert (await verdict(mq, receipt))[0] == "unknown"
    await member.stop()


@pytest.mark.parametrize("to", ["origin", "retry"])
@simulated(66)
async def test_a_dead_letter_that_was_sent_back_and_handled_is_consumed(
    cluster: SimCluster, to: Where
) -> None:
    await create(cluster)
    member = await Member(cluster, "c1", retries_max=0, fail={"m": 1}).joined()
    async with client(cluster, "operator") as mq:
        receipt = await mq.send(TOPIC, "m")
        await trio.sleep(10)
        await member.stop()
        assert (await verdict(mq, receipt))[0] == "dead letter"
        dead = await mq.admin.dead_letters.of("g")
        assert [one async for one in mq.admin.dead_letters.send_back(dead, per_s=1, to=to)]
        assert (await verdict(mq, receipt))[0] == ("waiting" if to == "origin" else "retrying")
        member.fail.clear()
        await member.joined()
        await until(lambda: len(member.got) == 2)
        await member.stop()
        assert (await verdict(mq, receipt))[0] == "consumed"


@simulated(67)
async def test_a_commit_past_an_unread_message_is_no_consumption(cluster: SimCluster) -> None:
    await create(cluster)
    await (await Member(cluster, "c1").joined()).stop()
    async with client(cluster, "operator") as mq:
        ((queue, address), *_) = (await mq.admin.offsets.queues(TOPIC)).items()
        receipt = await mq.send(TOPIC, "m", queue=queue)
        await mq.admin.offsets.commit("g", queue, address, receipt.queue_offset + 1)
        assert (await verdict(mq, receipt))[0] == "passed"


@simulated(68)
async def test_a_lite_topic_s_message_is_judged_by_its_own_offset(cluster: SimCluster) -> None:
    async with client(cluster, "operator") as mq:
        await mq.admin.lite.create_parent(TOPIC)
        await mq.admin.lite.create_group("g", TOPIC)
        read, failed, unread = [await mq.send(TOPIC, "m", lite_topic="chat") for _ in range(3)]
        other = await mq.send(TOPIC, "m", lite_topic="other")
        async with mq.subscribe_lite(TOPIC, group="g", lite_topics=["chat"]) as subscription:
            async with await anext(subscription):
                pass
            async with await anext(subscription) as message:
                message.retry(delay=600.0)
            await trio.sleep(5)
            found = [(await verdict(mq, one))[0] for one in (read, failed, unread, other)]
        assert found[:2] == ["consumed", "retrying"]
        assert found[2] in {"waiting", "retrying"}  # It may have been popped with the other.
        assert found[3] == "not started"
        await apply_reset(asking(mq), await plan_reset(asking(mq), "g", TOPIC, "last"))
        assert (await verdict(mq, unread))[0] == "passed"

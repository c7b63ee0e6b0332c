"""The verdicts of `message track` on messages that failed, or that a group never got."""

import pytest
import trio

from broker_trio.client.connect import Client
from broker_trio.client.produce.receipt import Receipt
from tests.sim.clients import TOPIC, Member, client, send
from tests.simulated import simulated
from tests.simulator.cluster.cluster import SimCluster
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

"""Resets and send-backs state the real count or none, and never share a dead letter."""

import pytest
import trio

from broker_trio.client.admin.problems import NoSuchGroup
from broker_trio.client.errors import BrokerRefused
from broker_trio.model.names import retry_topic
from broker_trio.ops.actions.dead_letters import (
    SendBackRequest,
    SendBackTally,
    apply_send_back,
    plan_send_back,
)
from broker_trio.ops.actions.offsets import ResetPlan, apply_reset, plan_reset
from broker_trio.ops.errors import SafetyRefusal
from tests.sim.admin_calls import asking, create
from tests.sim.clients import TOPIC, Member, client, numbered, send
from tests.simulated import simulated
from tests.simulator.cluster.cluster import SimCluster
from tests.waiting import until

pytestmark = pytest.mark.medium


def list_again(plan: ResetPlan) -> list[int | None]:
    return [queue["again"] for queue in plan.tree["queues"]]


@simulated(1)
async def test_a_reset_counts_what_the_group_has_consumed_since_its_plan(
    cluster: SimCluster,
) -> None:
    await create(cluster, 1)
    member = await Member(cluster, "c1").joined()
    await send(cluster, numbered(2))
    await trio.sleep(10)
    async with client(cluster, "operator") as mq:
        plan = await plan_reset(asking(mq), "g", TOPIC, "first")
        assert "estimates from the group's offsets, because it is running" in plan.text
        await send(cluster, numbered(3))
        await until(lambda: len(member.got) == 5)
        await member.stop()
        assert list_again(await apply_reset(asking(mq), plan)) == [5]
        await member.joined()
        await until(lambda: len(member.got) == 10)
        running = await apply_reset(asking(mq), plan)
        assert list_again(running) == [None]
        assert "not counted, because it is running" in running.text
    await member.stop()


@simulated(2)
async def test_a_reset_of_a_broadcast_has_no_count_and_may_skip(cluster: SimCluster) -> None:
    await create(cluster, 1)
    member = await Member(cluster, "c1", mode="broadcast").joined()
    await send(cluster, numbered(4))
    await until(lambda: len(member.got) == 4)
    async with client(cluster, "operator") as mq:
        plan = await plan_reset(asking(mq), "g", TOPIC, 1, queue_id=0)
        assert plan.skipped == 1  # the bound that a confirmation accepts
        for one in (plan, await apply_reset(asking(mq), plan)):
            assert list_again(one) == [None]
            assert "not counted, because its members broadcast" in one.text
    await member.stop()


@simulated(3)
async def test_a_reset_creates_no_group(cluster: SimCluster) -> None:
    await create(cluster)
    async with client(cluster, "operator") as mq:
        await mq.admin.groups.create("billing", {})
        with pytest.raises(NoSuchGroup):
            await plan_reset(asking(mq), "biling", TOPIC, "first")
        plan = await plan_reset(asking(mq), "billing", TOPIC, "first")
        await mq.admin.groups.delete("billing", offsets=True)
        with pytest.raises(NoSuchGroup):
            await apply_reset(asking(mq), plan)
    assert not {"billing", "biling"} & cluster.parts("b0").groups.table.keys()


@simulated(4)
async def test_a_slow_send_back_excludes_other_actions_until_it_ends(cluster: SimCluster) -> None:
    """It takes longer than a lock lasts."""
    await create(cluster)
    bodies = numbered(5)
    member = await Member(cluster, "c1", retries_max=0, fail=dict.fromkeys(bodies, 1)).joined()
    await send(cluster, bodies)
    await trio.sleep(10)
    await member.stop()
    async with client(cluster, "operator") as mq:
        slow = await plan_send_back(asking(mq), SendBackRequest("g", per_s=1 / 50))
        tally = SendBackTally("g")
        async with trio.open_nursery() as tasks:
            tasks.start_soon(apply_send_back, asking(mq), slow, tally)
            await trio.sleep(110)
            second = await plan_send_back(asking(mq), SendBackRequest("g"))
            with pytest.raises(SafetyRefusal, match="are being sent back"):
                await apply_send_back(asking(mq), second, SendBackTally("g"))
            with pytest.raises(BrokerRefused, match="are being sent back"):
                await mq.admin.dead_letters.dismiss(second.dead.queues[0])
            tasks.cancel_scope.cancel()
        assert await mq.admin.dead_letters.dismiss(second.dead.queues[0]) == 2
        with pytest.raises(SafetyRefusal, match="since this plan"):
            await apply_send_back(asking(mq), second, SendBackTally("g"))
    stored = cluster.parts("b0").store.queues.max_offset(retry_topic("g"), 0)
    assert tally.sent.total() == stored == 3

"""Members of one group with different subscriptions, and members that lose their account."""

import logging

import pytest
import trio

from broker_trio.broker.metrics.client_samples import client_samples
from broker_trio.client.consumer_events import SubscriptionsDiffer
from broker_trio.model.access.policy import PolicyEntry
from broker_trio.model.codes import RequestCode
from broker_trio.model.route import MessageQueue
from broker_trio.sim.world import World
from broker_trio.wire.frames.command import Command
from tests.sim.clients import TOPIC, Member, client, numbered, send
from tests.simulated import simulated
from tests.simulator.cluster.cluster import SimCluster
from tests.simulator.scenarios.access.secured import acl_command, user_command
from tests.unit.access.rig import AS_ADMIN, AS_APP, RawConnection, started
from tests.waiting import until


def gauge(cluster: SimCluster) -> dict[tuple[str, ...], object]:
    samples = client_samples(cluster.apps["b0"].parts.sessions)
    name = "brokertrio_consumer_subscriptions"
    return {one.labels: one.value for one in samples if one.name == name}


@pytest.mark.medium
@simulated(50)
async def test_members_with_different_tags_log_it_and_set_the_gauge(
    cluster: SimCluster, caplog: pytest.LogCaptureFixture
) -> None:
    await send(cluster, ["m0"])
    first = await Member(cluster, "c1", filter="new || paid").joined()
    caplog.clear()  # of the line on what lies before the new group's start
    same = await Member(cluster, "c2", filter="paid||new").joined()
    assert (gauge(cluster), first.heard(SubscriptionsDiffer)) == ({}, [])
    other = await Member(cluster, "c3", filter="sent").joined()
    await until(lambda: all(one.heard(SubscriptionsDiffer) for one in (first, same, other)), 2)
    assert gauge(cluster) == {("g",): 2}
    connection = next(one.getMessage() for one in caplog.records if one.levelno == logging.WARNING)
    assert connection.startswith("group g has members with different subscriptions")
    assert "(and 1 more) reads t with filter" in connection
    assert "reads t with filter 'sent'" in connection
    await other.stop()
    assert gauge(cluster) == {}
    await first.stop()
    await same.stop()


@pytest.mark.medium
@simulated(51)
async def test_lag_counts_the_topics_of_all_members(cluster: SimCluster) -> None:
    """Each of two members reads its half of one topic's queues, and nobody the other halves."""
    await send(cluster, ["m0"])
    await send(cluster, ["m0"], "u")
    members = [
        await Member(cluster, "c1", start="first").joined(),
        await Member(cluster, "c2", start="first", topic="u").joined(),
    ]
    await trio.sleep(10)
    async with client(cluster, "operator") as mq:
        for topic in (TOPIC, "u"):
            for queue_id, body in enumerate(numbered(4)):
                await mq.send(topic, body, queue=MessageQueue(topic, "b0", queue_id))
        await trio.sleep(10)
        lags = (await mq.admin.offsets.lag("g")).by_topic()
    assert min(lags[TOPIC].messages, lags["u"].messages) >= 2
    for member in members:
        await member.stop()


@simulated(52)
async def test_broadcast_members_may_bring_their_own_filters(cluster: SimCluster) -> None:
    await send(cluster, ["m0"])
    members = [
        await Member(cluster, f"c{number}", mode="broadcast", filter=tag).joined()
        for number, tag in enumerate(("new", "paid"))
    ]
    assert gauge(cluster) == {}
    for member in members:
        await member.stop()


HEARTBEAT = b"""{"clientID": "c", "consumerDataSet":
    [{"groupName": "cg-1", "subscriptionDataSet": [{"topic": "t"}]}]}"""


@simulated(53)
async def test_consumer_of_a_deleted_account_is_disconnected(world: World) -> None:
    secured = await started(world)
    connection, sessions = (
        await RawConnection.to(secured),
        secured.cluster.apps["b0"].parts.sessions,
    )
    assert (await connection.ask(AS_APP(Command(RequestCode.HEART_BEAT, body=HEARTBEAT)))).code == 0
    await trio.sleep(30)
    assert list(sessions.consumers) == ["cg-1"]
    deleted = await secured.call("b0", user_command(RequestCode.AUTH_DELETE_USER, "app"), AS_ADMIN)
    assert deleted.code == 0
    began = trio.current_time()
    assert await connection.read(within_s=60) == []
    assert trio.current_time() - began < 12
    assert list(sessions.consumers) == []


@simulated(54)
async def test_consumer_leaves_a_group_that_refuses_its_heartbeat(world: World) -> None:
    secured = await started(world)
    connection, sessions = (
        await RawConnection.to(secured),
        secured.cluster.apps["b0"].parts.sessions,
    )
    assert (await connection.ask(AS_APP(Command(RequestCode.HEART_BEAT, body=HEARTBEAT)))).code == 0
    denial = acl_command("app", PolicyEntry("Group:cg-1", ("Sub",), decision="Deny"))
    assert (await secured.call("b0", denial, AS_ADMIN)).code == 0
    assert (
        await connection.ask(AS_APP(Command(RequestCode.HEART_BEAT, body=HEARTBEAT)))
    ).code == 16
    assert list(sessions.consumers) == []

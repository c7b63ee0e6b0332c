"""Checks what is reported about consumers that assign queues, filter, or leave a topic."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

import pytest
import trio

from broker_trio.cli.consume.printing import Printing
from broker_trio.cli.consume.queues import QueueAddresses, QueueReader, read_queues
from broker_trio.client.admin.guard import LossRefused
from broker_trio.client.connect import Client
from broker_trio.client.consume.group_calls import GroupCalls
from broker_trio.client.consume.tag_filter import TagFilter
from broker_trio.model.codes import RequestCode
from broker_trio.model.route import MessageQueue
from broker_trio.ops.diagnosis.diagnose import diagnose
from broker_trio.ops.views.balances import balance_text
from broker_trio.wire.bodies.coding.codec import encode_body
from broker_trio.wire.bodies.heartbeat import ConsumerData, HeartbeatData
from tests.sim.admin_calls import TARGET, asking, create, only, reading, why
from tests.sim.clients import TOPIC, client, numbered, send
from tests.sim.damage.damage_steps import DAY_S, on_rig
from tests.sim.groups.balances import EXPIRING, balance, exact
from tests.simulated import simulated
from tests.simulator.cluster.cluster import SimCluster
from tests.waiting import until

pytestmark = pytest.mark.medium


class Job:
    """Assigns itself queue 0, sends heartbeats without subscriptions, and commits on request."""

    def __init__(self, mq: Client, queue: MessageQueue, address: str) -> None:
        self.calls = GroupCalls(mq.session.calls, "g")
        self.nameservers = mq.session.nameservers
        self.queue = queue
        self.address = address
        self._mq = mq

    async def send_heartbeat(self) -> None:
        data = HeartbeatData("job", consumer_data_set=[ConsumerData("g", "CONSUME_ACTIVELY")])
        await self._mq.session.calls.ask(
            self.address, RequestCode.HEART_BEAT, body=lambda how: encode_body(data, how)
        )

    async def pull_to_the_end(self, offset: int, tag: str = "*") -> None:
        wanted = TagFilter.parse(tag)
        _, end = await self.calls.bounds(self.address, self.queue)
        while offset < end:
            pulled = await self.calls.pull(self.address, self.queue, offset, filter=wanted)
            offset = pulled.next_offset

    async def commit(self, offset: int) -> None:
        await self.calls.commit(self.address, self.queue, offset)


@asynccontextmanager
async def run_job(cluster: SimCluster) -> AsyncIterator[Job]:
    async with client(cluster, "job") as mq:
        ((queue, address),) = (await mq.admin.offsets.queues(TOPIC)).items()
        job = Job(mq, queue, address)
        await job.send_heartbeat()
        yield job
    await trio.sleep(0.1)


@simulated(1)
async def test_a_job_that_assigns_its_queues_has_a_lag(cluster: SimCluster) -> None:
    await create(cluster)
    await send(cluster, numbered(100))
    async with run_job(cluster) as job:
        await job.pull_to_the_end(0)
        await job.commit(5)
        async with client(cluster, "admin") as mq:
            with pytest.raises(LossRefused, match="95"):
                await mq.admin.groups.delete("g", offsets=True)
        await trio.sleep(65)
        found = await why(cluster)
        assert (found.lag, found.healthy) == (95, False)
        only(found, "uncommitted", "info")
        await job.send_heartbeat()
        await trio.sleep(100)
        assert "assign their own queues" in only(await why(cluster), "stuck_member", "fail").text
    assert await exact(cluster) == {"done": 5, "waiting": 95}


@simulated(2)
async def test_a_group_of_which_no_queue_is_known_is_not_healthy(cluster: SimCluster) -> None:
    await create(cluster)
    async with run_job(cluster):
        found = await why(cluster)
    assert not found.healthy
    only(found, "no_queue_known", "info")


@pytest.mark.parametrize("matches", [0, 1])
@simulated(3, store=EXPIRING)
async def test_rejected_messages_are_no_lag_and_no_loss(cluster: SimCluster, matches: int) -> None:
    """Java's lite pull consumer commits only behind a message that it has got."""
    await create(cluster)
    await send(cluster, numbered(matches), tag="rare")
    await send(cluster, ["x" * 3_000] * 40, tag="other")
    expected = {"filtered": 40, "done": 1} if matches else {"filtered": 40}
    async with run_job(cluster) as job:
        await job.pull_to_the_end(0, "rare")
        if matches:
            await job.commit(matches)
    assert expected == await exact(cluster)
    await until(lambda: cluster.parts("b0").store.queues.min_offset(TOPIC, 0))
    await cluster.stop("b0")
    await cluster.up("b0")
    await send(cluster, ["m"], tag="rare")
    async with run_job(cluster) as job:
        await job.pull_to_the_end(matches, "rare")
        await job.commit(matches + 41)
    assert await exact(cluster) == {"filtered": 40, "done": matches + 1}


@simulated(4)
async def test_a_new_filter_gets_what_the_old_one_has_rejected(cluster: SimCluster) -> None:
    await create(cluster)
    await send(cluster, numbered(3), tag="other")
    async with run_job(cluster) as job:
        await job.pull_to_the_end(0, "rare")
        assert await exact(cluster) == {"filtered": 3}
        await job.pull_to_the_end(0, "other")
        assert await exact(cluster) == {"in_flight": 3}


@simulated(5)
async def test_a_look_with_a_filter_leaves_the_lag_alone(cluster: SimCluster) -> None:
    await create(cluster)
    await send(cluster, numbered(3), tag="other")
    printing = Printing(as_json=False, left=None)
    async with run_job(cluster) as job:
        await job.commit(0)
        rare = TagFilter.parse("rare")
        addresses = QueueAddresses(job.nameservers, job.queue.topic)
        reader = QueueReader(job.calls, addresses, job.queue, job.address, rare)
        await read_queues([reader], printing, from_first=True, follow=False, commit=False)
    assert (printing.printed, (await balance(cluster)).lag) == (0, 3)


@simulated(6)
async def test_nothing_waits_in_a_topic_that_the_group_has_left(cluster: SimCluster) -> None:
    await create(cluster)
    await create(cluster, topic="other")
    await (await reading(cluster)).stop()
    await send(cluster, numbered(3))
    member = await reading(cluster, "c2", topic="other")
    assert await exact(cluster) == {"filtered": 3}
    found = await why(cluster)
    assert (found.healthy, found.lag, found.causes[-1].kind) == (True, 0, "left_topic")
    await member.stop()
    assert await exact(cluster) == {"waiting": 3}


@simulated(7)
async def test_a_commit_without_a_delivery_makes_done_an_estimate(cluster: SimCluster) -> None:
    await create(cluster)
    await send(cluster, numbered(4))
    async with run_job(cluster) as job:
        await job.commit(0)
        await job.pull_to_the_end(0)
        await send(cluster, numbered(6))
        await job.commit(10)
    await cluster.stop("b0")
    await cluster.up("b0")
    found = await balance(cluster)
    assert "~10 done; no broker has recorded the delivery of up to 6" in balance_text(found)
    assert found.bounds()["done"] == (4, 10)


@pytest.mark.slow
@on_rig(scrub_interval_s=DAY_S)
async def test_damage_that_blocks_a_group_is_named_instead_of_its_member(rig) -> None:
    await rig.send(700)
    master = rig.master
    await rig.hosts.stop(rig.slave)
    rig.flip_bit(master, 350)
    rig.groups.start("billing")
    await trio.sleep(50)
    found = await diagnose(asking(rig.client), TARGET, "billing")
    (cause,) = [one for one in found.causes if one.level == "fail"]
    assert cause.kind == "blocking_damage"
    assert "commitlog/" in cause.evidence[0]

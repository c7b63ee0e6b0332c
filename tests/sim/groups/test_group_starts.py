"""A group starts once in a topic, whatever queues and brokers come later."""

import pytest
import trio

from broker_trio.broker.config import PullSection
from broker_trio.client.admin.problems import DoneInPart
from broker_trio.model.codes import RequestCode
from broker_trio.remoting.bridge import through
from broker_trio.remoting.client import RemotingClient
from broker_trio.wire.bodies.heartbeat import ConsumerData, HeartbeatData
from broker_trio.wire.pop.headers import FROM_LAST
from tests.sim.admin_calls import create
from tests.sim.clients import Member, client, committed, numbered, send
from tests.sim.features.poppers import RemotePopper
from tests.simulated import simulated
from tests.simulator.cluster.cluster import SimCluster
from tests.waiting import until

pytestmark = pytest.mark.medium


async def started(world, brokers):
    """A cluster in which no queue is young, since everybody gets all of those."""
    cluster = SimCluster(world, brokers=brokers)
    for name in cluster.broker_names:
        cluster.overrides[name]["pull"] = PullSection(young_queue_bytes=0)
    await cluster.start()
    return cluster


async def start_and_stop(cluster):
    member = await Member(cluster, "early", "G", topic="T").joined()
    await trio.sleep(1)
    await member.stop()


async def read_as_member(cluster, **options):
    member = await Member(cluster, "late", "G", topic="T", **options).joined()
    await trio.sleep(10)
    return member.bodies


async def read_as_pop_member(cluster):
    return await read_as_member(cluster, mode="pop")


async def read_as_puller(cluster):
    bodies = []
    async with client(cluster, "puller") as mq:
        puller = mq.pull("G")
        for queue in await puller.queues("T"):
            pulled = await puller.pull(queue, await puller.begin_offset(queue))
            bodies += [message.body.decode() for message in pulled.messages]
    return bodies


async def read_as_proxy(cluster):
    """The proxy and Java's consumers pop from the last offset."""
    bodies = []
    async with RemotingClient(through(cluster.world.network.boot("proxy"))) as line:
        for name in cluster.broker_names:
            popped = await RemotePopper(line, name).drain(init_mode=FROM_LAST)
            bodies += [one.message.body.decode() for one in popped]
    return bodies


async def read_as_java(cluster, from_where="CONSUME_FROM_LAST_OFFSET"):
    """Java's consumer takes any offset that it gets, and chooses only without one."""
    bodies = []
    heartbeat = HeartbeatData(
        "java", consumer_data_set=[ConsumerData("G", consume_from_where=from_where)]
    )
    network = through(cluster.world.network.boot("java"))
    async with RemotingClient(network) as line, client(cluster, "reader") as mq:
        puller = mq.pull("G")
        for queue in await puller.queues("T"):
            broker = RemotePopper(line, queue.broker_name)
            await broker.call(RequestCode.HEART_BEAT, None, heartbeat)
            fields = {"consumerGroup": "G", "topic": "T", "queueId": str(queue.queue_id)}
            response = await broker.call(RequestCode.QUERY_CONSUMER_OFFSET, fields)
            begin, end = await puller.bounds(queue)
            chosen = end if "LAST" in from_where else begin
            offset = int(response.ext.get("offset", chosen))
            await puller.commit(queue, offset)
            pulled = await puller.pull(queue, offset)
            bodies += [message.body.decode() for message in pulled.messages]
    return bodies


every_reader = pytest.mark.parametrize(
    "read", [read_as_member, read_as_pop_member, read_as_puller, read_as_proxy, read_as_java]
)
OLD = numbered(8, "old")
NEW = numbered(20, "new")


@every_reader
@pytest.mark.parametrize("restarts", [False, True])
@simulated(1)
async def test_stopped_group_gets_the_messages_of_added_queues(world, read, restarts):
    cluster = await started(world, brokers=1)
    await create(cluster, 1, "T")
    await send(cluster, OLD, "T")
    await start_and_stop(cluster)
    await create(cluster, 4, "T")
    await send(cluster, NEW, "T")
    if restarts:
        await cluster.stop("b0")
        await cluster.up("b0")
    await trio.sleep(30)
    assert sorted(NEW) == sorted(await read(cluster))


async def add_a_broker_to_a_stopped_group(world):
    cluster = await started(world, brokers=2)
    await cluster.stop("b1")
    with pytest.raises(DoneInPart):
        await create(cluster, 2, "T")
    await send(cluster, OLD, "T")
    await start_and_stop(cluster)
    await cluster.up("b1")
    await create(cluster, 2, "T")
    await send(cluster, NEW, "T")
    await trio.sleep(30)
    return cluster


@every_reader
@simulated(2)
async def test_stopped_group_gets_the_messages_of_an_added_broker(world, read):
    cluster = await add_a_broker_to_a_stopped_group(world)
    assert sorted(NEW) == sorted(await read(cluster))


@simulated(3)
async def test_lag_counts_an_added_broker_while_the_group_is_stopped(world):
    cluster = await add_a_broker_to_a_stopped_group(world)
    assert cluster.parts("b1").offsets.queues("G", "T") == {0: 0, 1: 0}
    async with client(cluster, "tool") as mq:
        assert len(NEW) == (await mq.admin.offsets.lag("G")).messages


@every_reader
@simulated(4)
async def test_broker_that_was_down_at_the_start_gives_only_later_messages(world, read):
    cluster = await started(world, brokers=2)
    await create(cluster, 2, "T")
    await send(cluster, OLD, "T")
    await cluster.stop("b1")
    await start_and_stop(cluster)
    await cluster.up("b1")
    await send(cluster, NEW, "T")
    await trio.sleep(30)
    assert sorted(NEW) == sorted(await read(cluster))


@every_reader
@simulated(5)
async def test_new_group_still_starts_at_the_end_of_every_queue(world, read):
    cluster = await started(world, brokers=2)
    await create(cluster, 2, "T")
    await send(cluster, OLD, "T")
    await trio.sleep(30)
    assert await read(cluster) == []


@simulated(6)
async def test_first_commit_does_not_keep_java_from_starting_at_the_first_message(world):
    cluster = await started(world, brokers=2)
    await create(cluster, 2, "T")
    await send(cluster, OLD, "T")
    await trio.sleep(30)
    assert sorted(await read_as_java(cluster, "CONSUME_FROM_FIRST_OFFSET")) == OLD


@simulated(7)
async def test_silent_broker_does_not_keep_a_new_group_from_the_others(world):
    cluster = await started(world, brokers=2)
    await create(cluster, 1, "T")
    world.network.cut("b0", "b1")
    member = await Member(cluster, "c", "G", topic="T").joined()
    await send(cluster, NEW, "T")
    await until(lambda: len(member.bodies) == len(NEW), 10)
    assert len(await committed(cluster, "G", "T")) == 2


async def start_at_one_broker_only(world, *, other_is_down=False):
    cluster = await started(world, brokers=2)
    await create(cluster, 2, "T")
    await send(cluster, OLD, "T")
    await trio.sleep(1)
    if other_is_down:
        await cluster.stop("b1")
    async with client(cluster, "early") as mq:
        puller = mq.pull("G")
        for queue in await puller.queues("T"):
            if queue.broker_name == "b0":
                offset = await puller.begin_offset(queue)
                await puller.pull(queue, offset)
                await puller.commit(queue, offset)
    await trio.sleep(1)
    if other_is_down:
        await cluster.up("b1")
    await send(cluster, NEW, "T")
    await trio.sleep(15)
    return cluster


@pytest.mark.parametrize("other_is_down", [False, True])
@simulated(5)
async def test_balance_counts_a_broker_that_the_group_never_contacted(world, other_is_down):
    cluster = await start_at_one_broker_only(world, other_is_down=other_is_down)
    async with client(cluster, "tool") as mq:
        balance = (await mq.admin.offsets.lag("G")).balances["T"]
    assert balance.stored == len(OLD + NEW)
    assert balance.waiting == len(NEW) + len(OLD) // 2  # a consumer may still choose those at b1
    assert balance.skipped == {"started_later": len(OLD) // 2}


@every_reader
@simulated(6)
async def test_tentative_start_survives_restarts_of_all_brokers(world, read):
    cluster = await start_at_one_broker_only(world)
    for name in cluster.broker_names:
        await cluster.stop(name)
        await cluster.up(name)
    assert sorted(NEW) == sorted(await read(cluster))


@simulated(7)
async def test_first_consumer_may_choose_an_earlier_start_than_the_tentative_one(world):
    cluster = await start_at_one_broker_only(world)
    bodies = await read_as_java(cluster, "CONSUME_FROM_FIRST_OFFSET")
    assert len(bodies) == len(NEW) + len(OLD) // 2
    assert cluster.parts("b1").offsets.backwards == 0


async def create_group(cluster):
    async with client(cluster, "operator") as mq:
        await mq.admin.groups.create("G", {})


async def send_to_a_created_group(world):
    cluster = await started(world, brokers=2)
    await create(cluster, 2, "T")
    await send(cluster, OLD, "T")
    await create_group(cluster)
    await send(cluster, NEW, "T")
    await trio.sleep(2)
    return cluster


@every_reader
@pytest.mark.parametrize("restarts", [False, True])
@simulated(1)
async def test_created_group_gets_every_message_since_its_creation(world, read, restarts):
    cluster = await send_to_a_created_group(world)
    await create_group(cluster)  # as a second run of the playbooks does
    for name in cluster.broker_names if restarts else ():
        await cluster.stop(name)
        await cluster.up(name)
    await trio.sleep(30)
    assert sorted(NEW) == sorted(await read(cluster))


@simulated(1)
async def test_created_group_may_still_choose_the_first_message(world):
    cluster = await send_to_a_created_group(world)
    assert sorted(OLD + NEW) == sorted(await read_as_member(cluster, start="first"))


@simulated(1)
async def test_created_group_skips_nothing_for_a_member_that_chooses_the_end(world):
    cluster = await send_to_a_created_group(world)
    assert sorted(NEW) == sorted(await read_as_member(cluster, start="last"))

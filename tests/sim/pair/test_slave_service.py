"""Clients and a slave, whole servers: the master dies, the slave serves, the master returns."""

import pytest
import trio

from broker_trio.model.codes import RequestCode
from broker_trio.remoting.bridge import through
from broker_trio.remoting.client import RemotingClient
from broker_trio.sim.simulate import simulate
from broker_trio.sim.world import World
from broker_trio.wire.frames.command import Command
from tests.sim.servers import PairServers, started
from tests.simulated import simulated
from tests.simulator.cluster.cluster import SMALL, SYNC

pytestmark = pytest.mark.medium


GROUP = "readers"


class Reader:
    """One client machine that puts single requests to `a` or `b`."""

    def __init__(self, servers: PairServers, client: RemotingClient) -> None:
        self.apps, self.client, self.group = servers.apps, client, GROUP

    async def ask(self, name: str, code: RequestCode, **fields: object) -> Command:
        ext = {key: str(value) for key, value in fields.items()}
        return await self.client.call(self.apps[name].address, Command(code, ext=ext))

    async def pull(self, name: str, queue_id: int, offset: int, wait_ms: int = 0) -> Command:
        return await self.ask(
            name, RequestCode.PULL_MESSAGE, consumerGroup=self.group, topic="TopicTest",
            queueId=queue_id, queueOffset=offset, maxMsgNums=32, sysFlag=6 if wait_ms else 4,
            commitOffset=0, suspendTimeoutMillis=wait_ms, subscription="*", subVersion=0,
            expressionType="TAG",
        )  # fmt: skip

    async def commit(self, name: str, queue_id: int, offset: int) -> int:
        response = await self.ask(
            name, RequestCode.UPDATE_CONSUMER_OFFSET, consumerGroup=self.group, topic="TopicTest",
            queueId=queue_id, commitOffset=offset,
        )  # fmt: skip
        return response.code

    async def committed(self, name: str, queue_id: int) -> int:
        response = await self.ask(
            name, RequestCode.QUERY_CONSUMER_OFFSET, consumerGroup=self.group, topic="TopicTest",
            queueId=queue_id,
        )  # fmt: skip
        return int(response.ext["offset"]) if response.code == 0 else -1

    def in_slaves_table(self, queue_id: int) -> int:
        """A query would be forwarded to the master."""
        return self.apps["b"].parts.offsets.query(self.group, "TopicTest", queue_id)


async def reading(world: World) -> None:
    servers = await started(world, SMALL, "sync")
    receipts = await servers.send(40)
    queue_id = receipts[0].queue_id
    end = servers.apps["a"].parts.store.queues.max_offset("TopicTest", queue_id)
    assert end > 2
    async with RemotingClient(through(world.network.host("reader"))) as client:
        reader = Reader(servers, client)
        found = await reader.pull("a", queue_id, 0)
        assert (found.code, await reader.commit("a", queue_id, 1)) == (0, 0)
        await trio.sleep(1.5)
        assert reader.in_slaves_table(queue_id) == 1
        sent_away = await reader.pull("b", queue_id, end, wait_ms=10_000)
        assert (sent_away.code, sent_away.ext["suggestWhichBrokerId"]) == (20, "0")
        await _away(world, servers, reader, queue_id, end)


async def _away(
    world: World, servers: PairServers, reader: Reader, queue_id: int, end: int
) -> None:
    world.nodes["a"].kill()
    await trio.sleep(1)
    assert (await reader.pull("b", queue_id, 1)).code == 0
    held = await reader.pull("b", queue_id, end, wait_ms=2_000)
    assert held.code == 19
    assert await reader.commit("b", queue_id, end) == 0
    assert await reader.committed("b", queue_id) == end
    reader.group = "late"  # the master never heard of it
    assert (await reader.pull("b", queue_id, 0)).code == 0
    assert await reader.commit("b", queue_id, 2) == 0
    reader.group = GROUP
    refused = await reader.ask(
        "b", RequestCode.UPDATE_AND_CREATE_TOPIC, topic="New", defaultTopic="TBW102",
        readQueueNums=1, writeQueueNums=1, perm=6, topicFilterType="SINGLE_TAG", order="false",
    )  # fmt: skip
    assert (refused.code, "not the master" in refused.remark) == (16, True)
    sent = await reader.ask(
        "b", RequestCode.SEND_MESSAGE, producerGroup="p", topic="TopicTest", defaultTopic="TBW102",
        defaultTopicQueueNums=8, queueId=queue_id, sysFlag=0, bornTimestamp=1, flag=0,
    )  # fmt: skip
    assert (sent.code, "not the master" in sent.remark) == (16, True)
    responses = []
    async with trio.open_nursery() as nursery:

        async def wait_at_the_slave() -> None:
            responses.append(await reader.pull("b", queue_id, end, wait_ms=25_000))

        nursery.start_soon(wait_at_the_slave)
        await servers.up("a")
    assert responses[0].code == 20, "sent back as soon as the master is attached"
    await servers.writable("a")
    await trio.sleep(2)
    assert await reader.committed("a", queue_id) == end, "what the slave took came back"
    assert reader.in_slaves_table(queue_id) == end
    reader.group = "late"
    assert await reader.committed("a", queue_id) == 2


def test_readers_move_to_the_slave_and_back():
    """Pulls, long polls and commits go on at the slave; nothing goes back when the master does."""
    for seed in (1, 2):
        simulate(seed, reading)


@simulated(3)
async def test_a_switchover_hears_when_the_slave_has_it_all(world: World) -> None:
    """Of a slave that is a member, too: a switchover under load waited its ten seconds out."""
    servers = await started(world, SYNC, "sync")
    await servers.send(1)
    replica = servers.replica("b")
    end = servers.apps["a"].parts.store.log.max_offset + 1_000
    async with trio.open_nursery() as nursery:
        nursery.start_soon(servers.send, 20)
        with trio.fail_after(5):
            await replica.reached(end)
    assert servers.apps["b"].parts.store.log.flushed_offset >= end

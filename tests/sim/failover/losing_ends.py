"""Provides the ways in which a broker loses the end of its log, and an operator's steps."""

import msgspec
import trio

from broker_trio.broker.failover.survey import ask
from broker_trio.broker.pair.stream.master_attach import SlaveAdmission
from broker_trio.model.codes import RequestCode, ResponseCode
from broker_trio.model.group import SubscriptionGroupConfig
from broker_trio.model.pair import Risk
from broker_trio.remoting.client import RemotingClient
from broker_trio.wire.bodies.coding.codec import decode_body
from broker_trio.wire.bodies.offsets import ConsumeStats
from broker_trio.wire.bodies.pair import PairAction
from broker_trio.wire.frames.command import Command
from tests.sim.admin_calls import create
from tests.sim.clients import TOPIC, numbered, send
from tests.sim.servers import ClassicServers

KEPT = numbered(3, "kept")
NEW = numbered(9, "new")


async def take_backup(cluster, name):
    """Copy the log and the tables, which is all that a backup of any release has."""
    await cluster.stop(name)
    image = cluster.node(name).disk.image()
    for path in list(image.now):
        if not path.startswith(("commitlog/", "config/")):
            del image.now[path]
    await cluster.up(name)
    await trio.sleep(5)
    return image


async def restore(cluster, name, backup):
    await cluster.end(name)
    cluster.node(name).disk.put_in(backup)
    await cluster.up(name)


async def command(pair, name, verb, **fields):
    action = PairAction(broker_name="pair", kind=verb, **fields)
    async with RemotingClient(pair.dial(pair.world.network.boot("operator"))) as operator:
        return await ask(operator, f"{name}:10911", RequestCode.PAIR_ORDER, action)


async def switch_over(pair):
    paused = await command(pair, "a", "pause")
    await command(pair, "b", "handover", end=paused.log_end)
    await pair.writable("b")
    await trio.sleep(2)


async def force(pair, name):
    await command(pair, name, "force", above=100, risk=Risk("operator", "a test", 0))
    await pair.writable(name)
    await trio.sleep(1)


def send_no_queue_starts(monkeypatch):
    """Leave slaves with stores like those from before 0.10.0, without the expired queues' ends."""
    build_attached = SlaveAdmission.build_attached

    async def send_no_starts(self, attach):
        return msgspec.structs.replace(await build_attached(self, attach), sends_starts=False)

    monkeypatch.setattr(SlaveAdmission, "build_attached", send_no_starts)


async def follow_classic_master(world):
    servers = ClassicServers(world)
    await servers.up("ns0", "a", "b")
    await create(servers)
    await send(servers, KEPT)
    await trio.sleep(3)
    return servers


async def clone_as_mqadmin(cluster, source, target):
    """Commit the offsets of one group's progress for another, and return what that one has then."""
    async with RemotingClient(cluster.dial(cluster.world.network.boot("mqadmin"))) as tool:
        (master,) = [
            name
            for name in cluster.broker_names
            if cluster.is_serving(name) and cluster.parts(name).role.is_master()
        ]
        address = f"{master}:10911"
        cluster.parts(master).groups.put(SubscriptionGroupConfig(target))
        ext = {"consumerGroup": source, "topic": TOPIC}
        response = await tool.call(address, Command(RequestCode.GET_CONSUME_STATS, ext=ext))
        (progress,) = decode_body(
            response.body, response.serialize, ConsumeStats
        ).offset_table.values()
        ext = {
            "consumerGroup": target,
            "topic": TOPIC,
            "queueId": "0",
            "commitOffset": str(progress.consumer_offset),
        }
        response = await tool.call(address, Command(RequestCode.UPDATE_CONSUMER_OFFSET, ext=ext))
    assert response.code == ResponseCode.SUCCESS
    return cluster.parts(master).offsets.query(target, TOPIC, 0)

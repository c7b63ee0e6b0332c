"""Runs a pair with members of a group that each know one replica."""

import json

import trio

from broker_trio.model.codes import LanguageCode, RequestCode
from broker_trio.sim.world import World
from broker_trio.wire.frames.command import ONEWAY, Command
from broker_trio.wire.frames.serialize import encode
from tests.sim.auto_pair import AutoPair, OldRoute
from tests.sim.servers import TOPIC
from tests.simulator.cluster.cluster import SYNC

QUEUE = {"consumerGroup": "g", "topic": TOPIC, "queueId": 0}


class ManualPair(AutoPair):
    """Takes the same commands, with `takeover = "manual"`."""

    def broker_config(self, node):
        return super(AutoPair, self).broker_config(node)


class Member:
    """A member of group `g` that knows one replica, and consumes queue 0."""

    def __init__(self, connection: OldRoute, name: str) -> None:
        self.connection, self.language = connection, LanguageCode.JAVA
        queues = [{"topic": TOPIC, "brokerName": "pair", "queueId": 0}]
        self.body = json.dumps({"consumerGroup": "g", "clientId": name, "mqSet": queues}).encode()

    async def lock(self, language: LanguageCode = LanguageCode.PYTHON) -> bool | int:
        """Return whether it has the lock, or the code of a refusal."""
        request = Command(RequestCode.LOCK_BATCH_MQ, body=self.body, language=language)
        response = await self.connection.ask(request)
        return response.code or bool(json.loads(response.body)["lockOKMQSet"])

    async def leave_at(self, offset: int) -> None:
        """Commit and unlock one-way, and disconnect."""
        commit = Command(15, flag=ONEWAY, ext={**QUEUE, "commitOffset": offset})
        unlock = Command(RequestCode.UNLOCK_BATCH_MQ, flag=ONEWAY, body=self.body)
        await self.connection.stream.send_all(encode(commit) + encode(unlock))
        await self.connection.stream.aclose()

    async def pull(self, offset: int) -> int:
        ext = {**QUEUE, "queueOffset": offset, "commitOffset": offset, "maxMsgNums": 1}
        ext |= {"sysFlag": 5, "suspendTimeoutMillis": 0, "subscription": "*", "subVersion": 0}
        return (await self.connection.ask(Command(11, ext=ext, language=self.language))).code

    async def offset(self) -> int:
        response = await self.connection.ask(Command(RequestCode.QUERY_CONSUMER_OFFSET, ext=QUEUE))
        return int(response.ext["offset"])


async def started(pair: AutoPair) -> AutoPair:
    await pair.up(*pair.nameserver_names)
    await pair.up("a", "b")
    await pair.writable("a")
    return pair


async def with_members(world: World, kind=AutoPair) -> tuple[AutoPair, Member, Member]:
    """Return a pair with ten messages, a member at `a` that has pulled, and one at `b`."""
    pair = await started(kind(world, SYNC, "sync", "ab"))
    old, new = [Member(await OldRoute.to(pair, name, f"at-{name}"), name) for name in "ab"]
    await old.connection.send(10)
    await old.connection.read_responses(10)
    assert await old.pull(0) == 0
    await trio.sleep(1)
    return pair, old, new

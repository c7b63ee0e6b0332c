"""Runs switchovers and rolling restarts under clients that behave like Java's (I38).

These clients keep a stale route for seconds, retry no request, and send commits and unlocks
one-way. Two members of an ordered group pass one queue back and forth, and a producer keeps
transactions open.

This is the scenario `pair_planned` of the simulator. Invariant I38 says that a switchover stays
invisible: every request succeeds within a second, one member at a time holds the queue, and each
committed message is consumed once.

A `Play` is a script that `perform` runs on the simulated pair. `MASTER` and `SLAVE` are the hosts
by their first roles, and `serves` checks that a host acknowledges sends as the master.
"""

from collections import Counter, deque
from functools import wraps
from itertools import count
from typing import Final, final

import trio

from broker_trio.model.addresses import BROKER_PORT
from broker_trio.model.codes import LanguageCode, RequestCode, ResponseCode
from broker_trio.model.message import SysFlag
from broker_trio.model.route import MessageQueue
from broker_trio.remoting.bridge import through
from broker_trio.remoting.client import RemotingClient, Unreachable
from broker_trio.sim.time import until
from broker_trio.sim.world import World
from broker_trio.wire.bodies.lock import LockRequest, decode_lock_result, encode_lock_request
from broker_trio.wire.frames.command import Command, Ext, Serialize
from broker_trio.wire.records.record import decode_records
from tests.simulator.checkers.verdict import PassedRun, Violation
from tests.simulator.cluster.cluster import Plant, sound
from tests.simulator.cluster.pair import NAME
from tests.simulator.scenarios.failover.run import MASTER, SLAVE, Play, Unattended, perform

TOPIC = "ordered"
GROUP = "orderly"
ROUTE_S: Final = (0.5, 4.0)  # between two requests for the route
RESPONSE_S: Final = 1.0
OPEN_COUNT: Final = 30
CONSUMED_S: Final = 20.0
PULL_FLAGS: Final = 5  # it commits an offset, and carries its subscription


@final
class OrderlyLog:
    """Checks that one member at a time consumes the queue, and each message once."""

    def __init__(self) -> None:
        self.holder = ""
        self.bodies: list[bytes] = []

    def locked(self, member: str) -> None:
        if self.holder:
            raise Violation("I38", f"{member} got the lock that {self.holder} holds")
        self.holder = member

    def consumed(self, offset: int, body: bytes) -> None:
        if offset != len(self.bodies):
            raise Violation("I38", f"offset {offset} was consumed after {len(self.bodies) - 1}")
        self.bodies.append(body)

    def check_commits(self, committed: list[bytes]) -> None:
        found = Counter(self.bodies)
        wanted = Counter(committed)
        if found != wanted:
            raise Violation("I38", f"missing {list(wanted - found)}, extra {list(found - wanted)}")


@final
class OldRouteClient:
    """Asks the replica that was the master at its last request for the route."""

    def __init__(self, run: Unattended, name: str) -> None:
        self.name = name
        self._pair = run.pair
        self.rng = run.pair.world.rng(name)
        self.remoting = RemotingClient(through(run.network.boot(name)))
        self._master = MASTER
        self._route_until = 0.0

    def renew_route(self) -> None:
        if trio.current_time() >= self._route_until:
            self._master = self._pair.master_name() or self._master
            self._route_until = trio.current_time() + self.rng.uniform(*ROUTE_S)

    async def tell(self, code: RequestCode, ext: Ext, body: bytes = b"") -> None:
        """Send a one-way request to the master."""
        command = Command(code, ext=ext, body=body, language=LanguageCode.JAVA)
        await self.remoting.send_oneway(f"{self._master}:{BROKER_PORT}", command)

    async def ask(self, code: RequestCode, ext: Ext, body: bytes = b"", *also: int) -> Command:
        """Send a request to the master.

        Raises `Violation` unless the response comes in time, with SUCCESS or a code of `also`.
        """
        command = Command(code, ext=ext, body=body, language=LanguageCode.JAVA)
        what = f"{code.name} of {self.name} at {self._master}"
        try:
            with trio.fail_after(RESPONSE_S):
                response = await self.remoting.call(f"{self._master}:{BROKER_PORT}", command)
        except (Unreachable, trio.TooSlowError) as error:
            raise Violation("I38", f"{what} has no answer in {RESPONSE_S:g} s: {error}") from error
        if response.code not in (ResponseCode.SUCCESS, *also):
            raise Violation("I38", f"{what} got {response.code}: {response.remark}")
        return response


async def _consume(member: OldRouteClient, log: OrderlyLog) -> None:
    """Lock the queue, consume for a while, commit and unlock, again and again."""
    queue: Ext = {"consumerGroup": GROUP, "topic": TOPIC, "queueId": 0}
    wanted = LockRequest(GROUP, member.name, [MessageQueue(TOPIC, NAME, 0)])
    lock = encode_lock_request(wanted, Serialize.JSON)
    while True:
        await trio.sleep(member.rng.uniform(0.05, 0.3))
        member.renew_route()
        response = await member.ask(RequestCode.LOCK_BATCH_MQ, {}, lock)
        if not decode_lock_result(response.body, response.serialize):
            continue
        log.locked(member.name)
        code = RequestCode.QUERY_CONSUMER_OFFSET
        response = await member.ask(code, queue, b"", ResponseCode.QUERY_NOT_FOUND)
        offset = int(response.ext.get("offset", 0))
        for _ in range(member.rng.randint(1, 8)):
            member.renew_route()
            pull: Ext = {
                **queue, "queueOffset": offset, "commitOffset": offset, "maxMsgNums": 4,
                "sysFlag": PULL_FLAGS, "suspendTimeoutMillis": 0, "subscription": "*",
                "subVersion": 0,
            }  # fmt: skip
            nothing = ResponseCode.PULL_NOT_FOUND, ResponseCode.PULL_RETRY_IMMEDIATELY
            response = await member.ask(RequestCode.PULL_MESSAGE, pull, b"", *nothing)
            for message in decode_records(response.body):
                log.consumed(message.queue_offset, message.body)
                offset += 1
            await trio.sleep(0.2)
        await member.tell(RequestCode.UPDATE_CONSUMER_OFFSET, {**queue, "commitOffset": offset})
        log.holder = ""
        await member.tell(RequestCode.UNLOCK_BATCH_MQ, {}, lock)


@final
class SteadyProducer:
    """Opens transactions, and decides the oldest. `committed` has the bodies that must arrive."""

    def __init__(self, client: OldRouteClient) -> None:
        self._client = client
        self._numbers = count()
        self._open: deque[Ext] = deque()
        self.committed: list[bytes] = []

    async def begin(self) -> None:
        key = f"t{next(self._numbers)}"
        properties = f"UNIQ_KEY\x01{key}\x02TRAN_MSG\x01true\x02PGROUP\x01shop\x02"
        # The header's fields a to i: group, topic, default topic, its queues, queue id, system
        # flags (4 is a half message), time, flag and properties.
        values = ("shop", TOPIC, "TBW102", "1", "0", "4", "0", "0", properties)
        header: Ext = dict(zip("abcdefghi", values, strict=True))
        half = (await self._client.ask(RequestCode.SEND_MESSAGE_V2, header, key.encode())).ext
        self._open.append({
            "producerGroup": "shop", "msgId": key, "tranStateTableOffset": half["queueOffset"],
            "commitLogOffset": int(str(half["msgId"])[-16:], 16),
        })  # fmt: skip

    async def run(self, enough: trio.Event) -> None:
        client = self._client
        while not enough.is_set():
            client.renew_route()
            half = self._open.popleft()
            commits = client.rng.random() < 0.8
            decision = SysFlag.TRANSACTION_COMMIT if commits else SysFlag.TRANSACTION_ROLLBACK
            decide = client.tell if client.rng.random() < 0.5 else client.ask
            await decide(RequestCode.END_TRANSACTION, {**half, "commitOrRollback": decision})
            if commits:
                self.committed.append(str(half["msgId"]).encode())
            await self.begin()
            await trio.sleep(0.2)


async def switchovers(run: Unattended) -> None:
    """Switch over three times, sometimes before the clients have refreshed their routes."""
    for source in (MASTER, SLAVE, MASTER):
        run.fault("switchover", source)
        await run.base.operator.switchover(source)
        await run.serves(run.pair.other(source))
        await trio.sleep(run.rng.uniform(0.2, ROUTE_S[1]))


async def rolling_restart(run: Unattended) -> None:
    """Each replica is stopped while it is the master."""
    for name in (MASTER, SLAVE):
        await run.stop(name)
        await run.up(name)
        await run.wait_healthy()
        await trio.sleep(1.0)  # each replica has heard that the other is there


def _with_clients(play: Play) -> Play:
    """Return the play with this module's clients running beside its script."""

    @wraps(play.script)
    async def both(run: Unattended) -> None:
        shop, first, second = (OldRouteClient(run, name) for name in ("shop", "first", "second"))
        producer = SteadyProducer(shop)
        log = OrderlyLog()
        enough = trio.Event()
        async with shop.remoting, first.remoting, second.remoting, trio.open_nursery() as members:
            for _ in range(OPEN_COUNT):
                await producer.begin()
            members.start_soon(_consume, first, log)
            members.start_soon(_consume, second, log)
            async with trio.open_nursery() as producing:
                producing.start_soon(producer.run, enough)
                await trio.sleep(run.rng.uniform(1.0, 2.0))
                await play.script(run)
                enough.set()
            await until(lambda: len(log.bodies) >= len(producer.committed), CONSUMED_S)
            members.cancel_scope.cancel()
        log.check_commits(producer.committed)

    return play._replace(script=both)


async def pair_planned(world: World, *, plant: Plant = sound) -> PassedRun:
    """Switchovers or a rolling restart: no request fails, and no message comes twice."""
    plays = Play(switchovers), Play(rolling_restart)
    return await perform(world, plant, [_with_clients(play) for play in plays])

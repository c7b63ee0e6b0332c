"""Runs groups with SQL92 filters, and checks that each gets exactly its messages (I31).

Two scenarios of the simulator share the workload `_filtering`. `alone` runs it at a single
broker and `in_pair` at a master and slave with automatic failover. Both pass it `faults`, a
function that injects faults and returns once all is repaired; `repeat_during` keeps sending
meanwhile.

A wrong or missing message raises `Violation` with I31, the invariant's number in
tests/simulator/invariants.py. A *held pull* is one that waits at the broker for a message.
"""

from contextlib import suppress
from typing import Final

import trio

from broker_trio.client.connect import Client
from broker_trio.client.consume.queues.delivered import Delivered
from broker_trio.client.consume.sql_filter import sql
from broker_trio.client.errors import ClientError
from broker_trio.client.produce.message import Message
from broker_trio.model.codes import RequestCode
from broker_trio.model.subscription import SQL92, SubscriptionData
from broker_trio.remoting.bridge import through
from broker_trio.remoting.client import RemotingClient
from broker_trio.sim.time import until
from broker_trio.sim.world import World
from broker_trio.wire.bodies.coding.codec import encode_body
from broker_trio.wire.bodies.heartbeat import ConsumerData, HeartbeatData
from broker_trio.wire.frames.command import Command, Ext, Serialize
from broker_trio.wire.records.record import decode_records
from tests.simulator.checkers.consumers import LIVE_S
from tests.simulator.checkers.verdict import PassedRun, Violation
from tests.simulator.cluster.cluster import Plant, SimCluster, sound
from tests.simulator.scenarios.features.run import (
    RECEIVER,
    SENDER,
    Faults,
    alone,
    client_on,
    in_pair,
    repeat_during,
)

TOPIC: Final = "offers"
FILTER: Final = "price > 2 AND region <> 'us'"
PRICES: Final = ("1", "2", "3", "40", "500", "free")
EU: Final = {"region": "eu"}
REGIONS: Final = (EU, EU, EU, {"region": "us"}, {"place": "eu"})
WAKE_S: Final = 1.0  # without faults, a matching message arrives within this time
SUSPEND: Final = 2  # the flag of a pull that may be held, and has no filter of its own


async def sql_filters(world: World, *, plant: Plant = sound) -> PassedRun:
    """A group with an SQL92 filter, at one broker under faults."""
    return await alone(world, plant, _filtering)


async def pair_sql_filters(world: World, *, plant: Plant = sound) -> PassedRun:
    """A group with an SQL92 filter, at an automatic pair under faults."""
    return await in_pair(world, plant, _filtering)


async def _filtering(cluster: SimCluster, faults: Faults) -> None:
    rng = cluster.world.rng("offers")
    selected = set[str]()  # sent, and matching the filter: these may arrive
    due = set[str]()  # also acknowledged: these must arrive
    got = set[str]()

    async def send(step: int, size: int = 4) -> None:
        """Send a batch of random offers. One that is not acknowledged may or may not arrive."""
        offers = {f"{step}.{n}": (rng.choice(PRICES), rng.choice(REGIONS)) for n in range(size)}
        wanted = {body for body, (p, r) in offers.items() if p in {"3", "40", "500"} and r is EU}
        selected.update(wanted)
        batch = [Message(b, properties={"price": p, **r}) for b, (p, r) in offers.items()]
        with suppress(ClientError):
            await sender.send_batch(TOPIC, batch, timeout_s=2.0)
            due.update(wanted)

    async def handle(message: Delivered) -> None:
        got.add(message.body.decode())

    async def check(within_s: float) -> None:
        await until(lambda: due <= got, within_s)
        if got - selected:
            raise Violation("I31", f"{FILTER} let {sorted(got - selected)[:5]} pass")
        if due - got:
            raise Violation("I31", f"{sorted(due - got)[:5]} did not come within {within_s:g} s")

    async with client_on(cluster, SENDER) as sender, client_on(cluster, RECEIVER) as receiver:
        await send(-2, 40)  # the step only makes bodies unique; `repeat_during` counts from 1
        assert due, "no matching message was stored, so nothing would be checked"
        offers = receiver.subscribe(TOPIC, group="g", filter=sql(FILTER), start="first", hold_s=3.0)
        async with offers, trio.open_nursery() as nursery:
            nursery.start_soon(offers.each, handle)
            await check(WAKE_S)
            for step in (-1, 0):  # these wake held pulls
                await trio.sleep(0.1)
                await send(step, 40)
            await check(WAKE_S)
            await _change_filter(cluster, sender)
            await repeat_during(faults, send)
            await check(LIVE_S)  # the time that a cluster has to recover after its last fault
            nursery.cancel_scope.cancel()


async def _change_filter(cluster: SimCluster, sender: Client) -> None:
    """Change a filter by a heartbeat while a pull is held, as Java's consumer does."""
    (master,) = (await sender.admin.brokers.masters()).values()
    remoting = RemotingClient(through(cluster.world.network.boot("changer")))
    got = list[bytes]()
    last = await sender.send(TOPIC, "before", ordering_key="k")
    pull: Ext = {
        "consumerGroup": "changing", "topic": TOPIC, "queueId": last.queue_id,
        "queueOffset": last.queue_offset + 1, "commitOffset": 0, "maxMsgNums": 32,
        "sysFlag": SUSPEND, "suspendTimeoutMillis": 3_000, "subVersion": 0, "expressionType": SQL92,
    }  # fmt: skip

    async def subscribe(region: str, version: int) -> None:
        wanted = SubscriptionData(
            topic=TOPIC,
            sub_string=f"region = '{region}'",
            sub_version=version,
            expression_type=SQL92,
        )
        group = ConsumerData("changing", subscription_data_set=[wanted])
        body = encode_body(HeartbeatData("changer", consumer_data_set=[group]), Serialize.JSON)
        await remoting.call(master, Command(RequestCode.HEART_BEAT, body=body))

    async def consume() -> None:
        while True:
            response = await remoting.call(
                master, Command(RequestCode.PULL_MESSAGE, ext=dict(pull))
            )
            got.extend(message.body for message in decode_records(response.body))
            pull["queueOffset"] = response.ext["nextBeginOffset"]

    async with remoting, trio.open_nursery() as nursery:
        await subscribe("eu", 1)
        nursery.start_soon(consume)
        await trio.sleep(0.1)
        await subscribe("us", 2)
        for body in ("us-1", "eu-late", "us-2"):
            await sender.send(TOPIC, body, ordering_key="k", properties={"region": body[:2]})
        await until(lambda: b"us-2" in got, WAKE_S)
        nursery.cancel_scope.cancel()
    if got != [b"us-1", b"us-2"]:
        raise Violation("I31", f"a consumer that changed its filter to region 'us' got {got}")

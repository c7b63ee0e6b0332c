"""Floods a topic beyond its quota, and checks what is stored and what is refused (I45).

This is the scenario `quotas` of the simulator, on one simulated broker without faults.
Invariant I45 says that the topic stores what its quota allows and no more, that each refusal names
the quota and slows the flood, and that other topics are not refused. `conclude` then runs the usual
checks for lost messages (`always`) on the other topic.

`SYNC` and `SMALL` are store settings with SYNC_FLUSH and ASYNC_FLUSH.
"""

from typing import Final

import trio

from broker_trio.broker.config import QuotasSection
from broker_trio.model.addresses import BROKER_PORT
from broker_trio.model.codes import RequestCode, ResponseCode
from broker_trio.remoting.bridge import through
from broker_trio.remoting.client import RemotingClient
from broker_trio.sim.world import World
from broker_trio.wire.frames.command import Command, Ext
from broker_trio.wire.records.batch import BatchItem, encode_batch
from tests.simulator.checkers.verdict import PassedRun, Violation
from tests.simulator.cluster.closing import conclude
from tests.simulator.cluster.cluster import SMALL, SYNC, Plant, SimCluster, sound
from tests.simulator.cluster.history import AttemptOutcome
from tests.simulator.cluster.producer import SimProducer
from tests.simulator.scenarios.plain import TOPIC, always

FLOODED: Final = "flooded"
RATE: Final = 20  # messages a second
FLOOD_S: Final = 6.0
THREADS: Final = 12
BATCH: Final = 3
REFUSALS_MAX: Final = (
    THREADS * FLOOD_S * 5
)  # a thread that is refused waits half a second on average


async def quotas(world: World, *, plant: Plant = sound) -> PassedRun:
    """A producer floods a topic that has a quota, beside one that sends to another."""
    is_sync = world.rng("quotas").random() < 0.5
    cluster = SimCluster(world, store=SYNC if is_sync else SMALL, plant=plant)
    cluster.overrides["b0"]["quotas"] = QuotasSection(topic_messages_per_s={FLOODED: RATE})
    other = SimProducer(cluster, "p0", TOPIC, pause_s=0.2)
    await cluster.start()
    other.go(20)
    began = trio.current_time()
    counts = {"acked": 0, "refused": 0}
    connect = through(world.network.boot("flooder"))
    async with RemotingClient(connect) as client, trio.open_nursery() as threads:
        for number in range(THREADS):
            threads.start_soon(_flood, client, BATCH if number < 2 else 1, began + FLOOD_S, counts)
    # With a burst of a second and a batch.
    allowed = RATE * (1 + trio.current_time() - began) + BATCH
    stored = cluster.parts("b0").store.queues.next_offset(FLOODED, 0)
    if stored != counts["acked"]:
        raise Violation("I45", f"{stored} messages are stored, {counts['acked']} acknowledged")
    if not RATE * FLOOD_S * 0.8 <= stored <= allowed:
        raise Violation("I45", f"{stored} messages are stored, the quota allows {allowed:.0f}")
    await other.done()
    if refused := cluster.history.count(AttemptOutcome.REFUSED):
        raise Violation("I45", f"{refused} sends to a topic without a quota were refused")
    return await conclude(cluster, [], always([], sync=is_sync), topics=(TOPIC,))


async def _flood(client: RemotingClient, count: int, until: float, counts: dict[str, int]) -> None:
    """Send single messages or batches, each as soon as the one before has its response."""
    properties = "UNIQ_KEY\x01K\x02"
    # The short names stand for group, topic, default topic, its queues, queue id, system flags,
    # time and flag; "i" is the properties, and "m" marks a batch.
    ext: Ext = {"a": "g", "b": FLOODED, "c": "TBW102", "d": 1, "e": 0, "f": 0, "g": 0, "h": 0}
    ext |= {"i": properties, "m": count > 1}
    body = encode_batch([BatchItem(0, b"x", properties.encode())] * count) if count > 1 else b"x"
    while trio.current_time() < until:
        command = Command(RequestCode.SEND_MESSAGE_V2, ext=dict(ext), body=body)
        response = await client.call(f"b0:{BROKER_PORT}", command)
        if response.code == ResponseCode.SUCCESS:
            counts["acked"] += count
        elif "quotas.topic_messages_per_s" in (response.remark or ""):
            counts["refused"] += 1
        else:
            raise Violation("I45", f"a refusal names no quota: {response.code} {response.remark}")
        if counts["refused"] > REFUSALS_MAX:
            raise Violation("I45", f"{counts['refused']} refusals: they do not slow the flood")
        if counts["acked"] > 2 * RATE * (FLOOD_S + 2):
            raise Violation("I45", f"{counts['acked']} messages are stored, far beyond the quota")

"""Runs producers and consumers without any fault.

The simulator runs these three scenarios on one simulated broker:

send_and_pull    producers and consumers of one topic
long_poll        many consumers wait at the end of every queue: no wake-up is lost
delays           messages with delay levels: never early, at most a second late

The clients record all that they send and get. `conclude` then restarts the broker, reads its
queues, and gives that record to the checkers. `SYNC` and `SMALL` are store settings with SYNC_FLUSH
and ASYNC_FLUSH.
"""

from typing import Final

import trio

from broker_trio.sim.world import World
from tests.simulator.checkers.acknowledged import AcknowledgedIsReadable, RefusedIsNotStored
from tests.simulator.checkers.consumers import (
    EverythingIsDelivered,
    HeldPullsResumed,
    NeverEarly,
    OffsetsInsideQueue,
)
from tests.simulator.checkers.contents import (
    BatchesAreWhole,
    InProducersOrder,
    OneOffsetOneMessage,
    OnlyWhatWasSent,
    StoredOnce,
)
from tests.simulator.checkers.verdict import Checker, PassedRun
from tests.simulator.cluster.closing import conclude
from tests.simulator.cluster.cluster import SMALL, SYNC, Plant, SimCluster, sound
from tests.simulator.cluster.consumer import SimConsumer
from tests.simulator.cluster.producer import SimProducer

TOPIC: Final = "t"
WARM_S: Final = 1.0
"""Virtual seconds until consumers have found the topic and wait at the end of its queues."""


def always(consumers: list[SimConsumer], *, sync: bool) -> list[Checker]:
    """Return the checkers that apply to every run without a pair. `sync` means SYNC_FLUSH."""
    return [
        AcknowledgedIsReadable(),
        RefusedIsNotStored(),
        OnlyWhatWasSent(),
        StoredOnce(),
        BatchesAreWhole(),
        OneOffsetOneMessage(sync=sync),
        InProducersOrder(),
        OffsetsInsideQueue(),
        EverythingIsDelivered([consumer.name for consumer in consumers]),
    ]


async def send_and_pull(world: World, *, plant: Plant = sound) -> PassedRun:
    """Two producers, two consumers, either flush mode."""
    sync = world.rng("shape").random() < 0.5
    cluster = SimCluster(world, store=SYNC if sync else SMALL, plant=plant)
    producers = [
        SimProducer(cluster, "p0", TOPIC),
        SimProducer(cluster, "p1", TOPIC, batches=(1, 2, 5)),
    ]
    consumers = [SimConsumer(cluster, f"c{number}", (TOPIC,)) for number in range(2)]
    await cluster.start()
    for producer in producers:
        producer.go(20)
    for consumer in consumers:
        consumer.go()
    for producer in producers:
        await producer.done()
    return await conclude(cluster, consumers, always(consumers, sync=sync), topics=(TOPIC,))


async def long_poll(world: World, *, plant: Plant = sound) -> PassedRun:
    """Five consumers have held pulls on every queue while a few messages come.

    Some pulls are held so briefly that they end just when a message comes, a race that RocketMQ had
    (its issue 7358).
    """
    rng = world.rng("shape")
    sync = rng.random() < 0.5
    cold = rng.choice((0.0, 0.0, 0.2))  # the share of reads that miss the page cache
    cluster = SimCluster(world, store=SYNC if sync else SMALL, cold=cold, plant=plant)
    producer = SimProducer(cluster, "p0", TOPIC, pause_s=rng.choice((0.005, 0.05, 0.3)))
    consumers = [
        SimConsumer(cluster, f"c{number}", (TOPIC,), hold_ms=rng.choice((300, 1_000, 20_000)))
        for number in range(5)
    ]
    await cluster.start()
    producer.go(1)  # makes the topic
    await producer.done()
    for consumer in consumers:
        consumer.go()
    await trio.sleep(WARM_S)
    producer.go(20)
    await producer.done()
    checkers = [*always(consumers, sync=sync), HeldPullsResumed(since=WARM_S)]
    return await conclude(cluster, consumers, checkers, topics=(TOPIC,))


async def delays(world: World, *, plant: Plant = sound) -> PassedRun:
    """Messages of the levels 1 s, 5 s and 10 s beside plain ones; nothing breaks."""
    cluster = SimCluster(world, plant=plant)
    producers = [
        SimProducer(cluster, f"p{number}", TOPIC, pause_s=0.2, delays=(0, 1, 2, 3))
        for number in range(2)
    ]
    consumers = [SimConsumer(cluster, "c0", (TOPIC,))]
    await cluster.start()
    for consumer in consumers:
        consumer.go()
    for producer in producers:
        producer.go(20)
    for producer in producers:
        await producer.done()
    checkers = [*always(consumers, sync=False), NeverEarly()]
    return await conclude(cluster, consumers, checkers, topics=(TOPIC,), wait_s=12.0)

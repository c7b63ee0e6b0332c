"""Runs a consumer that fails at some messages, once or always, while the broker may be killed.

This is the scenario `retries` of the simulator. A message of the topic t takes this way, where
cg-c0 is the consumer's group:

    t ──fails──▶ %RETRY%cg-c0 after a delay level ──fails──▶ again … ──▶ %DLQ%cg-c0

The body decides how often a message fails, and with which delay level it is sent back.

`conclude` ends the run and judges it: `always` gives the usual checks for lost and duplicated
messages, and `RetriesComeBack` checks the retries. `SYNC` and `SMALL` are store settings with
SYNC_FLUSH and ASYNC_FLUSH.
"""

from typing import Final

import trio

from broker_trio.model.names import dlq_topic, retry_topic
from broker_trio.sim.world import World
from tests.simulator.checkers.retries import RetriesComeBack
from tests.simulator.checkers.verdict import PassedRun
from tests.simulator.cluster.closing import conclude
from tests.simulator.cluster.cluster import SMALL, SYNC, Plant, SimCluster, sound
from tests.simulator.cluster.consumer import SimConsumer, group_of
from tests.simulator.cluster.history import SimDelivery
from tests.simulator.cluster.producer import SimProducer
from tests.simulator.scenarios.plain import TOPIC, always

RETRIES_MAX: Final = 2
FAILURES: Final = (0, 0, 1, 2, 99)  # of a message, by its body; 99 is a dead letter
LEVELS: Final = (0, 1, 2)  # delay levels; with 0 the broker chooses one


def handle(got: SimDelivery) -> int | None:
    """Return the delay level with which to send a message back, or None if it succeeds."""
    chance = sum(got.body)
    if got.reconsume_times >= FAILURES[chance % len(FAILURES)]:
        return None
    return LEVELS[chance % len(LEVELS)]


async def retries(world: World, *, plant: Plant = sound) -> PassedRun:
    """SYNC_FLUSH with power losses, ASYNC_FLUSH with kills, or no fault at all."""
    rng = world.rng("faults")
    sync = rng.random() < 0.5
    faults = rng.choice((0, 0, 2))
    cold = rng.choice((0.0, 0.2))  # the share of reads that miss the page cache
    cluster = SimCluster(world, store=SYNC if sync else SMALL, cold=cold, plant=plant)
    again = retry_topic(group_of("c0"))
    dead = dlq_topic(group_of("c0"))
    consumer = SimConsumer(cluster, "c0", (TOPIC, again), handle=handle, retries_max=RETRIES_MAX)
    producer = SimProducer(cluster, "p0", TOPIC, pause_s=0.1)
    await cluster.start()
    consumer.go()
    producer.go(25)
    for _ in range(faults):
        await trio.sleep(rng.uniform(0, 6))
        cluster.kill("b0", power=sync)
        await cluster.up("b0")
    await producer.done()
    late_s = None if faults else 1.0
    checkers = [*always([consumer], sync=sync), RetriesComeBack(RETRIES_MAX, late_s=late_s)]
    wait_s = 60.0  # 10 and 30 s of the broker's own levels
    return await conclude(cluster, [consumer], checkers, topics=(TOPIC, again, dead), wait_s=wait_s)

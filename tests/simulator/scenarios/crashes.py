"""Kills a broker, cuts its power or lets its disk fail, again and again, while clients go on.

The simulator runs these three scenarios on one simulated broker:

    power_loss     SYNC_FLUSH; power off at a random disk operation, also while it recovers:
                   nothing acknowledged is ever lost
    kill9          ASYNC_FLUSH; kill −9 at a random disk operation loses nothing acknowledged, nor
                   does a clean stop; a power loss may take what was not flushed, and no more;
                   each third seed SYNC_FLUSH, where it takes nothing
    fsync_error    a write, fsync or rename fails: the broker exits by StoreFailed, and no
                   acknowledged message is lost, even if the power goes next

Crashes happen at random disk operations, not at random times: an fsync, or the window between
append and response, takes a few milliseconds, which random times would hardly ever hit.

Each ends with `conclude`, which repairs everything, reads all queues, and runs the checkers of
`always`: nothing acknowledged is lost, duplicated, reordered or undelivered. `SYNC` and `SMALL` are
store settings with SYNC_FLUSH and ASYNC_FLUSH. I57 is the invariant that a disk error stops the
broker within a second.
"""

import errno
from typing import Final

import trio

from broker_trio.model.errors import StoreFailed
from broker_trio.sim.disk_faults import Kind
from broker_trio.sim.world import World
from tests.simulator.checkers.consumers import NeverEarly
from tests.simulator.checkers.verdict import PassedRun, Violation
from tests.simulator.cluster.closing import conclude
from tests.simulator.cluster.cluster import SMALL, SYNC, Plant, SimCluster, sound
from tests.simulator.cluster.consumer import SimConsumer
from tests.simulator.cluster.producer import SimProducer
from tests.simulator.scenarios.plain import TOPIC, always

BROKER: Final = "b0"
ENDLESS: Final = 1_000_000  # attempts: more than a run can make
OPERATIONS_MAX: Final = 80  # The disk operations of a second or two of traffic.
RECOVERY_OPERATIONS_MAX: Final = 30  # of a start
ROUNDS: Final = 4
DELAY_S: Final = 2.0  # The delay of level 1, plus a second.


class _Traffic:
    """Two producers, one of them with delayed messages, and a consumer."""

    def __init__(self, cluster: SimCluster) -> None:
        self.cluster = cluster
        self.producers = [
            SimProducer(cluster, "p0", TOPIC, pause_s=0.06, batches=(1, 1, 1, 3)),
            SimProducer(cluster, "p1", TOPIC, pause_s=0.06, delays=(0, 0, 1)),
        ]
        self.consumers = [SimConsumer(cluster, "c0", (TOPIC,))]

    def go(self) -> None:
        for producer in self.producers:
            producer.go(ENDLESS)
        for consumer in self.consumers:
            consumer.go()

    async def halt(self) -> None:
        for producer in self.producers:
            producer.halt()
        for producer in self.producers:
            await producer.done()

    async def conclude(self, *, sync: bool) -> PassedRun:
        """Heal and judge, after the delay of delayed messages."""
        checkers = [*always(self.consumers, sync=sync), NeverEarly(late_s=None)]
        return await conclude(
            self.cluster, self.consumers, checkers, topics=(TOPIC,), wait_s=DELAY_S
        )


async def _end_by_operation(cluster: SimCluster, operation: int, *, power: bool) -> None:
    """Stop the broker at its next `operation`-th disk operation, or after three seconds."""
    node = cluster.node(BROKER)
    if power:
        node.disk.faults.power_off_at(operation)
    else:
        node.disk.faults.kill_at(operation)
    with trio.move_on_after(3.0):
        await node.stopped()
    node.kill(power=power)


async def power_loss(world: World, *, plant: Plant = sound) -> PassedRun:
    """SYNC_FLUSH: acknowledged messages survive any number of power losses, at any operation."""
    cluster = SimCluster(world, store=SYNC, plant=plant)
    rng = world.rng("faults")
    traffic = _Traffic(cluster)
    await cluster.start()
    traffic.go()
    for _ in range(ROUNDS):
        await _end_by_operation(cluster, rng.randint(1, OPERATIONS_MAX), power=True)
        if rng.random() < 0.5:  # and again while it recovers
            cluster.node(BROKER).disk.faults.power_off_at(rng.randint(1, RECOVERY_OPERATIONS_MAX))
        await cluster.up_again(BROKER)
        await trio.sleep(rng.uniform(0, 1.5))
    await traffic.halt()
    return await traffic.conclude(sync=True)


async def kill9(world: World, *, plant: Plant = sound) -> PassedRun:
    """ASYNC_FLUSH: kill −9 loses nothing, a power loss the last half second. Or SYNC_FLUSH."""
    rng = world.rng("faults")
    sync = world.seed % 3 == 2
    store = SYNC if sync else SMALL
    # `cold` is the share of reads that miss the page cache.
    cluster = SimCluster(world, store=store, cold=rng.choice((0.0, 0.0, 0.2)), plant=plant)
    traffic = _Traffic(cluster)
    await cluster.start()
    traffic.go()
    for _ in range(ROUNDS):
        await trio.sleep(rng.uniform(0, 1.5))
        if rng.random() < 0.2:
            await cluster.stop(BROKER)
        else:
            operation = rng.randint(1, OPERATIONS_MAX)
            await _end_by_operation(cluster, operation, power=rng.random() < 0.3)
        if rng.random() < 0.3:
            cluster.node(BROKER).disk.faults.kill_at(rng.randint(1, RECOVERY_OPERATIONS_MAX))
        await cluster.up_again(BROKER)
    await traffic.halt()
    return await traffic.conclude(sync=sync)


FAILING: Final[tuple[tuple[Kind, str], ...]] = (
    ("flush", "commitlog"),
    ("flush", "commitlog"),
    ("write", "commitlog"),
    ("sync", "commitlog"),
    ("flush", "consumequeue"),
    ("write", "consumequeue"),
    ("flush", "index"),
    ("flush", "broker_trio"),
    ("rename", "checkpoint"),
    ("flush", "config"),
)
"""Operations and paths that may fail; the commit log's fsync twice as often as the others."""


async def fsync_error(world: World, *, plant: Plant = sound) -> PassedRun:
    """One EIO stops the broker; messages acknowledged before are kept, even after a power loss."""
    rng = world.rng("faults")
    sync = world.seed % 4 != 3
    store = SYNC if sync else SMALL
    cluster = SimCluster(world, store=store, tolerates=(StoreFailed,), plant=plant)
    traffic = _Traffic(cluster)
    node = cluster.node(BROKER)
    await cluster.start()
    traffic.go()
    for _ in range(2):
        await trio.sleep(rng.uniform(0.2, 1.0))
        kind, path = rng.choice(FAILING)
        times = rng.choice((1, None))
        node.disk.faults.fail(
            kind, path=path, number=errno.EIO, times=times, skip=rng.randint(0, 3)
        )
        world.log("armed", kind, path, times)
        await _until_failed(cluster)
        if rng.random() < 0.5:
            node.kill(power=True)
        node.disk.faults.clear()  # the disk works again
        await cluster.up(BROKER)
    await traffic.halt()
    return await traffic.conclude(sync=sync)


async def _until_failed(cluster: SimCluster) -> None:
    """Wait 4 s for the planned error; after it the broker must exit at once by StoreFailed."""
    node = cluster.node(BROKER)
    met = node.disk.faults.errors
    for _ in range(400):
        if not node.running or node.disk.faults.errors != met:
            break
        await trio.sleep(0.01)
    if node.disk.faults.errors == met:
        node.kill()  # the operation did not happen: a new segment, for instance, is rare
        await node.stopped()
        return
    with trio.move_on_after(1.0):
        await node.stopped()
    if node.running or not cluster.store_failed(BROKER):
        raise Violation("I57", f"a disk error did not stop the broker: {node.crash!r}")

"""Runs a broker on a full or slow disk: it must refuse sends, serve reads, and recover.

The simulator runs these three scenarios on one simulated broker:

disk_full    the disk fills up: sends are refused with the name of what is full, consumers read
             on, and sends work soon after there is space; a broker that is killed meanwhile
             starts without a free byte and serves reads
queues_full  the same if only one kind of file finds no space: consume queues, the key index, or
             the store's own state files, such as the marks (the saved ends of all queues)
overload     producers send more than a slow disk takes: memory stays within its limits, sends
             are refused as busy or their durability is unknown, and it ends by itself

Wrong refusals violate I20 (a refused message is not stored, and the reason is right), and too much
memory violates I17. Each run ends with `conclude`, whose checkers (`always`) find lost, duplicated
and undelivered messages. `SYNC` and `SMALL` are store settings with SYNC_FLUSH and ASYNC_FLUSH.
"""

import errno
from typing import Final

import msgspec
import trio

from broker_trio.broker.app import BrokerApp
from broker_trio.model.codes import ResponseCode
from broker_trio.model.message import PendingCount
from broker_trio.runtime.seams import Entropy
from broker_trio.sim.device import CAPACITY_BYTES, FLUSH_S
from broker_trio.sim.time import until
from broker_trio.sim.world import World
from broker_trio.store.config import KIB, StoreConfig
from tests.simulator.checkers.store_files import DERIVED
from tests.simulator.checkers.verdict import PassedRun, Violation
from tests.simulator.cluster.closing import conclude
from tests.simulator.cluster.cluster import SMALL, SYNC, Plant, SimCluster, sound
from tests.simulator.cluster.consumer import SimConsumer
from tests.simulator.cluster.history import AttemptOutcome, History
from tests.simulator.cluster.producer import SimProducer
from tests.simulator.scenarios.plain import TOPIC, always

BROKER: Final = "b0"

ENDLESS: Final = 1_000_000
ROUND_FSYNCS: Final = 3  # of the flusher: two segments and their directory
USES_ALL_SPACE: Final = {
    "disk_used_ratio_delete": 0.999_999_7,
    "disk_used_ratio_force": 0.999_999_8,
    "disk_used_ratio_refuse": 0.999_999_9,
    "retention_interval_ms": 1_000,
}
"""With these the broker refuses no send for space until its commit log meets the full disk."""


class _WholeLogHold:
    """Keeps retention from deleting any segment, by posing as pending work (a `PendingKind`)."""

    kind = "simulated"

    def counts(self) -> list[PendingCount]:
        return []

    async def count_of(self, topic: str, queues: range | None) -> int:
        return 0

    async def needed_from(self) -> int:
        return 0

    def cancel(self, topic: str) -> bool:
        return False


def never_deleting(plant: Plant) -> Plant:
    """Wrap `plant` so that the broker never deletes a segment.

    On a full disk it would rightly delete the oldest one, but the checkers expect every message.
    """

    def held(app: BrokerApp) -> None:
        assert app.parts is not None
        app.parts.pending.kinds.append(_WholeLogHold())
        plant(app)

    return held


async def disk_full(world: World, *, plant: Plant = sound) -> PassedRun:
    """Every write may meet ENOSPC; in half of the runs the broker is killed meanwhile."""
    rng = world.rng("faults")
    sync = rng.random() < 0.5
    store = msgspec.structs.replace(SYNC if sync else SMALL, **USES_ALL_SPACE)
    cluster, producers, consumers = await _traffic(world, store, plant)
    await trio.sleep(rng.uniform(0.2, 1.0))
    disk = cluster.node(BROKER).disk
    usage = disk.usage()
    left = rng.randint(0, 64 * KIB)
    world.strike(f"disk full but for {left} B", BROKER)
    disk.capacity_bytes = usage.total - usage.free + left
    return await _end_full(cluster, producers, consumers, rng, sync=sync, full_s=2.0)


async def queues_full(world: World, *, plant: Plant = sound) -> PassedRun:
    """Only derived files or marks meet ENOSPC; in half of the runs the broker is killed."""
    rng = world.rng("faults")
    sync = rng.random() < 0.5
    store = msgspec.structs.replace(SYNC if sync else SMALL, **USES_ALL_SPACE)
    cluster, producers, consumers = await _traffic(world, store, plant)
    await trio.sleep(rng.uniform(0.2, 1.0))
    disk = cluster.node(BROKER).disk
    victim = rng.choice(("consumequeue", "index", "broker_trio"))
    for kind in ("create", "write"):
        disk.faults.fail(kind, path=victim, number=errno.ENOSPC, times=None)
    return await _end_full(cluster, producers, consumers, rng, sync=sync, full_s=5.0)


async def _traffic(
    world: World, store: StoreConfig, plant: Plant
) -> tuple[SimCluster, list[SimProducer], list[SimConsumer]]:
    """One broker with two busy producers and a consumer."""
    cluster = SimCluster(world, store=store, plant=never_deleting(plant))
    producers = [SimProducer(cluster, f"p{number}", TOPIC, pause_s=0.02) for number in range(2)]
    consumers = [SimConsumer(cluster, "c0", (TOPIC,))]
    await cluster.start()
    for producer in producers:
        producer.go(ENDLESS)
    consumers[0].go()
    return cluster, producers, consumers


async def _end_full(
    cluster: SimCluster,
    producers: list[SimProducer],
    consumers: list[SimConsumer],
    rng: Entropy,
    *,
    sync: bool,
    full_s: float,
) -> PassedRun:
    """Stay full for up to `full_s` after the first refusal, maybe restart; then heal and judge."""
    disk = cluster.node(BROKER).disk
    await _until_refused(cluster)
    await trio.sleep(rng.uniform(0, full_s))
    if rng.random() < 0.5:
        await _restart_full(cluster, consumers[0])
        await trio.sleep(rng.uniform(0, 2.0))
    disk.faults.clear()
    disk.capacity_bytes = CAPACITY_BYTES
    for producer in producers:
        producer.halt()
        await producer.done()
    _check_refusals(cluster.history)
    return await conclude(cluster, consumers, always(consumers, sync=sync), topics=(TOPIC,))


async def _restart_full(cluster: SimCluster, consumer: SimConsumer) -> None:
    """Kill the broker; it must start without a free byte, and a consumer read every queue."""
    disk = cluster.node(BROKER).disk
    cluster.kill(BROKER)
    disk.capacity_bytes = min(disk.capacity_bytes, disk.used_bytes)
    await cluster.up(BROKER)
    parts = cluster.apps[BROKER].parts
    assert parts is not None
    store = parts.store
    if not await until(lambda: consumer.has_read(BROKER, store), 20.0, 0.1):
        raise Violation("I20", "started on a full disk, and not read within 20 s")


async def _until_refused(cluster: SimCluster) -> None:
    """Wait for a refused send; a full disk must refuse one within 20 s."""
    if not await until(lambda: cluster.history.count(AttemptOutcome.REFUSED), 20.0, 0.1):
        raise Violation("I20", "the disk is full and nothing was refused for 20 s")


def _check_refusals(history: History) -> None:
    """Every refusal has code 14 and names the file or the disk that is full."""
    for sent in history.sent:
        if sent.outcome is not AttemptOutcome.REFUSED:
            continue
        named = any(path in sent.reason for path in (f"{BROKER}:", *DERIVED))
        if sent.code != ResponseCode.SERVICE_NOT_AVAILABLE or not named:
            raise Violation("I20", f"{sent} was refused with {sent.code}: {sent.reason}")


LIMIT: Final = 48 * KIB
"""unflushed_bytes_max of the overloaded broker."""


def _build_overload_config(sync: bool) -> StoreConfig:
    return msgspec.structs.replace(
        SYNC if sync else SMALL, unflushed_bytes_max=LIMIT, flush_timeout_ms=700
    )


def _large(producer: str, number: int, entropy: object) -> bytes:
    """A body of some kilobytes."""
    return f"{producer}#{number}:".encode().ljust(4_000, b".")


async def overload(world: World, *, plant: Plant = sound) -> PassedRun:
    """Eight producers of large messages over a disk that takes a second for an fsync."""
    rng = world.rng("faults")
    sync = rng.random() < 0.5
    cluster = SimCluster(world, store=_build_overload_config(sync), plant=plant)
    producers = [
        SimProducer(cluster, f"p{number}", TOPIC, pause_s=0.01, body=_large) for number in range(8)
    ]
    consumers = [SimConsumer(cluster, "c0", (TOPIC,))]
    await cluster.start()
    for producer in producers:
        producer.go(ENDLESS)
    consumers[0].go()
    slow = rng.choice((100.0, 300.0))
    world.strike(f"disk {slow:g} times slower", BROKER)
    cluster.node(BROKER).disk.slow = slow
    with trio.move_on_after(6.0):
        while True:
            await trio.sleep(0.05)
            _check_bounds(cluster)
    for producer in producers:
        producer.halt()
    cluster.healed()
    for producer in producers:
        await producer.done()
    _check_busy(cluster.history)
    flushed = slow * ROUND_FSYNCS * max(FLUSH_S)  # The longest that a slow flush may still take.
    return await conclude(
        cluster, consumers, always(consumers, sync=sync), topics=(TOPIC,), wait_s=flushed
    )


def _check_bounds(cluster: SimCluster) -> None:
    """I17: the broker holds no more bytes of messages than its settings allow."""
    parts = cluster.apps[BROKER].parts
    assert parts is not None
    log = parts.store.log
    if log.unflushed_bytes > LIMIT:
        raise Violation("I17", f"{log.unflushed_bytes} bytes unflushed, limit {LIMIT}")
    if parts.store.undispatched_bytes > LIMIT:
        raise Violation("I17", f"{parts.store.undispatched_bytes} bytes undispatched")


def _check_busy(history: History) -> None:
    """Sends were refused or unknown, and every refusal is SYSTEM_BUSY with the limit's name."""
    refused = [sent for sent in history.sent if sent.outcome is AttemptOutcome.REFUSED]
    if not refused and not history.count(AttemptOutcome.UNKNOWN):
        raise Violation("I17", "nothing was refused: the scenario does not overload")
    for sent in refused:
        if sent.code != ResponseCode.SYSTEM_BUSY or "unflushed_bytes_max" not in sent.reason:
            raise Violation("I17", f"{sent} was refused with {sent.code}: {sent.reason}")

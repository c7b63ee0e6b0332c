"""Runs a workload of real clients under faults, beside the plain sends that every run checks.

A workload starts its clients, awaits `faults()`, which returns when all is repaired, and judges
what its clients saw. A scenario passes it to `alone`, for a single broker, or to `in_pair`, for a
pair with automatic failover. Brokers flush and replicate synchronously, so no loss is allowed.

A pair's faults are the plays and walks of scenarios/failover/, which `perform` runs. After the
workload, the plain sends are checked for loss, duplicates and order.
"""

import errno
from collections.abc import Awaitable, Callable
from functools import partial, wraps
from itertools import count
from typing import Final, Unpack

import trio

from broker_trio.client.connect import Client, connect
from broker_trio.client.options import OptionNames
from broker_trio.model.errors import StoreFailed
from broker_trio.remoting.bridge import through
from broker_trio.sim.clock import START_MS
from broker_trio.sim.world import World
from tests.simulator.checkers.verdict import PassedRun
from tests.simulator.cluster.closing import conclude
from tests.simulator.cluster.cluster import SYNC, Plant, SimCluster
from tests.simulator.cluster.pair import TWO_DISKS
from tests.simulator.cluster.producer import SimProducer
from tests.simulator.scenarios.failover.faults import PLAYS
from tests.simulator.scenarios.failover.run import MASTER, Play, Unattended, perform
from tests.simulator.scenarios.failover.walks import walk
from tests.simulator.scenarios.plain import TOPIC, always

Faults = Callable[[], Awaitable[None]]
Workload = Callable[[SimCluster, Faults], Awaitable[None]]

SENDER = "sender"  # the hosts of a workload's clients
RECEIVER = "receiver"
PAUSE_S: Final = 0.3
ENDS: Final = ("kill", "power", "stop", "eio", "nameserver")  # faults that end a process
# Faults under which the broker keeps running; "disk" is a slow disk, and "step" a step of its
# clock.
HINDRANCES: Final = ("cut", "reset", "stall", "disk", "hang", "full", "step")


def client_on(cluster: SimCluster, host: str, **options: Unpack[OptionNames]) -> Client:
    """A client on a machine of its own."""
    options["connect"] = through(cluster.world.network.boot(host))
    options["wall_ms"] = lambda: START_MS + round(trio.current_time() * 1_000)
    options["entropy"] = cluster.world.rng(f"client/{host}")
    return connect(cluster.nameserver_addresses, **options)


async def repeat_during(faults: Faults, step: Callable[[int], Awaitable[object]]) -> None:
    """Take steps 1, 2, … until the faults are over. The last one may be cancelled."""

    async def repeat() -> None:
        for number in count(1):
            await step(number)
            await trio.sleep(PAUSE_S)

    async with trio.open_nursery() as nursery:
        nursery.start_soon(repeat)
        await trio.sleep(2 * PAUSE_S)
        await faults()
        nursery.cancel_scope.cancel()


async def alone(world: World, plant: Plant, workload: Workload) -> PassedRun:
    """Run the workload at one broker, under three faults. Each seed begins with the next kind."""
    rng = world.rng("faults")
    kinds = ENDS + HINDRANCES
    cluster = SimCluster(world, store=SYNC, tolerates=(StoreFailed,), plant=plant)
    producer = SimProducer(cluster, "p0", TOPIC, pause_s=PAUSE_S)

    async def faults() -> None:
        for kind in (kinds[world.seed % len(kinds)], *rng.sample(kinds, 2)):
            world.calm = False  # list faults in the run's result again; `healed` turns that off
            world.log("fault", kind)
            cluster.node("b0").disk.cold = rng.choice((0.0, 0.3))
            if kind in ENDS:
                await _end(cluster, kind, rng.randint(1, 20))
            else:
                _hinder(cluster, kind, rng.choice((SENDER, RECEIVER)))
            await trio.sleep(rng.choice((0.0, 1.0, 4.0)))
            cluster.healed()
            await cluster.start()
            await trio.sleep(rng.uniform(0.5, 2.0))

    await cluster.start()
    producer.go(20)
    await workload(cluster, faults)
    await producer.done()
    return await conclude(cluster, [], always([], sync=True), topics=(TOPIC,))


async def _end(cluster: SimCluster, kind: str, operation: int) -> None:
    """Stop a server, if possible in the middle of its work on the disk."""
    node = cluster.node("ns0" if kind == "nameserver" else "b0")
    if kind == "stop":
        await node.stop()
    elif kind == "eio":
        node.disk.faults.fail("flush", path="commitlog")
    elif kind == "power":
        node.disk.faults.power_off_at(operation)
    else:
        node.disk.faults.kill_at(operation)
    with trio.move_on_after(1.0):
        await node.stopped()
    await cluster.end(node.name, power=kind == "power")


def _hinder(cluster: SimCluster, kind: str, client: str) -> None:
    node = cluster.node("b0")
    network = cluster.world.network
    cluster.history.faults += 1
    strikes: dict[str, Callable[[], None]] = {
        "cut": partial(network.cut, client, "b0"),
        "reset": partial(network.reset, client, "b0"),
        "stall": partial(network.stall, client, "b0", 0.5),
        "disk": partial(setattr, node.disk, "slow", 30.0),
        "hang": node.disk.hang,
        "full": partial(_fill_disk, cluster, "b0"),
        "step": partial(node.clock.step, 3_600_000),
    }
    strikes[kind]()


def _fill_disk(cluster: SimCluster, name: str) -> None:
    faults = cluster.node(name).disk.faults
    faults.fail("reserve", path="commitlog", number=errno.ENOSPC, times=None)


async def master_disk_full(run: Unattended) -> None:
    """The master's log cannot grow, so it hands over after the first refused send."""
    run.fault("full", MASTER)
    _fill_disk(run.pair, MASTER)
    await trio.sleep(3.0)


async def clients_hindered(run: Unattended) -> None:
    """The workload's clients lose their connections to a master that stays well."""
    for strike in (partial(run.network.stall, seconds=0.5), run.network.reset, run.network.cut):
        client = run.rng.choice((SENDER, RECEIVER))
        run.fault("line", client, MASTER)
        strike(client, MASTER)
        await trio.sleep(run.rng.uniform(1.0, 4.0))


async def in_pair(world: World, plant: Plant, workload: Workload) -> PassedRun:
    """Run the workload at an automatic pair. Seeds take each single fault, then random ones."""

    def beside(script: Callable[[Unattended], Awaitable[None]]) -> Play:
        @wraps(script)
        async def both(run: Unattended) -> None:
            async def faults() -> None:
                await script(run)
                await run.recover()
                await run.idle()

            await workload(run.pair, faults)

        return Play(both, (TWO_DISKS,))

    scripts = (*(play.script for play in PLAYS), master_disk_full, *[walk] * 4, clients_hindered)
    return await perform(world, plant, [beside(script) for script in scripts])

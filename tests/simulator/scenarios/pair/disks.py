"""Lets the disks of a pair fail or fill up, or replaces them by empty or old ones.

The simulator runs these three scenarios:

pair_eio          a write, fsync or rename fails: that broker exits by StoreFailed
pair_full         the disk of master or slave is full, and has space again
pair_other_disk   a broker restarts with an empty disk, or with an old copy of its own disk
                  without pair.cbor, the file with its identity and role: it must not count as in
                  sync until it has copied everything

`trouble` runs the simulated pair under load, with an operator who follows the advice of
`pair status`. When its block ends, it repairs all and checks for lost messages; `run.verdict` then
has the counts. `pair.fault` only records a fault. `disk.put_in` replaces a disk by an image, or by
an empty one.
"""

import errno
from typing import Final

import msgspec
import trio

from broker_trio.broker.pair.state_file import STATE_PATH
from broker_trio.sim.device import CAPACITY_BYTES
from broker_trio.sim.time import until
from broker_trio.sim.world import World
from broker_trio.store.config import KIB
from tests.simulator.checkers.verdict import PassedRun, Violation
from tests.simulator.cluster.cluster import Plant, sound
from tests.simulator.cluster.pair import mode_of
from tests.simulator.scenarios.crashes import FAILING
from tests.simulator.scenarios.pair.run import PairRun, chance, trouble
from tests.simulator.scenarios.resources import USES_ALL_SPACE, never_deleting

ROUNDS: Final = 3
CATCH_UP_S: Final = 60.0
FULL_START_S: Final = 20.0


async def pair_eio(world: World, *, plant: Plant = sound) -> PassedRun:
    """One EIO stops a broker; the other goes on or is promoted."""
    async with trouble(world, plant) as run:
        pair = run.pair
        rng = run.rng
        for _ in range(ROUNDS):
            name = run.master() if chance(rng, 0.6) else rng.choice(pair.broker_names)
            kind, path = rng.choice(FAILING)
            pair.fault("eio", name, kind, path)
            disk = pair.node(name).disk
            disk.faults.fail(kind, path=path, number=errno.EIO, skip=rng.randint(0, 3))
            with trio.move_on_after(rng.choice((0.5, 4.0))):
                await pair.node(name).stopped()
            if chance(rng, 0.4):
                await run.operator.promote(pair.other(name))
            if chance(rng, 0.5):
                pair.kill(name, power=True)
            await trio.sleep(rng.choice((0.0, 3.0)))
            disk.faults.clear()
            await run.up(name)
            await trio.sleep(rng.choice((0.5, 4.0)))
    return run.verdict


async def pair_full(world: World, *, plant: Plant = sound) -> PassedRun:
    """ENOSPC on master or slave: sends are refused, reads go on, and all works with space again."""
    store = msgspec.structs.replace(mode_of(world).store, **USES_ALL_SPACE)
    async with trouble(world, never_deleting(plant), store=store) as run:
        pair = run.pair
        rng = run.rng
        for _ in range(ROUNDS):
            name = run.master() if chance(rng, 0.5) else rng.choice(pair.broker_names)
            disk = pair.node(name).disk
            pair.fault("full", name)
            disk.capacity_bytes = disk.used_bytes + rng.choice((512, 4 * KIB, 64 * KIB))
            await trio.sleep(rng.choice((1.0, 5.0)))
            if chance(rng, 0.4):
                # A broker that may have lost confirmed messages needs a new store id, and so space.
                await run.down(name, power=run.mode.flushes and chance(rng, 0.3))
                if chance(rng, 0.5):
                    await run.operator.promote(pair.other(name))
                await _starts_full(run, name)
            elif chance(rng, 0.3):
                await run.operator.switchover(run.master())
            disk.capacity_bytes = CAPACITY_BYTES
            await run.up(name)
            await trio.sleep(rng.choice((0.5, 4.0)))
    return run.verdict


async def _starts_full(run: PairRun, name: str) -> None:
    """Check that a broker starts without a free byte, at the first attempt."""
    disk = run.pair.node(name).disk
    disk.faults.clear()
    disk.capacity_bytes = min(disk.capacity_bytes, disk.used_bytes)
    starts = 0
    with trio.move_on_after(FULL_START_S):
        starts = await run.pair.up_again(name)
    if starts != 1:
        raise Violation("I20", f"{name} does not start on a full disk")
    await trio.sleep(run.rng.choice((0.5, 4.0)))


async def pair_other_disk(world: World, *, plant: Plant = sound) -> PassedRun:
    """An empty or old disk for the slave, or for the master after its slave was promoted."""
    async with trouble(world, plant) as run:
        pair = run.pair
        rng = run.rng
        for _ in range(2):
            if not await _healthy(run):
                continue
            name = run.master()
            victim = pair.other(name) if chance(rng, 0.5) else name
            keeper = pair.other(victim)
            await run.down(victim, power=True)
            image = pair.node(victim).disk.image()
            if victim == name:
                await run.operator.promote(keeper)
            # A synchronous master must be told to go on without its slave.
            elif run.mode.copies == 2:
                await run.operator.follow()
            await _until_master(run, keeper)
            if chance(rng, 0.5):
                pair.fault("emptied", victim)
                pair.node(victim).disk.put_in(None)
            else:
                # Let the victim run and catch up first, so that the image of its disk becomes old.
                pair.fault("old", victim)
                await run.up(victim)
                await _healthy(run)
                await trio.sleep(rng.choice((0.5, 3.0)))
                if pair.master_name() != keeper:
                    # The other broker is not the master any more, so the victim may have the only
                    # complete log. It keeps its disk.
                    continue
                await pair.end(victim, power=True)
                pair.node(victim).disk.put_in(image)
                pair.node(victim).disk.restart()  # switch the disk on, to delete the file
                if pair.node(victim).disk.exists(STATE_PATH):  # the runbook says to delete it
                    pair.node(victim).disk.unlink(STATE_PATH)
                pair.node(victim).disk.crash(power=False)
            await run.up(victim)
            await _healthy(run)
    return run.verdict


async def _until_master(run: PairRun, name: str) -> None:
    """Wait until this broker may write."""
    await until(lambda: run.pair.master_name() == name, CATCH_UP_S, 0.1)


async def _healthy(run: PairRun) -> bool:
    """Wait until the slave is in sync, which the operator takes care of."""
    return await until(run.pair.is_healthy, CATCH_UP_S, 0.1)

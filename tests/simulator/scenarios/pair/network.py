"""Breaks the network of a pair and its nameservers, or changes their clocks.

The simulator runs these four scenarios:

pair_cut           cuts between master and slave, from nameservers, or both; one way or both
pair_slow          stalls, delays, resets and slow disks: late acks, late confirmations
pair_clock         wall clocks step and drift on every machine, while leases run
pair_nameservers   nameservers die, lose their disks one at a time, or are cut off

A master may write only while it has a lease, which its slave or most nameservers renew, so each of
these faults could produce two masters. `trouble` runs the simulated pair under load, and checks for
that and for lost messages. `run.verdict` then has the run's counts. An operator follows the advice
of `pair status` meanwhile.

Nameservers store the epoch records. `pair.fault` only records a fault.
"""

from typing import Final

import trio

from broker_trio.sim.network import DELAY_S
from broker_trio.sim.world import World
from tests.simulator.checkers.verdict import PassedRun
from tests.simulator.cluster.cluster import Plant, sound
from tests.simulator.scenarios.pair.crashes import nameserver_down
from tests.simulator.scenarios.pair.run import PairRun, chance, trouble

ROUNDS: Final = 4
STEPS_MS: Final = (-3_600_000, -1_000, 5_000, 86_400_000)
RELEARN_S: Final = 12.0  # for a nameserver to read lost records: a lease, a heartbeat, a response


async def pair_cut(world: World, *, plant: Plant = sound) -> PassedRun:
    """Cuts and one-way cuts of the brokers' links, with kills and promotions meanwhile."""
    async with trouble(world, plant) as run:
        for _ in range(ROUNDS):
            await _cut(run)
            if chance(run.rng, 0.3):
                await run.down(run.master(), power=False)
            if chance(run.rng, 0.3):
                await run.operator.promote(run.rng.choice(run.pair.broker_names))
            await trio.sleep(run.rng.choice((0.5, 3.0, 9.0)))
            if chance(run.rng, 0.8):
                world.network.heal_all()
            for name in run.pair.broker_names:
                await run.up(name)
            await trio.sleep(run.rng.choice((0.1, 2.0, 5.0)))
    return run.verdict


async def _cut(run: PairRun) -> None:
    """Cut some links of one broker."""
    pair = run.pair
    rng = run.rng
    network = run.world.network
    one = run.master() if chance(rng, 0.7) else rng.choice(pair.broker_names)
    others: list[str] = []
    if chance(rng, 0.6):
        others.append(pair.other(one))
    if chance(rng, 0.5) or not others:
        others += rng.sample(pair.nameserver_names, rng.choice((1, 2, 3)))
    for other in others:
        pair.fault("cut", one, other)
        how = rng.choice(("both", "both", "from", "to"))
        if how == "both":
            network.cut(one, other)
        elif how == "from":
            network.cut_one_way(one, other)
        else:
            network.cut_one_way(other, one)


async def pair_slow(world: World, *, plant: Plant = sound) -> PassedRun:
    """Stalls, long delays, resets, slow and hung disks, so that responses come late."""
    async with trouble(world, plant) as run:
        pair = run.pair
        rng = run.rng
        machines = [*pair.broker_names, *pair.nameserver_names]
        for _ in range(ROUNDS):
            one, other = rng.sample(machines, 2)
            kind = rng.choice(("stall", "delay", "reset", "disk", "hang"))
            pair.fault(kind, one, other)
            disk = pair.node(one).disk
            if kind == "stall":
                world.network.stall(one, other, rng.choice((0.5, 3.0, 8.0)))
            elif kind == "delay":
                world.network.set_delay(one, other, (0.01, rng.choice((0.3, 2.0))))
            elif kind == "reset":
                world.network.reset(one, other)
            elif kind == "disk":
                disk.slow = rng.choice((20.0, 200.0))
            else:
                disk.hang()
            if chance(rng, 0.4):
                await run.operator.switchover(run.master())
            await trio.sleep(rng.choice((0.5, 2.0, 8.0)))
            world.network.set_delay(one, other, DELAY_S)
            disk.slow = 1.0
            disk.resume()
            await trio.sleep(rng.choice((0.1, 1.0)))
    return run.verdict


async def pair_clock(world: World, *, plant: Plant = sound) -> PassedRun:
    """Wall clocks step an hour back or a day on, and drift, while the pair changes hands."""
    async with trouble(world, plant) as run:
        run.delays = False  # delayed messages follow the wall clock
        pair = run.pair
        rng = run.rng
        for _ in range(ROUNDS):
            for name in rng.sample([*pair.broker_names, *pair.nameserver_names], 3):
                steps = chance(rng, 0.5)
                clock = pair.node(name).clock
                pair.fault("step" if steps else "drift", name)
                if steps:
                    clock.step(rng.choice(STEPS_MS))
                else:
                    clock.drift(rng.choice((-0.02, 0.02, 0.5)))
            if chance(rng, 0.5):
                await run.operator.switchover(run.master())
            elif chance(rng, 0.5):
                name = run.master()
                await run.down(name, power=chance(rng, 0.5))
                await run.operator.promote(pair.other(name))
                await run.up(name)
            await trio.sleep(rng.choice((0.5, 3.0)))
    return run.verdict


async def pair_nameservers(world: World, *, plant: Plant = sound) -> PassedRun:
    """Nameservers die, lose a disk, or are cut off, while brokers die and are promoted."""
    async with trouble(world, plant) as run:
        pair = run.pair
        rng = run.rng
        for _ in range(ROUNDS):
            victim = rng.choice(pair.nameserver_names)
            if chance(rng, 0.4):
                pair.fault("emptied", victim)
                await pair.end(victim, power=True)
                pair.node(victim).disk.put_in(None)
                await pair.up(victim)
            elif chance(rng, 0.5):
                await nameserver_down(run, power=True)
            else:
                for name in pair.broker_names:
                    pair.fault("cut", name, victim)
                    world.network.cut(name, victim)
            name = run.master()
            if chance(rng, 0.6):
                await run.down(name, power=chance(rng, 0.5))
                await run.operator.promote(pair.other(name))
                await run.up(name)
            await trio.sleep(RELEARN_S)  # only one nameserver at a time may lack its epoch records
            world.network.heal_all()
            await trio.sleep(rng.choice((0.1, 3.0)))
    return run.verdict

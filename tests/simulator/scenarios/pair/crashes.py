"""Kills brokers of a pair and nameservers, or cuts their power, while an operator repairs the pair.

The simulator runs these two scenarios:

pair_kill     kill −9 of master or slave at a disk operation, or of both; the slave is promoted
              or the master comes back
pair_power    the same by power losses, also of both machines at once, also during recovery

`trouble` runs the simulated pair under load, with an operator who follows the advice of
`pair status`. When its block ends, it repairs all and checks for lost messages; `run.verdict` then
has the counts. `run.down` ends a broker, mostly in the middle of its disk work, and `run.up` starts
it again.
"""

import trio

from broker_trio.sim.world import World
from tests.simulator.checkers.verdict import PassedRun
from tests.simulator.cluster.cluster import Plant, sound
from tests.simulator.scenarios.pair.run import PairRun, chance, trouble

ROUNDS = 4


async def pair_kill(world: World, *, plant: Plant = sound) -> PassedRun:
    """kill −9 of either broker or both, and of nameservers; the other broker may be promoted."""
    async with trouble(world, plant) as run:
        for _ in range(ROUNDS):
            await _round(run, power=False)
    return run.verdict


async def pair_power(world: World, *, plant: Plant = sound) -> PassedRun:
    """Power loss of either machine or both, torn writes included, also while it recovers."""
    async with trouble(world, plant) as run:
        for _ in range(ROUNDS):
            await _round(run, power=True)
    return run.verdict


async def _round(run: PairRun, *, power: bool) -> None:
    """Cause one fault, maybe promote the other broker, and start everything again."""
    pair = run.pair
    rng = run.rng
    first = run.master()
    if chance(rng, 0.3):
        first = pair.other(first)
    await run.down(first, power=power)
    if chance(rng, 0.25):
        await run.down(pair.other(first), power=power)
    if chance(rng, 0.25):
        await nameserver_down(run, power=power)
    if chance(rng, 0.4):
        await run.operator.promote(pair.other(first))
    await trio.sleep(rng.choice((0.0, 0.5, 2.0, 9.0)))
    for name in rng.sample(pair.broker_names, 2):
        if power and chance(rng, 0.3) and not pair.node(name).running:
            # Cut its power again during its recovery, within its next 40 disk operations.
            pair.node(name).disk.faults.power_off_at(rng.randint(1, 40))
        await run.up(name)
    await trio.sleep(rng.choice((0.1, 1.0, 4.0)))


async def nameserver_down(run: PairRun, *, power: bool = False) -> None:
    """End one nameserver and start it again."""
    name = run.rng.choice(run.pair.nameserver_names)
    run.pair.fault("nameserver", name, power)
    run.pair.kill(name, power=power)
    await trio.sleep(run.rng.choice((0.0, 1.0)))
    await run.pair.up(name)

"""Sends failover commands to a simulated pair as operators do, right and wrong ones.

The actions (see cluster/pair_operator.py) are these: `promote` makes a replica the master,
`degrade` lets a master acknowledge without its slave, `restore` undoes that, and `fence` forbids it
to become the master until `rejoin`. `force` promotes it although messages may be lost.
The simulator runs these scenarios:

pair_switchover   planned switchovers again and again, some of them interrupted by a fault
pair_mistakes     actions without reading `pair status`: the wrong broker is promoted, twice,
                  or both are; degrades, unfinished switchovers, fences; machines die meanwhile
pair_loss         an operator accepts a loss, which must be no larger than announced

`trouble` runs the pair under load. When its block ends, it repairs all and checks for lost
messages; `run.verdict` then has the counts. Unless `on_call` is False, an operator also follows the
advice of `pair status` every few seconds, as `follow` does once. `pair.fault` only records a fault.
"""

from typing import Final

import trio

from broker_trio.sim.world import World
from tests.simulator.checkers.verdict import PassedRun
from tests.simulator.cluster.cluster import Plant, sound
from tests.simulator.cluster.pair_operator import RISK
from tests.simulator.scenarios.pair.run import PairRun, chance, trouble

ROUNDS: Final = 5
# Besides plain actions: "twice" promotes one replica twice, "both" promotes both at once,
# "handover" is a switchover without safety checks, and "half" is one that stops after pausing the
# master.
MISTAKES: Final = (
    "promote", "promote", "twice", "both", "degrade", "restore", "half", "handover", "fence",
)  # fmt: skip


async def pair_switchover(world: World, *, plant: Plant = sound) -> PassedRun:
    """Switchovers under load; in some, a broker dies or the link between the two is cut."""
    async with trouble(world, plant) as run:
        pair = run.pair
        rng = run.rng
        for _ in range(ROUNDS):
            name = run.master()
            pair.fault("switchover", name)
            async with trio.open_nursery() as nursery:
                nursery.start_soon(run.operator.switchover, name)
                if chance(rng, 0.4):
                    await trio.sleep(rng.uniform(0, 0.1))
                    await _interrupt(run, rng.choice((name, pair.other(name))))
            world.network.heal_all()
            for each in pair.broker_names:
                await run.up(each)
            await trio.sleep(rng.choice((0.2, 2.0, 5.0)))
    return run.verdict


async def _interrupt(run: PairRun, victim: str) -> None:
    if chance(run.rng, 0.5):
        await run.pair.end(victim, power=chance(run.rng, 0.5))
    else:
        run.pair.fault("cut", *run.pair.broker_names)
        run.world.network.cut(*run.pair.broker_names)


async def pair_mistakes(world: World, *, plant: Plant = sound) -> PassedRun:
    """Random actions to random brokers at any time, without the checks of the command line."""
    async with trouble(world, plant, on_call=False) as run:
        for _ in range(ROUNDS):
            await mistake(run, run.rng.choice(MISTAKES))
            if chance(run.rng, 0.35):
                name = run.rng.choice(run.pair.broker_names)
                await run.down(name, power=chance(run.rng, 0.5))
                await trio.sleep(run.rng.choice((0.0, 1.0)))
            await trio.sleep(run.rng.choice((0.0, 0.3, 2.0, 8.0)))
            for name in run.pair.broker_names:
                await run.up(name)
            if chance(run.rng, 0.4):
                await run.operator.follow()
        for name in run.pair.broker_names:
            await run.operator.send_action(name, "rejoin")
    return run.verdict


async def mistake(run: PairRun, what: str) -> None:
    """Send one of the actions in `MISTAKES` to a random replica."""
    pair = run.pair
    rng = run.rng
    action = run.operator.send_action
    one = rng.choice(pair.broker_names)
    other = pair.other(one)
    pair.fault("order", what, one)
    if what == "both":
        async with trio.open_nursery() as nursery:
            for name in (one, other):
                nursery.start_soon(action, name, "promote")
    elif what in {"half", "handover"}:
        await run.operator.switch(one, other, give_up=what == "half")
    elif what == "twice":
        await action(one, "promote")
        await action(one, "promote")
    elif what == "fence":
        await action(one, "fence")
        await trio.sleep(rng.choice((0.1, 3.0)))
        await action(one, "rejoin")
    elif what == "degrade":
        await action(one, "degrade")
    elif what == "restore":
        await action(one, "restore")
    else:
        await action(one, "promote")


async def pair_loss(world: World, *, plant: Plant = sound) -> PassedRun:
    """A degraded master dies and the slave is forced: only the accepted loss is lost."""
    async with trouble(world, plant) as run:
        pair = run.pair
        rng = run.rng
        name = run.master()
        await run.down(pair.other(name), power=chance(rng, 0.5))
        await trio.sleep(rng.choice((0.5, 8.0)))
        await run.operator.follow()
        await trio.sleep(rng.choice((0.5, 8.0)))
        await run.down(name, power=chance(rng, 0.5))
        await run.up(pair.other(name))
        await trio.sleep(rng.choice((0.0, 3.0)))
        world.log("accepted", pair.other(name))
        pair.fault("accept-loss", pair.other(name))
        await run.operator.send_action(pair.other(name), "force", risk=RISK)
        await trio.sleep(rng.choice((1.0, 9.0)))
        await run.up(name)
        await trio.sleep(rng.choice((0.1, 3.0)))
    return run.verdict

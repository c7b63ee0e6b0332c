"""Draws two to six faults that overlap, repairs some, and leaves the rest to the pair.

Such a walk runs on a simulated pair with automatic failover, and strikes processes, disks, links
and nameservers. `FailoverWatch` checks meanwhile that no healthy master is replaced, and that sends
succeed while a member is able to be the master.

This is the scenario `pair_auto_walks` of the simulator. `perform` starts the pair under load,
runs the walk, repairs all, and checks for lost messages.
"""

from collections.abc import Awaitable, Callable
from typing import Final

import trio

from broker_trio.sim.time import until
from broker_trio.sim.world import World
from tests.simulator.checkers.verdict import PassedRun
from tests.simulator.cluster.cluster import Plant, sound
from tests.simulator.cluster.failover_watch import AVAILABLE_S
from tests.simulator.scenarios.failover.run import NAMESERVERS, Play, Unattended, perform

GAPS_S: Final = (0.0, 0.55, 1.0, 2.2, 3.1, 4.0)  # most are near a moment at which a rule decides


async def pair_auto_walks(world: World, *, plant: Plant = sound) -> PassedRun:
    """Random faults that overlap, and no operator: sends succeed while a member may be master."""
    return await perform(world, plant, (Play(walk),))


async def walk(run: Unattended) -> None:
    """Inject random faults, then send until a send succeeds or `FailoverWatch` must object.

    The last wait ends early if no replica is able to be the master (`may_own`).
    """
    rng = run.rng
    struck = list[str]()  # the hosts with a fault that is not repaired yet
    if rng.random() < 0.3:
        await run.idle()
    for _ in range(rng.randint(2, 6)):
        struck.append(
            await rng.choice(FAULTS)(run, rng.choice((*run.pair.broker_names, run.base.master())))
        )
        await _gap(run)
        if rng.random() < 0.6:
            name = struck.pop(rng.randint(0, len(struck) - 1))
            run.heal(name, *run.pair.broker_names, *NAMESERVERS)
            await run.up(name)
            await _gap(run)
    run.send()
    since = trio.current_time()
    await until(
        lambda: run.acked(since) or not any(map(run.watch.may_own, run.pair.broker_names)),
        AVAILABLE_S + 0.5,
    )


async def _gap(run: Unattended) -> None:
    """Wait between two steps.

    Half of the waits end as soon as a replica has saved a proposal to change the master or the
    members, so that the next step interrupts that change.
    """

    def poll() -> None:
        if is_cut_short and any(
            kept and kept.proposed for kept in map(run.pair.kept, run.pair.broker_names)
        ):
            scope.cancel()

    is_cut_short = run.rng.random() < 0.5
    with trio.CancelScope() as scope:
        run.pair.watch.on_poll.append(poll)
        await trio.sleep(run.rng.choice(GAPS_S))
    run.pair.watch.on_poll.remove(poll)
    await trio.sleep(run.rng.uniform(0.0, 0.02))


async def _process(run: Unattended, name: str) -> str:
    how = run.rng.choice(("kill", "kill", "power", "stop"))
    if how == "stop":
        await run.stop(name)
    else:
        await run.kill(name, power=how == "power")
    return name


async def _disk(run: Unattended, name: str) -> str:
    if run.rng.random() < 0.7:
        run.hang(name)
    else:
        run.slow(name, 10.0)
    return name


async def _line(run: Unattended, name: str) -> str:
    """Break some network links: silently (a cut), by refusing connections, or by a reset."""
    others = run.pair.list_others(name)
    ends = run.rng.sample((name, run.rng.choice((*others, *others, *NAMESERVERS))), 2)
    match run.rng.choice(("cut", "one way", "isolate", "nameservers", "reject", "drop")):
        case "isolate":
            run.isolate(name)
        case "nameservers":
            run.cut(name, *run.rng.sample(NAMESERVERS, 2))
        case "reject":
            run.reject()
        case "drop":
            run.drop(name)
        case how:
            run.cut(*ends, one_way=how == "one way")
    return name


async def _nameserver(run: Unattended, _replica: str) -> str:
    name = run.rng.choice(NAMESERVERS)
    await run.kill(name, power=run.rng.random() < 0.5)
    if name == NAMESERVERS[0]:  # two that forget at once need an operator
        run.empty_disk(name)
    return name


async def _pause(run: Unattended, name: str) -> str:
    await run.pause(run.rng.choice((2.0, 5.0)))
    return name


FAULTS: Final[tuple[Callable[[Unattended, str], Awaitable[str]], ...]] = (
    *(_process,) * 4, *(_line,) * 5, *(_disk,) * 2, *(_nameserver,) * 2, _pause,
)  # fmt: skip
"""Each strikes at or near a replica, and returns the host whose repair ends the fault."""

"""Tests the safety rules of failover with ten scripts of badly timed faults and commands.

This is the scenario `pair_rules` of the simulator. It runs a simulated pair with three
nameservers. Each script would lose messages or make two masters if brokers lacked one rule of
docs/internals/failover-rules.md, and its docstring states that rule. Random faults would hardly
ever come in such an order. The seed picks the script, its pauses, and which nameserver plays which
part.

The scripts assert almost nothing themselves. `trouble` keeps clients sending, and checks all the
time that at most one replica may acknowledge alone. After the script it repairs everything, and
checks that no acknowledged message is lost beyond what the mode allows.

broker/pair/ defines a store id.

`send_action` sends one of these commands to a replica, without the command line's safety checks:

    promote         become the master
    degrade         acknowledge without the slave
    resume          write again, after pausing for a switchover
    fence, rejoin   forbid the replica to be the master, and allow it again
    force           promote although messages may be lost; `RISK` says who accepts that, and why

`pair.kill` kills a process, or with `power` cuts its machine's power. `pair.end` also waits for the
exit, and `run.down` mostly strikes in the middle of disk work. `pair.fault` and `world.log` only
record an event.
"""

from collections.abc import Awaitable, Callable, Iterator
from contextlib import contextmanager, nullcontext
from functools import partial
from typing import Final

import trio

from broker_trio.sim.network import DELAY_S
from broker_trio.sim.stream import WINDOW_BYTES
from broker_trio.sim.time import until
from broker_trio.sim.world import World
from tests.simulator.checkers.verdict import PassedRun, Violation
from tests.simulator.cluster.cluster import Plant, sound
from tests.simulator.cluster.pair import ASYNCHRONOUS, MODES, SYNCHRONOUS, Mode
from tests.simulator.cluster.pair_operator import RISK
from tests.simulator.scenarios.pair.run import PairRun, trouble

# A new master first waits this long, so that the lease of one that could write alone has expired.
WAIT_S: Final = 7.2
BEHIND_S: Final = 3.0  # further time, in which a wrong master would acknowledge sends
LATE_S: Final = (5.0, 8.0)  # bounds of a response's delay; a lease lasts 6 s
AGAIN: Final = 3  # promotions in a row
NARROW_BYTES: Final = 4 << 10  # a TCP window that slows replication down
SLOW: Final = 200.0  # factor of a disk's waits, so that saving an epoch record takes seconds


async def pair_rules(world: World, *, plant: Plant = sound) -> PassedRun:
    """One of ten sequences of badly timed faults and commands, chosen by the seed.

    Returns the run's counts, or raises `Violation`.
    """
    script, modes = SCRIPTS[world.seed % len(SCRIPTS)]
    world.log("script", script.__name__)
    # No operator repairs the pair during the script (`on_call`). The mode changes only after all
    # scripts have had a seed (`shift`), so that each script meets each of its modes.
    async with trouble(world, plant, modes=modes, on_call=False, shift=len(SCRIPTS)) as run:
        await script(run)
    return run.verdict


def _sides(run: PairRun) -> tuple[str, str, list[str]]:
    """The master, its slave, and the nameservers in any order."""
    master = run.master()
    names = run.pair.nameserver_names
    return master, run.pair.other(master), run.rng.sample(names, len(names))


def _cut(run: PairRun, one: str, *others: str) -> None:
    for other in others:
        run.pair.fault("cut", one, other)
        run.world.network.cut(one, other)


async def _pause(run: PairRun, low_s: float = 0.05, high_s: float = 0.4) -> None:
    await trio.sleep(run.rng.uniform(low_s, high_s))


async def isolated(run: PairRun) -> None:
    """Promote the slave while clients still reach the master, which is cut off.

    The master reaches one nameserver at most, and must stop writing. Rule 4: only the slave or a
    majority of the nameservers can grant a lease.
    """
    master, slave, names = _sides(run)
    _cut(run, master, slave, *names[1:])
    _cut(run, names[0], run.rng.choice((master, slave)))
    await _pause(run)
    await run.operator.send_action(slave, "promote")
    await trio.sleep(WAIT_S + BEHIND_S)


async def late(run: PairRun) -> None:
    """Delay the nameservers' responses to the master by about a lease, and promote the slave.

    Rule 4: a lease counts from when its request was sent. Counted from the response, it would still
    run when the new master begins to write.
    """
    master, slave, names = _sides(run)
    for name in names:
        run.pair.fault("delay", name, master)
        run.world.network.set_delay_one_way(name, master, LATE_S)
    await _pause(run, 1.0, 2.0)
    _cut(run, master, slave)
    await _pause(run)
    await run.operator.send_action(slave, "promote")
    await trio.sleep(WAIT_S + BEHIND_S)
    for name in names:
        run.world.network.set_delay_one_way(name, master, DELAY_S)


async def rivals(run: PairRun) -> None:
    """Promote both brokers at the same time, so that both choose the same epoch counter.

    An epoch also contains its master's store id. So the two differ, and only one can win.
    """
    master, slave, _ = _sides(run)
    kept = run.pair.kept(master)
    # The highest epoch counter that the master has saved; both commands ask for a higher one.
    above = 0 if kept is None else kept.promised.counter
    for name in (master, slave):
        run.pair.fault("order", "promote", name)
    _cut(run, master, slave)
    async with trio.open_nursery() as nursery:
        for name in (master, slave):
            nursery.start_soon(partial(run.operator.send_action, name, "promote", above=above))
    await trio.sleep(WAIT_S + BEHIND_S)


async def handover(run: PairRun) -> None:
    """Cut the replicas apart in the middle of a switchover, and let the old master resume.

    After a switchover the new master does not wait for the old lease. So by rule 14, its record
    goes to the nameservers only after the old master has accepted it.
    """
    master, slave, _ = _sides(run)
    run.pair.fault("switchover", master)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(run.operator.switch, master, slave)
        await trio.sleep(run.rng.uniform(0.003, 0.03))
        _cut(run, master, slave)
        await _pause(run)
        await run.operator.send_action(master, "resume")
        nursery.cancel_scope.cancel()
    await trio.sleep(WAIT_S + BEHIND_S)


async def forgotten(run: PairRun) -> None:
    """Empty the disk of one of the two nameservers that know the new master.

    It then reaches only the old master and the third nameserver, with which it could form a
    majority for the old master. Rule 15: a nameserver that lost its records grants no lease until
    it has learnt the highest record from the others.
    """
    master, slave, (first, second, third) = _sides(run)
    _cut(run, master, slave, first, second)
    _cut(run, slave, third)
    _cut(run, third, first, second)
    await run.operator.send_action(slave, "promote")
    await trio.sleep(WAIT_S + BEHIND_S)
    await _restart_with_empty_disk(run, first)
    _cut(run, first, slave, second)
    run.world.network.heal(first, master)
    run.world.network.heal(first, third)
    await trio.sleep(2 * WAIT_S)  # it waits for old leases, and asks nameservers that are cut off


async def too_soon(run: PairRun) -> None:
    """Let one nameserver count towards a majority for each replica, by emptying its disk.

    It accepts the master's record to degrade, and forgets that. A second nameserver completes the
    master's majority, and then the slave is promoted. Rule 15: a nameserver that lost its records
    accepts nothing until any lease that it granted has expired.
    """
    master, slave, (first, second, third) = _sides(run)
    _cut(run, master, slave, second, third)
    await _pause(run)
    await run.operator.send_action(master, "degrade")
    await _pause(run)
    await _restart_with_empty_disk(run, first)
    await _pause(run)
    run.world.network.heal(master, second)
    await _pause(run)
    _cut(run, master, first, second)
    _cut(run, slave, second)
    await run.operator.send_action(slave, "promote")
    await _pause(run)
    await run.operator.send_action(slave, "degrade")
    await trio.sleep(WAIT_S + BEHIND_S)


async def again(run: PairRun) -> None:
    """Promote a slave repeatedly that lacks what its degraded master acknowledged alone.

    Each attempt raises the slave's epoch, yet the nameservers must refuse it. Rule 1: the last
    epoch in force on a new master (its record's `prev`) must not be older than the oldest epoch
    whose replicas hold every acknowledged message (the nameserver's `floor`).
    """
    master, slave, names = _sides(run)
    _cut(run, master, slave)
    await run.operator.send_action(master, "degrade")
    await _pause(run, 1.0, 2.0)
    await run.down(master, power=False)
    _cut(run, slave, *names)
    for _ in range(AGAIN):
        run.pair.fault("order", "promote", slave)
        await run.operator.send_action(slave, "promote")
    run.world.network.heal_all()
    await _pause(run, 1.0, 2.0)
    await run.operator.send_action(slave, "degrade")
    await trio.sleep(BEHIND_S)
    await run.up(master)


async def blank(run: PairRun) -> None:
    """Empty the slave's disk, end the master while the slave copies, and promote the slave.

    Rules 6 and 9: only the store that the epoch record names counts as a copy, and the empty disk
    has a new store id. So the slave must not count before it has everything.

    A master also refuses a slave that has less than it once confirmed, but remembers that only
    while it leads without a break. Half of the runs make it forget, by a fence and a rejoin.
    """
    master, slave, _ = _sides(run)
    await _put_out(run, slave)
    forgets = run.rng.random() < 0.5
    for verb in ("fence", "rejoin") if forgets else ():
        run.pair.fault("order", verb, master)
        await run.operator.send_action(master, verb)
    with _learning_slowly(run, master, slave) if forgets else nullcontext():
        await run.pair.up(slave)
        await _pause(run, 0.5, 3.0)
        await run.pair.end(master, power=True)
    await _promote_and_degrade(run, slave)
    await run.up(master)


@contextmanager
def _learning_slowly(run: PairRun, master: str, slave: str) -> Iterator[None]:
    """Make a slave that attaches take seconds to copy the master's log."""
    network = run.world.network
    network.window_bytes = NARROW_BYTES
    network.set_delay(master, slave, (0.2, 0.4))
    try:
        yield
    finally:
        network.window_bytes = WINDOW_BYTES
        network.set_delay(master, slave, DELAY_S)


async def _promote_and_degrade(run: PairRun, slave: str) -> None:
    """Promote a slave and tell it to degrade."""
    run.pair.fault("order", "promote", slave)
    await run.operator.send_action(slave, "promote")
    await _pause(run)
    await run.operator.send_action(slave, "degrade")
    await trio.sleep(BEHIND_S)


async def unkept(run: PairRun) -> None:
    """Crash a master while it saves its record to degrade, and later promote the slave.

    A replica must fsync a record before it acts on it. Otherwise the master could acknowledge
    alone, forget that in the crash, and count its slave as in sync although that lacks those
    messages.
    """
    master, slave, _ = _sides(run)
    _cut(run, master, slave)
    node = run.pair.node(master)
    run.pair.fault("disk", master)
    node.disk.slow = SLOW
    async with trio.open_nursery() as nursery:
        nursery.start_soon(run.operator.send_action, master, "degrade")
        await _writes_it_down(run, master)
        await _pause(run, 0.1, 1.5)
        run.pair.kill(master, power=run.mode.flushes)
        nursery.cancel_scope.cancel()
    await node.stopped()
    node.disk.slow = 1.0
    run.world.network.heal_all()
    with _learning_slowly(run, master, slave):
        await run.up(master)
        await until(run.pair.is_healthy, WAIT_S, 0.02)
        await _pause(run, 0.0, 0.3)
        await run.pair.end(master, power=True)
    await _promote_and_degrade(run, slave)
    await run.up(master)


async def _writes_it_down(run: PairRun, name: str) -> None:
    """Wait until a replica is in the middle of saving an epoch record, for ten seconds at most."""
    with trio.move_on_after(10.0):
        while (replica := run.pair.replica(name)) is not None:
            if replica.machine.state is not replica.machine.kept:  # `kept` is the state on disk
                return
            await trio.sleep(0.02)


async def fenced(run: PairRun) -> None:
    """Force the slave to be the master while the master and two nameservers are off.

    This is `promote SLAVE --fenced MASTER`, by which an operator declares the master off. The slave
    must then write without a lease, and without waiting for the old one (rule 12). If it does not,
    that violates I19, recovery in time.
    """
    master, slave, names = _sides(run)
    await run.down(master, power=True)
    for name in names[:2]:
        run.pair.fault("nameserver", name)
        await run.pair.end(name, power=run.rng.random() < 0.5)
    run.pair.fault("fenced", slave)
    run.world.log("accepted", slave)
    await run.operator.send_action(slave, "force", risk=RISK, unleased=True)
    if not await until(lambda: run.pair.master_name() == slave, BEHIND_S):
        raise Violation("I19", f"{slave} does not write although {master} is fenced")
    await trio.sleep(BEHIND_S)
    for name in names[:2]:
        await run.pair.up(name)
    await _pause(run)
    await run.up(master)
    await trio.sleep(BEHIND_S)


async def _restart_with_empty_disk(run: PairRun, name: str) -> None:
    await _put_out(run, name)
    await run.pair.up(name)


async def _put_out(run: PairRun, name: str) -> None:
    """Switch a machine off and give it an empty disk."""
    run.pair.fault("emptied", name)
    await run.pair.end(name, power=True)
    run.pair.node(name).disk.put_in(None)


# Each script, with the modes in which it runs.
SCRIPTS: Final[tuple[tuple[Callable[[PairRun], Awaitable[None]], tuple[Mode, ...]], ...]] = (
    (isolated, ASYNCHRONOUS),
    (late, ASYNCHRONOUS),
    (rivals, ASYNCHRONOUS),
    (handover, ASYNCHRONOUS),
    (forgotten, ASYNCHRONOUS),
    (too_soon, SYNCHRONOUS),
    (again, SYNCHRONOUS),
    (blank, SYNCHRONOUS),
    (unkept, SYNCHRONOUS),
    (fenced, MODES),
)

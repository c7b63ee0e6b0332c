"""Plays ten courses of events in which a pair needs the rules of docs/internals/failover-rules.md.

Without its rule each course would lose messages or make two masters. Each has about a dozen steps,
which random faults would hardly ever cause in that order. The seed draws the times and the brokers.

The pair is simulated. Modes A and B replicate asynchronously, C and D synchronously. An *epoch
record* names the master and the in-sync replicas; both brokers and the nameservers store it. A
master writes only while it has a *lease*, which its slave or most nameservers renew, and it is
*degraded* while it acknowledges without its slave. A *store id* identifies the contents of one
disk. A record's `prev` and `floor` show whether its master holds every acknowledged message.

    script      mode   course                                                    needs
    isolated    A, B   the master reaches one nameserver or none, but all its    rule 4: a majority
                       clients; the slave is promoted at once
    late        A, B   responses of nameservers take longer than a lease         rule 4: send time
    rivals      A, B   both brokers are promoted at the same time                store id in epochs
    handover    A, B   a switchover loses its link before the master agreed      rule 14
    forgotten   A, B   a nameserver loses its disk, then reaches only the old    rule 15: others'
                       master                                                    records
    too_soon    C, D   the same between two responses to a degraded master       rule 15: the wait
    again       C, D   a degraded master dies; the slave is promoted again and   rule 1: `floor` and
                       again, and told to degrade                                `prev`
    blank       C, D   the slave's disk is empty; the master forgets what the    rules 6 and 9:
                       slave had confirmed, and dies meanwhile                   store ids
    unkept      C, D   a degraded master loses power while it saves its record   an fsync before it
                                                                                 acts on the record
    fenced      all    master and two nameservers are off; the slave writes      rule 12: --fenced
                       without a lease, until they are back

The seed picks the script: `SCRIPTS[seed % 10]`.
"""

from collections.abc import Awaitable, Callable, Iterator
from contextlib import contextmanager, nullcontext
from functools import partial
from typing import Final

import trio

from broker_trio.sim.checkers.verdict import PassedRun, Violation
from broker_trio.sim.cluster.cluster import Plant, sound
from broker_trio.sim.cluster.pair_operator import RISK
from broker_trio.sim.network import DELAY_S
from broker_trio.sim.scenarios.pair.run import PairRun, trouble
from broker_trio.sim.stream import WINDOW_BYTES
from broker_trio.sim.time import until
from broker_trio.sim.world import World

WAIT_S: Final = 7.2  # until the next master may write after one that could write alone
BEHIND_S: Final = 3.0  # time for it to write
LATE_S: Final = (5.0, 8.0)
AGAIN: Final = 3  # promotions in a row
NARROW_BYTES: Final = 4 << 10
SLOW: Final = 200.0  # factor of a disk's waits, so that saving an epoch record takes seconds


async def pair_rules(world: World, *, plant: Plant = sound) -> PassedRun:
    """One of ten sequences of badly timed faults and commands, chosen by the seed."""
    script, letters = SCRIPTS[world.seed % len(SCRIPTS)]
    world.log("script", script.__name__)
    async with trouble(world, plant, letters=letters, on_call=False, shift=len(SCRIPTS)) as run:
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
    """Clients still reach a master that is cut off, while its slave is promoted."""
    master, slave, names = _sides(run)
    _cut(run, master, slave, *names[1:])
    _cut(run, names[0], run.rng.choice((master, slave)))
    await _pause(run)
    await run.operator.send_action(slave, "promote")
    await trio.sleep(WAIT_S + BEHIND_S)


async def late(run: PairRun) -> None:
    """The nameservers' confirmations arrive later than the lease lasts."""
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
    """Two operators promote both brokers at the same time."""
    master, slave, _ = _sides(run)
    kept = run.pair.kept(master)
    above = 0 if kept is None else kept.promised.counter
    for name in (master, slave):
        run.pair.fault("order", "promote", name)
    _cut(run, master, slave)
    async with trio.open_nursery() as nursery:
        for name in (master, slave):
            nursery.start_soon(partial(run.operator.send_action, name, "promote", above=above))
    await trio.sleep(WAIT_S + BEHIND_S)


async def handover(run: PairRun) -> None:
    """A switchover is cut in the middle: the old master runs degraded, and the new one begins."""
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
    """One of the two nameservers that know the new master loses its epoch records."""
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
    """A nameserver confirms the master, loses its records, and could confirm the slave, too."""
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
    """The slave lacks the messages that a degraded master acknowledged alone."""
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
    """A slave with an empty disk copies everything, and must not count before it has it.

    A master remembers what the slave's store had confirmed for as long as it leads without a break,
    and refuses a slave with less. Half of the runs make it forget that, by a fence and a rejoin.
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
    """A master acknowledges alone only after its record is on disk, or it would forget that."""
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
    """Wait until a replica saves an epoch record, for ten seconds at most."""
    with trio.move_on_after(10.0):
        while (replica := run.pair.replica(name)) is not None:
            if replica.machine.state is not replica.machine.kept:
                return
            await trio.sleep(0.02)


async def fenced(run: PairRun) -> None:
    """`promote SLAVE --fenced MASTER`: the slave writes without a lease, on command."""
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


SCRIPTS: Final[tuple[tuple[Callable[[PairRun], Awaitable[None]], str], ...]] = (
    (isolated, "BA"),
    (late, "BA"),
    (rivals, "BA"),
    (handover, "BA"),
    (forgotten, "BA"),
    (too_soon, "DC"),
    (again, "DC"),
    (blank, "DC"),
    (unkept, "DC"),
    (fenced, "DCBA"),
)

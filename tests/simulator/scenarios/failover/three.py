"""Strikes three replicas, and checks that the learner steps in when it should, and only then.

These are the plays of rule T13. `MASTER`, `SLAVE` and `LEARNER` are the hosts by their first roles.
`CopiesWatch` checks all the time that no master acknowledges alone while it need not.
"""

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

import trio

from broker_trio.broker.failover.rules import BARRED_S
from broker_trio.sim.time import until
from broker_trio.sim.world import World
from tests.simulator.checkers.verdict import PassedRun
from tests.simulator.cluster.cluster import Plant, sound
from tests.simulator.cluster.pair import LEARNER, TWO_DISKS
from tests.simulator.scenarios.failover.faults import goes_on, no_send_fails
from tests.simulator.scenarios.failover.run import (
    DECIDED_S,
    MASTER,
    NAMESERVERS,
    SLAVE,
    Play,
    Unattended,
    perform,
)
from tests.simulator.scenarios.failover.walks import walk

TWO_COPIES_S: Final = 5.0  # after any one fault, until sends have two copies again
REPLACED_S: Final = 8.0  # until a slave that copies, but could not take over, has been replaced
NEXT_FAILOVER_S: Final = 11.0  # after that, until the cooldown of a failover has ended
UNDELAYED_S: Final = 0.5  # A send takes less than this in a healthy pair.


async def three_faults(world: World, *, plant: Plant = sound) -> PassedRun:
    """Three replicas and no operator: the learner steps in, and sends keep their two copies."""
    return await perform(world, plant, PLAYS, replicas=3)


async def three_walks(world: World, *, plant: Plant = sound) -> PassedRun:
    """Random faults that overlap, on three replicas: two copies wherever they are possible."""
    return await perform(world, plant, (Play(walk),), replicas=3)


# ---- checks


@contextmanager
def two_copies(run: Unattended) -> Iterator[None]:
    """Check that no record with one copy comes into force, and that no receipt names one copy."""
    since = trio.current_time()
    yield
    alone = [one for one in run.pair.watch.records.values() if one.record.min == 1]
    run.claim(not [one for one in alone if one.at >= since], "a master ran degraded", "I59")
    for sent in run.acked(since):
        run.claim(sent.durability.startswith("replicated"), f"{sent} has one copy", "I59")


async def members_are(
    run: Unattended, master: str, slave: str, within_s: float = TWO_COPIES_S
) -> None:
    """Check that these two become or stay the members, and acknowledge a send."""
    pair = run.pair
    is_so = await until(lambda: pair.list_in_sync() == [master, slave], within_s)
    run.claim(is_so, f"{master} and {slave} are not the members after {within_s:g} s", "I59")
    await run.serves(master)


@contextmanager
def no_epoch(run: Unattended) -> Iterator[None]:
    """Check that no record comes into force."""
    before = len(run.pair.watch.records)
    yield
    run.claim(len(run.pair.watch.records) == before, "the members changed", "I22")


# ---- the learner steps in


async def slave_fails(run: Unattended) -> None:
    """No send fails. The slave returns as the learner, and stays one."""
    with two_copies(run), no_send_fails(run):
        await run.kill(SLAVE, power=run.rng.random() < 0.5)
        await members_are(run, MASTER, LEARNER)
    run.check_causes(MASTER, "slave_replaced", "slave_in_sync")
    with no_epoch(run):
        await run.up(SLAVE)
        await run.wait_healthy()
        await goes_on(run)


async def slave_fails_while_idle(run: Unattended) -> None:
    """Unlike a degrade, a replacement waits for no send, so that the next failover works."""
    await run.idle()
    await run.kill(SLAVE, power=True)
    await trio.sleep(TWO_COPIES_S)
    with two_copies(run):
        await run.kill(MASTER)
        await run.up(SLAVE)
        await members_are(run, LEARNER, SLAVE)


async def slave_disk_hangs(run: Unattended) -> None:
    with two_copies(run), no_send_fails(run):
        run.hang(SLAVE)
        await members_are(run, MASTER, LEARNER)


async def slave_cut_from_master(run: Unattended) -> None:
    with two_copies(run), no_send_fails(run):
        run.cut(MASTER, SLAVE)
        await members_are(run, MASTER, LEARNER)


async def slave_cut_from_nameservers(run: Unattended) -> None:
    """The slave still copies, but could not take over. The learner can, when the master ends."""
    with two_copies(run):
        with no_send_fails(run):
            run.cut(SLAVE, *run.rng.sample(NAMESERVERS, 2))
            await members_are(run, MASTER, LEARNER, REPLACED_S)
        with no_epoch(run):
            await trio.sleep(2 * REPLACED_S)
        await run.rng.choice((run.stop, run.kill))(MASTER)
        await members_are(run, LEARNER, SLAVE)


async def master_stops_beside_cut_slave(run: Unattended) -> None:
    """A stopping master does not wait to see whether its slave's cut lasts."""
    with two_copies(run):
        run.cut(SLAVE, *NAMESERVERS)
        await trio.sleep(3.5)
        await run.stop(MASTER)
        await members_are(run, LEARNER, SLAVE)


async def slave_is_fenced(run: Unattended) -> None:
    with two_copies(run), no_send_fails(run):
        await run.base.operator.send_action(SLAVE, "fence")
        await members_are(run, MASTER, LEARNER, REPLACED_S)
    await run.base.operator.send_action(SLAVE, "rejoin")


async def slave_disk_replaced(run: Unattended) -> None:
    """The new store is a learner like any other, so either may step in."""
    with two_copies(run):
        await run.kill(SLAVE)
        run.empty_disk(SLAVE)
        await run.up(SLAVE)
        await run.wait_healthy(TWO_COPIES_S)


async def master_then_successor(run: Unattended) -> None:
    """Two masters lose their power in turn, and the first has returned in between."""
    with two_copies(run):
        await run.kill(MASTER, power=True)
        await members_are(run, SLAVE, LEARNER)
        await run.up(MASTER)
        await trio.sleep(NEXT_FAILOVER_S)
        await run.kill(SLAVE, power=True)
        await members_are(run, LEARNER, MASTER)


async def successor_fails_soon(run: Unattended) -> None:
    """The second failover does not wait for the cooldown, but the third does (T7)."""
    await run.kill(MASTER)
    await members_are(run, SLAVE, LEARNER)
    await trio.sleep(run.rng.uniform(1.0, 6.0))
    await run.kill(SLAVE)
    await run.serves(LEARNER, DECIDED_S)
    second_at = trio.current_time()
    await run.up(MASTER)
    await members_are(run, LEARNER, MASTER, 2 * DECIDED_S)
    await trio.sleep(1.0)
    await run.kill(LEARNER)
    await run.idle()
    await run.refuses(second_at + BARRED_S - DECIDED_S - trio.current_time())
    await run.serves(MASTER, 2 * DECIDED_S)


async def dangerous_cut(run: Unattended) -> None:
    """The master keeps only the learner, which must not become a member. The slave takes over."""
    for name in (MASTER, LEARNER):
        run.cut(name, SLAVE, *NAMESERVERS)
    await run.serves(SLAVE)
    await run.stays(SLAVE)
    run.check_causes(MASTER)
    run.check_causes(LEARNER)


async def rolling_restart(run: Unattended) -> None:
    """Each replica stops cleanly in turn, and is no member by the time that its process ends."""
    with two_copies(run):
        for name in run.rng.sample(run.pair.broker_names, 3):
            await run.stop(name)
            members = run.pair.list_in_sync()
            run.claim(len(members) == 2, f"{name} has stopped, and left only {members}", "I59")
            await run.up(name)
            await run.wait_healthy()
            await trio.sleep(run.rng.uniform(0.5, 2.0))


async def slave_flaps(run: Unattended) -> None:
    """A replica that fails again and again causes one replacement."""
    with two_copies(run), no_send_fails(run):
        for _ in range(4):
            await run.kill(SLAVE)
            await trio.sleep(run.rng.choice((3.0, 4.0)))
            await run.up(SLAVE)
            await trio.sleep(run.rng.choice((0.5, 3.0)))
    run.check_causes(MASTER, "slave_replaced", "slave_in_sync")


async def both_stall(run: Unattended) -> None:
    """Two replicas that keep up only while they are learners do not take turns for long."""
    pair = run.pair
    before = len(pair.watch.records)
    end = trio.current_time() + 40.0
    while trio.current_time() < end:
        if await until(lambda: len(pair.list_in_sync()) == 2, 1.0):
            slave = pair.list_in_sync()[1]
            run.hang(slave)
            await until(lambda: slave not in pair.list_in_sync(), DECIDED_S)  # noqa: B023 -- awaited
            run.fix_disk(slave)
    changes = len(pair.watch.records) - before
    run.claim(changes <= 18, f"{changes} records came into force", "I22")


# ---- it does not


async def learner_fails(run: Unattended) -> None:
    """Whatever happens to the learner, no send waits for it and no member changes."""
    since = trio.current_time()
    with no_epoch(run):
        run.slow(LEARNER, 300.0)
        await goes_on(run)
        run.hang(LEARNER)
        await goes_on(run)
        run.fix_disk(LEARNER)
        run.freeze(LEARNER)
        await goes_on(run)
        run.thaw(LEARNER)
        await run.kill(LEARNER, power=True)
        await goes_on(run)
    for sent in run.acked(since, run.senders[0].name):
        run.claim(sent.ended - sent.began < UNDELAYED_S, f"{sent} was delayed", "I59")


async def no_learner_is_left(run: Unattended) -> None:
    """The master degrades as in a pair, and restores the learner when that returns."""
    await run.kill(LEARNER, power=True)
    await run.kill(SLAVE, power=True)
    await goes_on(run)
    run.check_causes(MASTER, "slave_gone")
    await run.up(LEARNER)
    await members_are(run, MASTER, LEARNER, 2 * DECIDED_S)


async def learner_is_no_better(run: Unattended) -> None:
    """A cut of both is no reason, even if the learner restarts or is heard again a bit earlier."""
    with no_epoch(run):
        for name in (SLAVE, LEARNER):
            run.cut(name, *NAMESERVERS)
        await trio.sleep(REPLACED_S)
        await run.kill(LEARNER)
        await run.up(LEARNER)
        await trio.sleep(REPLACED_S)
        for name in (LEARNER, SLAVE):
            run.heal(name, *NAMESERVERS)
            await trio.sleep(0.5)
        await trio.sleep(REPLACED_S)


async def learner_disk_hangs(run: Unattended) -> None:
    """A learner that responds but cannot copy is passed over, and no send fails for it."""
    run.hang(LEARNER)
    await trio.sleep(DECIDED_S)
    await run.kill(SLAVE)
    await goes_on(run)
    run.check_causes(MASTER, "slave_gone")


async def learner_disk_is_full(run: Unattended) -> None:
    disk = run.pair.node(LEARNER).disk
    run.fault("full", LEARNER)
    capacity_bytes = disk.capacity_bytes
    disk.capacity_bytes = disk.used_bytes
    await trio.sleep(DECIDED_S)
    await run.kill(SLAVE)
    await goes_on(run)
    run.check_causes(MASTER, "slave_gone")
    disk.capacity_bytes = capacity_bytes


async def only_two_copies(run: Unattended) -> None:
    """With `alone = "refuse"` the learner steps in, and without one sends are refused."""
    with two_copies(run):
        await run.kill(SLAVE)
        await members_are(run, MASTER, LEARNER)
        await run.kill(LEARNER)
        await trio.sleep(0.5)
        await run.refuses()
        await run.up(SLAVE)
        await members_are(run, MASTER, SLAVE, 2 * DECIDED_S)


async def both_members_fail(run: Unattended) -> None:
    """The learner may lack acknowledged messages, so it never takes over."""
    await run.kill(MASTER)
    await run.kill(SLAVE)
    await trio.sleep(0.5)
    await run.refuses(2 * DECIDED_S)
    run.check_causes(LEARNER)


async def paused(run: Unattended) -> None:
    """A pause at any one replica holds the learner back until it ends."""
    await run.pause(2 * DECIDED_S, [run.rng.choice(run.pair.broker_names)])
    await trio.sleep(0.5)
    await run.kill(SLAVE)
    with no_epoch(run):
        await trio.sleep(DECIDED_S)
    with two_copies(run):
        await members_are(run, MASTER, LEARNER, 2 * DECIDED_S)


async def nameservers_are_gone(run: Unattended) -> None:
    """Without most nameservers the master cannot tell a dead slave from one that took over."""
    for name in NAMESERVERS[:2]:
        await run.kill(name)
    await run.kill(SLAVE)
    await trio.sleep(0.5)
    with no_epoch(run):
        await run.refuses()


PLAYS: Final = (
    Play(slave_fails, changes_max=0),
    Play(slave_fails_while_idle, changes_max=1),
    Play(slave_disk_hangs, (TWO_DISKS,), changes_max=0),
    Play(slave_cut_from_master, changes_max=0),
    Play(slave_disk_replaced, changes_max=0),
    Play(master_then_successor, changes_max=2),
    Play(dangerous_cut, changes_max=1),
    Play(rolling_restart, changes_max=3),
    Play(slave_flaps, changes_max=0),
    Play(both_stall, (TWO_DISKS,), changes_max=0),
    Play(learner_fails, changes_max=0),
    Play(no_learner_is_left, changes_max=0),
    Play(learner_disk_hangs, changes_max=0),
    Play(learner_disk_is_full, changes_max=0),
    Play(only_two_copies, settings={"alone": "refuse"}, changes_max=0),
    Play(both_members_fail),
    Play(paused, changes_max=0),
    Play(nameservers_are_gone),
    Play(slave_cut_from_nameservers, changes_max=1),
    Play(master_stops_beside_cut_slave, changes_max=1),
    Play(slave_is_fenced, changes_max=0),
    Play(learner_is_no_better, changes_max=0),
    Play(successor_fails_soon, changes_max=3),
)

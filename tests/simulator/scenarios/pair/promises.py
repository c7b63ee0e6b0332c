"""Checks the table of guarantees in docs/operating/promises.md, one cell in each simulated run.

The seed picks the cell, which says what a pair in one mode (the row) does under one fault (the
column). The columns are the eight faults of `COURSES`, in that order:

    seed % 48 = 8 × row + column      rows D, C, B, A, D degraded, C degraded

Each run brings a pair into the mode of its row, causes one fault, and checks the cell: from when
until when sends are refused, which action ends that, and that no other send is refused. The
checkers of every run find lost messages. The seed also decides which broker comes back, and whether
one machine loses power or both.

`trouble` runs the pair under load, and judges it when its block ends. A failed `claim` violates
I19, recovery in time. The operator's actions are `promote` (become the master), `degrade`, and
`force` (promote although messages may be lost). `pair.fault` only records a fault.
"""

import errno
from collections.abc import Awaitable, Callable
from typing import Final, final

import trio

from broker_trio.model.codes import ResponseCode
from broker_trio.sim import promises
from broker_trio.sim.disk_faults import Kind
from broker_trio.sim.time import until
from broker_trio.sim.world import World
from tests.simulator.checkers.verdict import PassedRun, Violation
from tests.simulator.cluster.cluster import Plant, sound
from tests.simulator.cluster.history import AttemptOutcome, SendAttempt
from tests.simulator.cluster.pair import MODES, TWO_CACHES
from tests.simulator.cluster.pair_operator import HOST, RISK
from tests.simulator.scenarios.pair.run import PairRun, trouble

LEASE_S: Final = 6.0
# How long a new master waits if the old one could acknowledge alone: a lease, 2 % for clock drift,
# and a heartbeat.
WAIT_S: Final = 7.12
SLAVE_TIMEOUT_S: Final = 3.0
SLACK_S: Final = 1.5  # for requests, routes, and a client's next attempt
BACK_S: Final = 15.0  # a start, its epoch record, and the clients
DISK_KINDS: Final[tuple[Kind, ...]] = ("flush", "write")
ROWS: Final = ("D", "C", "B", "A", "D degraded", "C degraded")


async def pair_promises(world: World, *, plant: Plant = sound) -> PassedRun:
    """One fault in one mode: which sends are refused, for how long, and which messages are lost."""
    row, column = divmod(world.seed % (len(ROWS) * len(promises.FAULTS)), len(promises.FAULTS))
    fault = promises.FAULTS[column]
    world.log("cell", ROWS[row], fault)
    modes = tuple(mode for mode in MODES if mode.letter == ROWS[row][0])
    async with trouble(world, plant, modes=modes, on_call=False, light=True) as run:
        cell = Cell(run, degraded="degraded" in ROWS[row])
        if cell.degraded:
            await cell.degrade()
        await COURSES[fault](cell)
    return run.verdict


@final
class Cell:
    """One run of a cell: its pair, the faults and actions, and the checks of refusals and times."""

    def __init__(self, run: PairRun, *, degraded: bool) -> None:
        self.run = run
        self.pair = run.pair
        self.rng = run.rng
        self.network = run.world.network
        self.operator = run.operator
        self.degraded = degraded
        self.two = run.mode.copies == 2 and not degraded  # whether SEND_OK needs two copies
        self.master = run.master()
        self.slave = self.pair.other(self.master)

    # ---- checks

    def claim(self, holds: object, what: str) -> None:
        if not holds:
            raise Violation("I19", f"{self.run.mode.letter}, degraded {self.degraded}: {what}")

    def _list_attempts_since(self, since: float) -> list[SendAttempt]:
        """Attempts that began and ended since then, without those of too large bodies."""
        left_out = {AttemptOutcome.PENDING, AttemptOutcome.NOT_SENT}
        return [
            one
            for one in self.pair.history.sent
            if one.began >= since
            and one.outcome not in left_out
            and one.code != ResponseCode.MESSAGE_ILLEGAL
        ]

    async def nothing_refused(self, seconds: float) -> None:
        """Check that every send of the next seconds is acknowledged."""
        since = trio.current_time()
        await trio.sleep(seconds)
        sent = self._list_attempts_since(since)
        bad = [one for one in sent if one.outcome is not AttemptOutcome.ACKED]
        self.claim(not bad, f"refused within {seconds:g} s: {shown(bad)}")
        self.claim(len(sent) > seconds, f"{len(sent)} attempts within {seconds:g} s")

    async def writes(self, name: str, within_s: float, *, least_s: float = 0.0) -> None:
        """Check that a replica begins to write within `within_s`, and not before `least_s`."""
        begun = trio.current_time()
        writes = await until(lambda: self.pair.master_name() == name, within_s, 0.01)
        took = trio.current_time() - begun
        self.claim(writes, f"{name} does not write after {within_s:g} s")
        self.claim(took >= least_s, f"{name} wrote after {took:.3f} s, not {least_s:g}")

    async def acknowledged(self, within_s: float = BACK_S) -> None:
        """Check that a send is acknowledged within `within_s`."""
        begun = trio.current_time()

        def any_acked() -> bool:
            return any(
                one.outcome is AttemptOutcome.ACKED for one in self._list_attempts_since(begun)
            )

        done = await until(any_acked, within_s)
        last = [one.reason for one in self._list_attempts_since(begun)][-1:]
        self.claim(done, f"nothing acknowledged within {within_s:g} s; the last: {last}")

    async def never_writes(self, name: str, seconds: float) -> None:
        """Check that a replica does not write for some seconds."""
        until = trio.current_time() + seconds
        while trio.current_time() < until:
            self.claim(self.pair.master_name() != name, f"{name} writes")
            await trio.sleep(0.05)

    async def refused_after_a_lease(self) -> None:
        """Check that sends are acknowledged until about the end of the lease, and then refused."""
        cut = trio.current_time()
        await self.nothing_refused(LEASE_S - SLACK_S)
        await until(lambda: self.pair.master_name() != self.master, 2 * SLACK_S, 0.01)
        took = trio.current_time() - cut
        self.claim(took <= LEASE_S + 0.1, f"it wrote {took:.2f} s after its last nameserver")
        await self._expect_refusals("no lease")

    async def refused_without_slave(self) -> None:
        """Check that no send is acknowledged, and that none is appended after the slave timeout."""
        lost = trio.current_time()
        await trio.sleep(SLAVE_TIMEOUT_S + SLACK_S)
        late = [
            one
            for one in self._list_attempts_since(lost + 0.1)
            if one.outcome is AttemptOutcome.ACKED
        ]
        self.claim(not late, f"acknowledged with one copy: {shown(late)}")
        await self._expect_refusals("SLAVE_NOT_AVAILABLE", "no lease")

    async def _expect_refusals(self, *reasons: str) -> None:
        """Check that every send of a few seconds is refused before the append, for a reason."""
        parts = self.pair.parts(self.master)
        since = trio.current_time()
        end = parts.store.log.max_offset
        await trio.sleep(2 * SLACK_S)
        sent = self._list_attempts_since(since)
        refused = [one for one in sent if one.outcome is AttemptOutcome.REFUSED]
        other = [one for one in refused if not any(each in one.reason for each in reasons)]
        self.claim(sent and len(refused) == len(sent), f"not refused: {shown(sent)}")
        self.claim(not other, f"refused without {' or '.join(reasons)}: {shown(other)}")
        self.claim(parts.store.log.max_offset == end, "refused messages were appended")

    # ---- faults and actions

    async def degrade(self) -> None:
        """Kill the slave and let the master run degraded."""
        await self.pair.end(self.slave)
        await self.operator.send_action(self.master, "degrade")
        await self.writes(self.master, SLACK_S)
        await self.acknowledged()

    async def learner(self) -> None:
        """Start the slave of a degraded pair, and wait until it copies; it is not in sync yet."""
        await self.run.up(self.slave)
        follows = await until(lambda: self.pair.follows(self.slave), BACK_S, 0.01)
        self.claim(follows, f"{self.slave} does not follow after {BACK_S:g} s")

    def cut(self, *others: str) -> None:
        """Cut the master off from other hosts."""
        for other in others:
            self.pair.fault("cut", self.master, other)
            self.network.cut(self.master, other)

    async def promote(self) -> None:
        """Promote the slave, which writes at once if it has all messages, else after a wait."""
        await self.operator.promote(self.slave)
        if self.two:
            await self.writes(self.slave, SLAVE_TIMEOUT_S)
        else:
            await self.writes(self.slave, WAIT_S + SLACK_S)
        await self.acknowledged()

    async def only_by_an_accepted_loss(self) -> None:
        """Check that the slave of a degraded master can be promoted only with `--accept-loss`."""
        await self.run.up(self.slave)
        await self.operator.send_action(self.slave, "promote")
        await self.never_writes(self.slave, WAIT_S + SLACK_S)

    async def accept_loss(self) -> None:
        self.run.world.log("accepted", self.slave)
        self.pair.fault("accept-loss", self.slave)
        await self.operator.send_action(self.slave, "force", risk=RISK)
        await self.writes(self.slave, WAIT_S + SLACK_S)
        await self.acknowledged()


def shown(sent: list[SendAttempt]) -> str:
    """The last of these attempts and its response."""
    return "".join(f"{one}, {one.code} {one.reason}" for one in sent[-1:])


async def kill(cell: Cell) -> None:
    """Sends are refused until the master is back, or the slave promoted."""
    await cell.pair.end(cell.master, power=False)
    await _back_or_promoted(cell)


async def power(cell: Cell) -> None:
    """Like `kill`, but by a power loss, sometimes of both machines."""
    both = not cell.degraded and cell.rng.random() < 0.5
    await cell.pair.end(cell.master, power=True)
    if cell.degraded and cell.run.mode == TWO_CACHES:
        await cell.only_by_an_accepted_loss()
        await cell.run.up(cell.master)  # it lacks acknowledged messages, a loss that C allows
        return
    if not both:
        await _back_or_promoted(cell, is_back_empty=cell.run.mode == TWO_CACHES)
        return
    await cell.pair.end(cell.slave, power=True)
    await trio.sleep(SLACK_S)
    for name in cell.pair.broker_names:
        await cell.run.up(name)
    if cell.run.mode != TWO_CACHES:  # in C both logs may lack acknowledged messages
        await cell.acknowledged()


async def _back_or_promoted(cell: Cell, *, is_back_empty: bool = False) -> None:
    """A master that lost power with ASYNC_FLUSH counts as empty: its return ends no refusal."""
    if cell.degraded:
        await cell.only_by_an_accepted_loss()
    elif cell.rng.random() < 0.5:
        begun = trio.current_time()
        await cell.promote()
        took = trio.current_time() - begun
        cell.claim(cell.two or took >= WAIT_S, f"two masters: it wrote after {took:.3f} s")
    elif is_back_empty:
        await cell.run.up(cell.master)
        await cell.never_writes(cell.master, WAIT_S + SLACK_S)
        await cell.promote()
        return
    await cell.run.up(cell.master)
    await cell.acknowledged()


async def disk(cell: Cell) -> None:
    """The first error ends the master, and its disk is replaced by an empty one."""
    node = cell.pair.node(cell.master)
    kind = cell.rng.choice(DISK_KINDS)
    cell.pair.fault("eio", cell.master, kind, "commitlog")
    node.disk.faults.fail(kind, path="commitlog", number=errno.EIO, times=None)
    with trio.move_on_after(SLAVE_TIMEOUT_S):
        await node.stopped()
    cell.claim(cell.pair.store_failed(cell.master), f"{cell.master} goes on after EIO at {kind}")
    node.disk.faults.clear()
    cell.pair.fault("emptied", cell.master)
    node.disk.put_in(None)
    if cell.degraded:
        await cell.only_by_an_accepted_loss()
        await cell.accept_loss()
    else:
        await cell.promote()
    await cell.run.up(cell.master)
    await cell.acknowledged()


async def slave(cell: Cell) -> None:
    """The slave dies. Only a pair that needs two copies refuses, until a restart or `degrade`."""
    if cell.degraded:
        await cell.learner()
    loses_power = cell.rng.random() < 0.5
    await cell.pair.end(cell.slave, power=loses_power)
    if not cell.two:
        await cell.nothing_refused(LEASE_S)
        return
    await cell.refused_without_slave()
    if loses_power and cell.run.mode == TWO_CACHES:
        await _degrade_for_a_new_store(cell)
    else:
        await _slave_again(cell)


async def _degrade_for_a_new_store(cell: Cell) -> None:
    """Check that sends stay refused after the slave's return, until the master degrades.

    In mode C a power loss may take messages that the slave had confirmed. So it returns with a new
    identity, which does not count as in sync.
    """
    await cell.learner()
    await cell.refused_without_slave()
    await _degrade_master(cell)


async def _slave_again(cell: Cell) -> None:
    """End the refusals, either by degrading the master or by bringing the slave back."""
    if cell.rng.random() < 0.5:
        await _degrade_master(cell)
    else:
        cell.network.heal_all()
        await cell.run.up(cell.slave)
        await cell.acknowledged()


async def _degrade_master(cell: Cell) -> None:
    await cell.operator.send_action(cell.master, "degrade")
    await cell.writes(cell.master, SLACK_S)
    await cell.acknowledged(SLAVE_TIMEOUT_S)


async def between(cell: Cell) -> None:
    """Cut the replicas apart. The nameservers renew the lease, and the slave counts as lost."""
    if cell.degraded:
        await cell.learner()
    cell.cut(cell.slave)
    if cell.two:
        await cell.refused_without_slave()
        await _slave_again(cell)
        return
    await cell.nothing_refused(LEASE_S + SLACK_S)
    ends = [cell.pair.running_apps()[name].parts for name in (cell.master, cell.slave)]
    lag = [parts.store.log.max_offset for parts in ends if parts is not None]
    cell.claim(lag[0] > lag[1], f"the lag does not grow: {lag}")


async def nameservers(cell: Cell) -> None:
    """Cut the master off from most nameservers. It keeps its lease only if it has a slave."""
    names = cell.rng.sample(cell.pair.nameserver_names, cell.rng.choice((2, 3)))
    cell.cut(*names)
    if cell.degraded:
        await cell.refused_after_a_lease()
    else:
        await cell.nothing_refused(LEASE_S + SLACK_S)


async def both(cell: Cell) -> None:
    """The master is cut off from all others: it refuses, and the slave can be promoted."""
    if cell.degraded:
        await cell.learner()
    cell.cut(cell.slave, *cell.pair.nameserver_names, HOST)
    if cell.two:
        await cell.refused_without_slave()
        await trio.sleep(LEASE_S - SLAVE_TIMEOUT_S)
    else:
        await cell.refused_after_a_lease()
    if cell.degraded:
        await cell.operator.send_action(cell.slave, "promote")
        await cell.never_writes(cell.slave, WAIT_S + SLACK_S)
    else:
        await cell.promote()


async def clock(cell: Cell) -> None:
    """Wall clocks step, which does not matter to leases."""
    cell.run.delays = False  # delayed messages follow the wall clock
    for name in (cell.master, *cell.rng.sample(cell.pair.nameserver_names, 1)):
        cell.pair.fault("step", name)
        cell.pair.node(name).clock.step(cell.rng.choice((-3_600_000, 5_000, 86_400_000)))
    await cell.nothing_refused(LEASE_S + SLACK_S)


COURSES: Final[dict[str, Callable[[Cell], Awaitable[None]]]] = {
    promises.KILL: kill,
    promises.POWER: power,
    promises.DISK: disk,
    promises.SLAVE: slave,
    promises.BETWEEN: between,
    promises.NAMESERVERS: nameservers,
    promises.BOTH: both,
    promises.CLOCK: clock,
}

"""Runs a pair without an operator, with methods to inject faults and assert the outcome.

The pair is simulated and has automatic failover. A run goes:

    healthy pair ─▶ the script's faults ─▶ all repaired ─▶ healthy by itself ─▶ checkers of pairs

The seed selects the play. `MASTER` and `SLAVE` name the hosts by their initial roles. An operator
steps in only at the end, and only if the pair cannot recover by itself. The simulated scenarios of
automatic failover all call `perform`, which passes an `Unattended` to the script.

A failed check raises `Violation` with one of these invariants:

    I19   everything works again soon after the last fault
    I21   sends are acknowledged within 10 s, if an in-sync replica is able to be the master
    I22   no replica acts against the rules of automatic failover, as by ousting a healthy master

Besides the script's own checks, `FailoverWatch` tests I21 and I22 all the time, and `AddressWatch`
tests which host would hold the pair's floating IP address. At the end the checkers look for lost,
duplicated and undelivered messages.
"""

from collections.abc import Awaitable, Callable, Mapping, Sequence
from itertools import pairwise
from typing import Final, NamedTuple, final

import trio

from broker_trio.broker.failover.rules import BARRED_S
from broker_trio.model.addresses import BROKER_PORT, NAMESERVER_PORT
from broker_trio.model.codes import RequestCode
from broker_trio.model.pair import Cause, EpochRecord
from broker_trio.remoting.bridge import through
from broker_trio.remoting.client import RemotingClient
from broker_trio.sim.network import Blocking
from broker_trio.sim.time import until
from broker_trio.sim.world import World
from broker_trio.wire.bodies import pair as bodies
from broker_trio.wire.frames.command import Command, Serialize
from tests.simulator.checkers.verdict import PassedRun, Violation
from tests.simulator.cluster.address_watch import AddressWatch
from tests.simulator.cluster.cluster import Plant
from tests.simulator.cluster.copies_watch import CopiesWatch
from tests.simulator.cluster.direct_sender import RESPONSE_S, DirectSender
from tests.simulator.cluster.failover_watch import AVAILABLE_S, FailoverWatch
from tests.simulator.cluster.history import AttemptOutcome, SendAttempt
from tests.simulator.cluster.pair import BROKERS, NAME, SYNCHRONOUS, Mode, mode_of
from tests.simulator.cluster.pair_operator import HOST
from tests.simulator.cluster.server_files import give_files
from tests.simulator.scenarios.pair.run import ENDLESS, TOPIC, PairRun

MASTER, SLAVE = BROKERS
NAMESERVERS: Final = ("ns0", "ns1", "ns2")
WARM_S: Final = (3.0, 3.5)  # nameservers judge no master in their first three seconds
DECIDED_S: Final = 5.0  # an action that a fault causes has been taken by then
HEALTHY_S: Final = BARRED_S + 30.0  # `BARRED_S` is the cool-down between two failovers


@final
class Unattended:
    """A running pair with automatic failover, and the faults and checks that a script can use.

    One producer uses the real client and its routes. Each replica also gets direct sends.
    """

    def __init__(self, world: World, mode: Mode, plant: Plant, replicas: int = 2) -> None:
        self.base = base = PairRun(world, mode, plant, None, light=True, replicas=replicas)
        self.pair = base.pair
        self.rng = base.rng
        self.network = world.network
        self.producer = base.producers[world.rng("producer").choice((0, 1))]
        self.producer.send_timeout_s = RESPONSE_S
        base.producers = [self.producer]
        self.senders = [DirectSender(self.pair, name, TOPIC) for name in self.pair.broker_names]
        self.watch = FailoverWatch(self.pair)
        if replicas > 2:
            self.pair.watch.on_poll.append(CopiesWatch(self.pair, self.pair.broker_names).poll)

    # ---- load

    def send(self) -> None:
        """Begin to send, unless that is going on."""
        if not self.pair.node(self.producer.name).running:
            self.producer.go(ENDLESS)
        for sender in self.senders:
            sender.is_on = True
        # With this setting, a master never acknowledges without its slave.
        refuses = self.pair.settings[MASTER].get("alone") == "refuse"
        is_sync = self.pair.mode.copies == 2
        self.watch.expects_acks = self.pair.is_automatic and is_sync and not refuses

    async def idle(self) -> None:
        """Stop sending."""
        self.watch.expects_acks = False
        for sender in self.senders:
            sender.is_on = False
        self.producer.halt()
        await self.producer.done()
        await trio.sleep(0.2)

    # ---- faults and repairs

    def fault(self, *what: object) -> None:
        """Note a fault that the caller causes."""
        self.pair.fault(*what)
        self.watch.disturbed()

    async def kill(self, name: str, *, power: bool = False) -> None:
        """Stop a process, or with `power` its machine."""
        self.pair.kill(name, power=power)
        self.fix_disk(name)
        await self.pair.node(name).stopped()

    async def stop(self, name: str) -> None:
        """Stop a process cleanly. Its sender pauses, since sends would delay the shutdown."""
        self.fix_disk(name)
        self.pair.history.faults += 1
        senders = [one for one in self.senders if one.target == name and one.is_on]
        for sender in senders:
            sender.is_on = False
        await self.pair.stop(name)
        for sender in senders:
            sender.is_on = True
        self.watch.disturbed()

    async def up(self, name: str) -> None:
        """Start a process, unless it runs."""
        self.fix_disk(name)
        await self.base.up(name)

    def freeze(self, name: str) -> None:
        """Stop a process until `thaw`, as SIGSTOP does."""
        self.pair.history.faults += 1
        self.watch.disturbed()
        self.pair.node(name).freeze()

    def thaw(self, name: str) -> None:
        self.watch.disturbed()
        self.pair.node(name).thaw()

    def empty_disk(self, name: str) -> None:
        """Give a machine that is down a new disk."""
        self.fault("emptied", name)
        self.pair.node(name).disk.put_in(None)

    def hang(self, name: str) -> None:
        """Let a disk hang until it is fixed."""
        self.fault("hang", name)
        self.pair.node(name).disk.hang()

    def slow(self, name: str, factor: float) -> None:
        """Slow a disk down until it is fixed. An fsync takes up to 8 ms times `factor`."""
        self.fault("disk", name, factor)
        self.pair.node(name).disk.slow = factor

    def fix_disk(self, name: str) -> None:
        """Restore a hung or slow disk to its normal speed."""
        self.watch.disturbed()
        self.pair.node(name).disk.resume()
        self.pair.node(name).disk.slow = 1.0

    def cut(self, name: str, *others: str, one_way: bool = False) -> None:
        """Silence the network links from a host to others, and without `one_way` those back too."""
        for other in others:
            self.fault("cut", name, other)
            (self.network.cut_one_way if one_way else self.network.cut)(name, other)

    def isolate(self, name: str) -> None:
        """Cut a replica off from all servers. Clients still reach it."""
        self.cut(name, *self.pair.list_others(name), *NAMESERVERS)

    def block(self, name: str, how: Blocking = "drop", sources: Sequence[str] = ()) -> None:
        """Put a firewall in front of a replica's ports, against some hosts or all."""
        self.fault("block", name)
        self.network.block_ports(name, how, sources)

    def unblock(self, name: str) -> None:
        self.watch.disturbed()
        self.network.open_ports(name)

    def reject(self) -> None:
        """Refuse connections between the replicas, so that each takes the other for dead."""
        self.fault("connections refused", *BROKERS)
        self.network.reject(*BROKERS)

    def drop(self, name: str) -> None:
        """Reset a replica's connections to the nameservers."""
        self.fault("reset", name)
        for other in NAMESERVERS:
            self.network.reset(name, other)

    def heal(self, name: str, *others: str) -> None:
        """Repair the network links between a host and others."""
        self.watch.disturbed()
        for other in others:
            self.network.heal(name, other)

    async def pause(self, seconds: float, names: Sequence[str] = ()) -> None:
        """Pause automatic actions at these replicas, or at all, as `pair pause` does."""
        names = names or self.pair.broker_names
        self.fault("pause", *names)
        for name in names:
            if self.pair.node(name).alive and self.pair.node(name).disk.is_well:
                await self.base.operator.send_action(name, "suspend", for_ms=int(seconds * 1_000))

    async def proposal(self, name: str) -> EpochRecord:
        """Wait until a replica has saved a new epoch record but not sent it yet, and return it.

        The record is its proposal for the pair's next master and in-sync replicas.
        """
        saved = trio.Event()
        found = list[EpochRecord]()

        def poll() -> None:
            kept = self.pair.kept(name)
            if kept is not None and kept.proposed is not None:
                found.append(kept.proposed)
                saved.set()

        self.pair.watch.on_poll.append(poll)
        with trio.move_on_after(AVAILABLE_S):
            await saved.wait()
        self.pair.watch.on_poll.remove(poll)
        self.claim(found, f"{name} proposes nothing")
        return found[0]

    async def deliver(self, record: EpochRecord, name: str) -> None:
        """Bring an epoch record to one host, as the last message of its master that got through."""
        body = bodies.encode(bodies.Announcement(broker_name=NAME, record=record))
        command = Command(RequestCode.PAIR_RECORD, body=body, serialize=Serialize.CBOR)
        port = BROKER_PORT if name in self.pair.broker_names else NAMESERVER_PORT
        async with RemotingClient(through(self.network.host(HOST))) as client:
            response = await client.call(f"{name}:{port}", command)
        verdict = bodies.decode(response.body, bodies.EpochRecordResponse)
        self.claim(verdict.yes, f"{name} refuses the record: {verdict.why}")

    # ---- claims

    def claim(self, holds: object, what: str, invariant: str = "I21") -> None:
        """Raise `Violation` with the text `what` unless `holds` is true."""
        if not holds:
            raise Violation(invariant, f"{what}; {self.watch.describe_replicas()}")

    @property
    def changes(self) -> int:
        """Return how often the master has changed."""
        return sum(one.master != two.master for one, two in pairwise(self.pair.watch.records))

    def acked(self, since: float, sender: str = "") -> list[SendAttempt]:
        """Return the acknowledged sends that began since then, of one sender or of all."""
        return [
            one
            for one in self.pair.history.sent
            if one.began >= since
            and one.outcome is AttemptOutcome.ACKED
            and sender in {"", one.producer}
        ]

    async def serves(self, name: str, within_s: float = AVAILABLE_S) -> None:
        """Check that this replica becomes or stays the master, and acknowledges a send."""
        self.send()
        with trio.move_on_after(within_s) as limit:
            await until(lambda: self.pair.master_name() == name)
            since = trio.current_time()
            await until(lambda: self.acked(since) and self.pair.master_name() == name)
        self.claim(not limit.cancelled_caught, f"{name} does not serve after {within_s:g} s")

    async def stays(self, name: str, seconds: float = DECIDED_S) -> None:
        """Check that the master does not change for some time, and serves then."""
        before = self.changes
        await trio.sleep(seconds)
        self.claim(self.changes == before, f"{name} was replaced", "I22")
        await self.serves(name)

    async def refuses(self, seconds: float = DECIDED_S) -> None:
        """Check that the master does not change and nothing is acknowledged, for some time."""
        since = trio.current_time()
        before = self.changes
        await trio.sleep(seconds)
        self.claim(self.changes == before, "a replica took over that must not", "I22")
        self.claim(not self.acked(since), "a send was acknowledged", "I22")

    def check_causes(self, name: str, *causes: Cause) -> None:
        """Check the causes of all actions that this process took by itself.

        A cause is a name such as "master_dead". No `causes` means that it must not have acted.
        """
        found = self.watch.list_causes(name)
        self.claim(found == causes, f"{name} acted for {found}, not {causes}", "I22")

    async def wait_healthy(self, within_s: float = HEALTHY_S) -> None:
        """Check that the slave gets in sync again."""
        is_healthy = await until(self.pair.is_healthy, within_s)
        self.claim(is_healthy, f"the pair is not healthy after {within_s:g} s", "I19")

    async def recover(self) -> None:
        """Repair everything, and check that the pair recovers by itself if a replica may lead."""
        self.watch.disturbed()
        self.pair.healed()
        await self.pair.start()
        self.send()
        await trio.sleep(0.5)  # what the faults held back arrives
        if self.watch.expects_acks and any(map(self.watch.may_own, self.pair.broker_names)):
            await self.wait_healthy()


class Play(NamedTuple):
    """Holds a script, the modes in which it runs, and further keys of `[replication]`."""

    script: Callable[[Unattended], Awaitable[None]]
    modes: tuple[Mode, ...] = SYNCHRONOUS
    settings: Mapping[str, object] = {}
    changes_max: int | None = None  # how often the master may change until the pair is healthy
    has_files: bool = False  # whether the servers follow files, in which the script edits lists


async def perform(
    world: World, plant: Plant, plays: Sequence[Play], *, replicas: int = 2
) -> PassedRun:
    """Run the seed's play and judge it. Raises `Violation`.

    Consecutive seeds go through all plays, and then through all again in the next mode.
    """
    play = plays[world.seed % len(plays)]
    run = Unattended(world, mode_of(world, play.modes, len(plays)), plant, replicas)
    pair = run.pair
    world.log("play", play.script.__name__, pair.mode.letter)
    for keys in pair.settings.values():
        keys.update(play.settings, takeover="auto")
    if play.has_files:
        give_files(pair)
    async with trio.open_nursery() as nursery:
        await pair.wait_healthy()
        pair.watch.on_poll.append(run.watch.poll)
        nursery.start_soon(pair.watch.run)
        run.base.consumers[0].go()
        async with trio.open_nursery() as tasks:
            for name, sender in zip(pair.broker_names, run.senders, strict=True):
                tasks.start_soon(sender.run)
                tasks.start_soon(AddressWatch(pair, name).run)
            run.send()
            await trio.sleep(run.rng.uniform(*WARM_S))
            await play.script(run)
            await run.recover()
            tasks.cancel_scope.cancel()
        is_steady = play.changes_max is None or run.changes <= play.changes_max
        run.claim(is_steady, f"the master changed {run.changes} times", "I22")
        pair.watch.on_poll.remove(run.watch.poll)
        await run.base.conclude()
        nursery.cancel_scope.cancel()
    return run.base.verdict

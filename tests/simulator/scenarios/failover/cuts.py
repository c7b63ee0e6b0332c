"""Holds a cut of the network for good, and demands the promise of automatic failover.

Other scenarios repair their faults, so a pair that is stuck until the repair passes them. This one
never repairs: like the liveness mode of TigerBeetle's simulator, it demands progress from what is
left. The promise is that of docs/internals/failover-rules.md, and the seed picks the case:

    healthy pair ─▶ the cut ─▶ perhaps a replica's outage ─▶ 15 s ─▶ sends through each nameserver
                 ─▶ the advice of `pair status` ─▶ nothing acknowledged is missing

With three replicas, the members must then also be two that can serve, wherever there are two.

The command `cuts` runs all cases of a pair, and as many of three replicas. Meanwhile
`FailoverWatch` objects to any automatic action of a replica that cannot serve against one that can.

A cut has 28 variations: no outage, or a kill, clean stop or freeze of either replica; an idle pair
or sends; drops or resets. Each cut runs with one that its seed draws, and the 24 cuts of one host
or one link run with all. The seed also draws when the outage begins and how long it lasts. A run
goes on for 17 s after the last fault, and one in a hundred for two minutes more. Clients and the
operator are never cut off. Nobody consumes: each acknowledged message is looked up in the last
master's log.
"""

from itertools import cycle
from typing import Final, final

import trio

from broker_trio.remoting.bridge import through
from broker_trio.remoting.client import RemotingClient
from broker_trio.sim.world import World
from broker_trio.wire.records.record import decode_record
from tests.simulator.checkers.verdict import PassedRun, judge
from tests.simulator.cluster.cluster import Plant, sound
from tests.simulator.cluster.direct_sender import RESPONSE_S, RoutedSender
from tests.simulator.cluster.pair import SYNCHRONOUS, mode_of
from tests.simulator.scenarios.failover.cut_advice import check_advice, check_not_ok
from tests.simulator.scenarios.failover.cut_cases import (
    CASES,
    Cut,
    ReplicaOutage,
    Variation,
    draw_case_of_three,
)
from tests.simulator.scenarios.failover.run import NAMESERVERS, WARM_S, Unattended
from tests.simulator.scenarios.pair.run import TOPIC

PROMISED_S: Final = 15.0
CHANGES_MAX: Final = 2
EPOCHS_MAX: Final = 6  # also those that were only proposed
# How long the cut lasts before an outage, and how long that lasts. Most times are near a moment at
# which a rule decides. The longest one shows that the promise also holds in between.
BEFORE_OUTAGE_S: Final = (0.0, 0.0, 0.4, 1.2, 2.1, 3.5, 5.0, 7.0, PROMISED_S)
OUTAGE_S: Final = (0.2, 1.0, 1.0, 2.5, 3.5, 5.0, 5.0, 8.0, PROMISED_S)
HELD_S: Final = 2.0  # how long the cut is held after the promised time
# A few runs outlast the cooldown of a failover, and the registration of an unheard broker.
LONG_HELD_S: Final = 130.0
LONG_SHARE: Final = 0.01
RECORD_BYTES_MAX: Final = 512
RETRY_S: Final = 0.3
NOTICED_S: Final = 4.5  # after a fault, by when `pair status` must have noticed it
WATCH_S: Final = 0.25  # Few messages are written, and each change of role is watched anyway.


async def pair_auto_cuts(world: World, *, plant: Plant = sound) -> PassedRun:
    """Any connections are blocked for good: sends succeed while a replica can serve."""
    case = CASES[world.seed % len(CASES)]
    return await hold(world, case.cut, case.vary(world.rng("variation")), plant)


async def three_cuts(world: World, *, plant: Plant = sound) -> PassedRun:
    """Connections of three replicas are blocked for good: two that can serve are in sync."""
    case = draw_case_of_three(world.seed, world.rng("cut"))
    return await hold(world, case.cut, case.vary(world.rng("variation")), plant, replicas=3)


async def hold(
    world: World,
    cut: Cut,
    variation: Variation,
    plant: Plant = sound,
    *,
    held_s: float = 0.0,
    replicas: int = 2,
) -> PassedRun:
    """Run one case and judge it. The seed draws `held_s` if it is 0. Raises `Violation`."""
    run = Unattended(world, mode_of(world, SYNCHRONOUS), plant, replicas)
    pair = run.pair
    world.log("case", *map(str, cut), variation.outage, variation.has_sends, variation.blocking)
    for keys in pair.settings.values():
        keys.update(takeover="auto")
    world.network.chunked = 0.0  # Partial reads cost time, and other scenarios have them.
    held_s = held_s or (LONG_HELD_S if run.rng.random() < LONG_SHARE else HELD_S)
    await pair.wait_healthy()
    pair.watch.on_poll.append(run.watch.poll)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(pair.watch.run, WATCH_S)
        async with RemotingClient(through(world.network.host(RoutedSender.name))) as client:
            await HeldCut(run, RoutedSender(pair, TOPIC, client), cut, variation).play(held_s)
        nursery.cancel_scope.cancel()
    return await judge_messages(run)


@final
class HeldCut:
    """Plays one case on a healthy pair."""

    def __init__(
        self, run: Unattended, sender: RoutedSender, cut: Cut, variation: Variation
    ) -> None:
        self._run = run
        self._sender = sender
        self._hosts = run.pair.broker_names
        self._cut = cut
        self._variation = variation
        self._may_check_advice = False  # once in each wait, while sends fail

    async def play(self, held_s: float) -> None:
        """Raises `Violation`."""
        run = self._run
        await self._sender.create_topic()
        await trio.sleep(run.rng.uniform(*WARM_S))
        first_counter = self._find_highest_counter()
        async with trio.open_nursery() as nursery:
            if self._variation.has_sends:
                nursery.start_soon(self._keep_sending)
                await trio.sleep(run.rng.uniform(0.0, RETRY_S))
            for source, target in self._cut:
                run.block(target, self._variation.blocking, [source])
            if self._variation.outage is not None:
                await self._wait(run.rng.choice(BEFORE_OUTAGE_S))
                await self._cause(self._variation.outage)
            await self._wait(PROMISED_S)
            await self._hold(held_s)
            nursery.cancel_scope.cancel()
        run.claim(run.changes <= CHANGES_MAX, f"the master changed {run.changes} times", "I22")
        epochs = self._find_highest_counter() - first_counter
        epochs_max = EPOCHS_MAX * (len(self._hosts) - 1)  # A replacement takes two.
        run.claim(epochs <= epochs_max, f"the replicas made {epochs} epochs", "I22")
        if len(self._hosts) == 2:  # Its expectations of tickets and commands are those of a pair.
            await check_advice(run, self._sender, self._cut)

    def _find_highest_counter(self) -> int:
        states = map(self._run.pair.kept, self._hosts)
        return max(state.promised.counter for state in states if state is not None)

    # ---- faults

    async def _cause(self, outage: ReplicaOutage) -> None:
        run = self._run
        seconds = run.rng.choice(OUTAGE_S)
        if outage.kind == "freeze":
            run.freeze(outage.host)
            await self._wait(seconds)
            run.thaw(outage.host)
            return
        await (run.kill if outage.kind == "restart" else run.stop)(outage.host)
        await self._wait(seconds)
        run.pair.begin(outage.host)
        run.watch.disturbed()

    async def _keep_sending(self) -> None:
        run = self._run
        for nameserver in cycle(NAMESERVERS):
            has_failed = await self._sender.send_through(nameserver)
            if has_failed and run.watch.undisturbed_s > NOTICED_S and self._may_check_advice:
                self._may_check_advice = False
                await check_not_ok(run, self._sender, nameserver)
            await trio.sleep(run.rng.uniform(RETRY_S, 2 * RETRY_S))

    # ---- the promise

    def _list_promised_nameservers(self) -> list[str]:
        """Return the nameservers through which sends must succeed now.

        Where the nameservers hear both replicas and reach neither, that is no evidence.
        """
        watch = self._run.watch
        running = [name for name in self._hosts if watch.is_running(name)]
        is_promised = any(map(watch.can_serve, self._hosts)) or (
            running == self._hosts and all(map(watch.is_heard, self._hosts))
        )
        if not is_promised:
            return []
        replicas = {name: self._run.pair.replica(name) for name in running}
        naming = [name for name, one in replicas.items() if one is None or not one.is_spare]
        return [one for one in NAMESERVERS if any(watch.hears(one, name) for name in naming)]

    async def _wait(self, seconds: float) -> None:
        """Let time pass after a fault. If that is the promised time, check the promise."""
        if seconds < PROMISED_S:
            await trio.sleep(seconds + self._run.rng.uniform(0.0, 0.02))
            return
        deadline = trio.current_time() + PROMISED_S
        self._may_check_advice = True
        await trio.sleep_until(deadline - RESPONSE_S)  # An idle pair stays idle until then.
        self._may_check_advice = False
        async with trio.open_nursery() as nursery:
            for nameserver in self._list_promised_nameservers():
                nursery.start_soon(self._send_until, nameserver, deadline)
        await trio.sleep_until(deadline)
        self._check_master()
        if len(self._hosts) > 2:
            self._check_slave()

    async def _send_until(self, nameserver: str, deadline: float) -> None:
        problem = "no response"
        with trio.move_on_at(deadline):
            while True:
                problem = await self._sender.send_through(nameserver)
                if not problem:
                    break
                await trio.sleep(RETRY_S)
        self._run.claim(
            not problem, f"{PROMISED_S:g} s after the fault, sends via {nameserver} fail: {problem}"
        )

    async def _hold(self, seconds: float) -> None:
        """Check that the pair has come to rest: the master stays, and every send succeeds."""
        run = self._run
        changes = run.changes
        members = self._list_serving_members()
        end = trio.current_time() + seconds
        while trio.current_time() < end:
            await trio.sleep(HELD_S)
            for nameserver in self._list_promised_nameservers():
                problem = await self._sender.send_through(nameserver)
                run.claim(not problem, f"sends via {nameserver} fail again: {problem}")
        if any(map(run.watch.can_serve, self._hosts)):
            run.claim(run.changes == changes, "the master changed after the promised time", "I22")
        if len(members) == 2:
            is_same = self._list_serving_members() == members
            run.claim(is_same, f"{members} did not stay the members", "I22")

    def _list_serving_members(self) -> list[str]:
        return [name for name in self._run.pair.list_in_sync() if self._run.watch.can_serve(name)]

    def _check_master(self) -> None:
        """Check that a master which cannot serve has handed over to a replica that can."""
        run = self._run
        able = [name for name in self._hosts if run.watch.can_serve(name)]
        master = run.pair.master_name()
        run.claim(not able or master in able, f"{able} can serve, but the master is {master!r}")

    def _check_slave(self) -> None:
        """Check that the slave can serve, if any replica could that the master can work with."""
        watch = self._run.watch
        members = self._list_serving_members()
        if not members:
            return
        master = members[0]
        able = [
            name
            for name in self._run.pair.list_others(master)
            if watch.is_running(name)
            and watch.is_connected(name)
            and watch.are_joined(master, name)
        ]
        text = f"{able} could serve beside {master}, but no slave can"
        self._run.claim(len(members) == 2 or not able, text, "I59")


async def judge_messages(run: Unattended) -> PassedRun:
    """Check that the last master has each acknowledged message where its receipt says."""
    pair = run.pair
    last = max(pair.watch.records)
    replicas = {name: pair.replica(name) for name in pair.broker_names}
    (master,) = (name for name, one in replicas.items() if one and one.store_id == last.master)
    store = pair.parts(master).store
    acked = run.acked(since=0.0)
    for sent in acked:
        found = await store.log.read(sent.physical_offset, RECORD_BYTES_MAX)
        is_kept = len(found) > 0 and decode_record(bytes(found), 0).body == sent.body
        run.claim(is_kept, f"{master} lacks {sent}", "I1")
    return judge(pair.history, [])._replace(stored=len(acked))

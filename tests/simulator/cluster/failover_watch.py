"""Checks that a simulated pair fails over by itself when it must, and only then.

The two invariants, by their numbers in tests/simulator/invariants.py, are:

    I21   sends are acknowledged within 10 s of the last fault or repair, if a member may lead
    I22   no replica takes over from a healthy master, or degrades unheard

*Unheard* means without reaching a majority of the nameservers. A replica fails over or degrades by
proposing an epoch record. The *autopilot* is the part of a broker that decides.

The failover scenarios call `poll` many times a second. The watch judges by the true state of links,
disks and processes, which no replica knows. It trusts the replicas only about an operator's pause
of automatic failover (rule T9) and the cool-down after a failover (T7), whose lengths
scenarios/failover/courses.py checks. While a firewall is in place, the scenario decides whether
and when sends must succeed.

A replica's `Machine` is its failover state machine. In an epoch record, `prev` is the epoch that it
follows, `min` the copies that an acknowledgement needs, and `floor` the oldest epoch whose members
hold all acknowledged messages. `handover` marks a planned switchover.
"""

from collections import defaultdict
from typing import Final, final

import trio

from broker_trio.broker.failover.autopilot import Autopilot
from broker_trio.broker.pair.machine import NEVER, Machine
from broker_trio.model.pair import NO_EPOCH, NO_EPOCH_RECORD, Epoch, EpochRecord, majority
from tests.simulator.checkers.verdict import Violation
from tests.simulator.cluster.history import AttemptOutcome
from tests.simulator.cluster.pair import NAME, Pair

AVAILABLE_S: Final = 10.0
KNOWN_S: Final = 2.5  # a request may hang for a second, and its response counts for another
RENEWED_S: Final = 1.0  # a lease counts as fresh for this long after its renewal
# Work that a cut link or hung disk delayed may finish up to this time after the repair.
LATE_S: Final = 0.5
RESTART_S: Final = 60.0  # A replica that is away for longer is not "only restarting".


@final
class FailoverWatch:
    """Watches a pair under `takeover = "auto"`. Scenarios call `disturbed` at each step."""

    def __init__(self, pair: Pair) -> None:
        self._pair = pair
        self.expects_acks = False  # set by the scenario while it sends and I21 applies
        self.has_operator = False  # If True, proposals are not checked: an operator may make them.
        self._waits_since = self._disturbed_at = trio.current_time()
        self._healthy_since: dict[tuple[str, str], float] = {}  # by host and source of the lease
        self._heard_at = defaultdict[str, float](lambda: NEVER)
        self._slow_at = defaultdict[str, float](lambda: NEVER)
        self._even_at = defaultdict[str, float](lambda: NEVER)  # when last not outclassed
        self._worked_at = defaultdict[str, float](lambda: NEVER)
        self._proposed: set[Epoch] = set()
        self._accepted: set[Epoch] = set()
        self._causes: dict[Autopilot, dict[int, str]] = {}  # of its proposals, by epoch counter

    @property
    def _needed(self) -> int:
        return majority(len(self._pair.nameserver_names))

    def disturbed(self) -> None:
        """Note that a fault begins or ends now."""
        self._waits_since = self._disturbed_at = trio.current_time()

    @property
    def undisturbed_s(self) -> float:
        return trio.current_time() - self._disturbed_at

    def poll(self) -> None:
        """Check once. Raises `Violation`."""
        now = trio.current_time()
        pair = self._pair
        replicas = {name: pair.replica(name) for name in pair.broker_names}
        machines = {name: one.machine for name, one in replicas.items() if one is not None}
        for name in pair.broker_names:
            self._note_links(name, machines.get(name), now)
            self._note_proposed_action(name)
        for name, machine in machines.items():
            if machine.state.proposed is not None and not self.has_operator:
                self._check_proposal(name, machine.state.proposed, now)
        expects_acks = self.expects_acks and not pair.world.network.has_firewall
        # The time allowed by I21 runs only while the scenario sends and some replica must serve.
        if not (expects_acks and any(self._must_serve(name, now) for name in machines)):
            self._waits_since = now
        elif now - self._waits_since > AVAILABLE_S:
            self._check_acknowledged(now)

    # ---- the truth

    def _records(self, name: str) -> list[EpochRecord]:
        """Return the records of the nameservers that kept them and can talk with this host."""
        pair = self._pair
        return [
            app.epoch_service.epoch_table.record(NAME) or NO_EPOCH_RECORD
            for host, app in pair.nameserver_apps.items()
            if host in pair.nameserver_names
            and pair.node(host).alive
            and not app.epoch_service.epoch_table.forgot
            and self.hears(host, name)
        ]

    def _connects(self, source: str, target: str) -> bool:
        network = self._pair.world.network
        return not network.is_cut(source, target) and not network.is_blocked(source, target)

    def hears(self, nameserver: str, name: str) -> bool:
        """Return whether the network lets a replica's requests through to a nameserver."""
        return self._connects(name, nameserver)

    def is_heard(self, name: str) -> bool:
        """Return whether the network lets a replica's requests through to a majority."""
        return sum(self.hears(one, name) for one in self._pair.nameserver_names) >= self._needed

    def is_running(self, name: str) -> bool:
        node = self._pair.node(name)
        return node.alive and not node.is_frozen

    def is_connected(self, name: str) -> bool:
        """Return whether a majority of the nameservers can both hear a host and reach it."""
        pair = self._pair
        count = sum(
            pair.node(one).alive and self.hears(one, name) and self._connects(one, name)
            for one in pair.nameserver_names
        )
        return count >= self._needed

    def are_joined(self, one: str, other: str) -> bool:
        """Return whether each of two hosts can connect to the other."""
        return self._connects(one, other) and self._connects(other, one)

    def can_serve(self, name: str) -> bool:
        """Return whether this host's replica can serve, in the words of the promise."""
        return self.is_running(name) and self.is_connected(name) and self.may_own(name)

    def may_own(self, name: str) -> bool:
        """Return whether this host's replica could be the master.

        It must be a running member with a good disk, and be neither stopping nor `fenced`
        (forbidden to become master). A majority of the nameservers must also accept it. One does
        if the replica's epoch is not below the `floor` of its record, or that names it as master.
        """
        state = self._pair.kept(name)
        node = self._pair.node(name)
        if state is None or state.fenced or not node.disk.is_well or node.stopping.is_set():
            return False
        accepting = sum(
            state.established.epoch >= one.floor or one.master == state.store_id
            for one in self._records(name)
        )
        return state.store_id in state.established.members and accepting >= self._needed

    def autopilot(self, name: str) -> Autopilot | None:
        """Return the autopilot that runs on this host, if there is one."""
        pairing = self._pair.parts(name).pairing if self._pair.replica(name) else None
        return None if pairing is None else pairing.autopilot

    def _note_proposed_action(self, name: str) -> None:
        pilot = self.autopilot(name)
        if pilot is not None and pilot.proposed is not None and pilot.proposed.cause:
            self._causes.setdefault(pilot, {})[pilot.proposed.epoch.counter] = pilot.proposed.cause

    def list_causes(self, name: str) -> tuple[str, ...]:
        """Return why this process has acted by itself, even if its proposal was not established."""
        pilot = self.autopilot(name)
        if pilot is None:
            return ()
        self._note_proposed_action(name)
        established = {one.epoch: one.cause for one in pilot.status().actions}
        return tuple(
            cause for _, cause in sorted((self._causes.get(pilot, {}) | established).items())
        )

    def _is_outclassed(self, name: str) -> bool:
        """Return whether the network lets the other replica serve, and this one not."""
        return not self.is_connected(name) and self.is_connected(self._pair.other(name))

    def _note_links(self, name: str, machine: Machine | None, now: float) -> None:
        """Note whether a host reaches a majority, has a good disk, and is a healthy master.

        A master is healthy while it runs with a good disk, is not stopping, and has a fresh lease
        and a working link to its slave or to a majority. These two sources are timed separately in
        `_healthy_since`. A master that is `_outclassed` is not healthy. `machine` is None if the
        host's broker does not run.
        """
        pair = self._pair
        node = self._pair.node(name)
        is_heard = len(self._records(name)) >= self._needed
        if is_heard:
            self._heard_at[name] = now
        if not node.disk.is_well or node.is_frozen:
            self._slow_at[name] = now
        elif node.alive:
            self._worked_at[name] = now
        leases = {"slave": False, "nameservers": False}
        if not self._is_outclassed(name):
            self._even_at[name] = now
        is_well = node.disk.is_well and self.is_running(name) and self._even_at[name] == now
        if machine is not None and machine.is_master and is_well:
            fresh = now + machine.timing.lease_s - RENEWED_S
            is_joined = self.are_joined(name, pair.other(name))
            leases["slave"] = is_joined and machine.lease_until > fresh
            leases["nameservers"] = is_heard and machine.nameservers_until > fresh
        for source, holds in leases.items():
            if holds and not node.stopping.is_set():
                self._healthy_since.setdefault((name, source), now)
            else:
                self._healthy_since.pop((name, source), None)

    # ---- I22

    def _check_proposal(self, name: str, record: EpochRecord, now: float) -> None:
        """Judge an epoch record when it is made, and again when a nameserver first holds it."""
        # A planned switchover and a new pair's first record need no failure as their reason.
        if record.is_switchover or record.prev == NO_EPOCH:
            return
        if record.epoch not in self._proposed:
            self._proposed.add(record.epoch)
            # If the host's disk was slow just now, the replica may have decided long before the
            # record appears. The present state then says nothing about its reason.
            if now - self._slow_at[name] > KNOWN_S:
                self._check_reason(name, record, now)
        if record.epoch not in self._accepted and record in self._records(name):
            self._accepted.add(record.epoch)
            # Right after a repair, a record may arrive that the fault had only delayed.
            if now - self._disturbed_at > LATE_S:
                self._check_no_healthy_master(name, record, now)

    def _check_reason(self, name: str, record: EpochRecord, now: float) -> None:
        unheard_s = now - self._heard_at[name]
        before = self._pair.watch.records.get(record.prev)
        if record.prev.master != record.master:
            self._check_no_healthy_master(name, record, now)
            self._check_no_harm(name, f"takes over in epoch {record.epoch}", now)
        elif before and record.min < before.record.min:
            action = f"degrades in epoch {record.epoch}"
            self._check_no_harm(name, action, now)
            if unheard_s > RENEWED_S + LATE_S:
                text = f"{name} {action}, and has reached no majority for {unheard_s:.1f} s"
                raise Violation("I22", text)

    def _check_no_harm(self, name: str, action: str, now: float) -> None:
        """Check that an outclassed replica waits for the other, unless that is gone for good."""
        outclassed_s = now - self._even_at[name]
        other = self._pair.other(name)
        is_gone = now - self._worked_at[other] > RESTART_S - KNOWN_S
        if outclassed_s > LATE_S and not is_gone:
            text = f"{name} {action}, but for {outclassed_s:.1f} s only {other} is connected"
            raise Violation("I22", text)

    def _check_no_healthy_master(self, name: str, record: EpochRecord, now: float) -> None:
        for (master, source), since in self._healthy_since.items():
            if master != name and now - since > KNOWN_S:
                raise Violation(
                    "I22",
                    f"{name} takes over in epoch {record.epoch}, and {master} has had its lease, "
                    f"its disk and a connection to its {source} for {now - since:.1f} s",
                )

    # ---- I21

    def _must_serve(self, name: str, now: float) -> bool:
        """Whether this replica could be the master, and no pause or cool-down holds it back."""
        pilot = self.autopilot(name)
        if pilot is None or not self.may_own(name):
            return False
        found = pilot.describe_situation(now)
        proposed = found.state.proposed
        # The cool-down (`barred_s`) excuses only a replica that needs a failover to serve: one that
        # does not lead, or whose switchover is unfinished. A pause (`paused_s`) excuses any.
        must_take_over = not found.leads or (proposed is not None and proposed.is_switchover)
        return found.paused_s <= 0 and not (must_take_over and found.barred_s > 0)

    def _check_acknowledged(self, now: float) -> None:
        sent = self._pair.history.sent
        acked = [one.ended for one in sent if one.outcome is AttemptOutcome.ACKED]
        self._waits_since = max([self._waits_since, *acked])
        if now - self._waits_since > AVAILABLE_S:
            raise Violation(
                "I21", f"nothing acknowledged for {AVAILABLE_S:g} s; {self.describe_replicas()}"
            )

    def describe_replicas(self) -> str:
        """Return what each running replica would do and why it does not, for a violation."""
        lines = []
        for name in self._pair.broker_names:
            replica = self._pair.replica(name)
            if replica is not None:
                status = replica.status()
                plan = status.failover
                why = "" if plan is None else f", would {plan.would}, but {plan.obstacle}"
                lines.append(f"{name} is {status.state} in epoch {replica.epoch}{why}")
        return "; ".join(lines)

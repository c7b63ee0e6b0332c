"""Decides from the cluster's state whether it is safe to run a drill. No I/O.

The cluster must be able to survive the drill's fault. run/preconditions.py collects the
`StateBefore` and calls `safety_checks_of`, both for `drill plan` and at the start of a drill.

Each safety check has a name, a result, and the fact that was found. One that fails refuses the
drill (exit code 3) before anything is changed. A replica is named NAME/ID, as in `broker-a/1`, and
a *freeze* is a time window in which the operator allows no drills.
"""

from collections.abc import Sequence
from datetime import UTC, datetime
from typing import Final, NamedTuple

from broker_trio.client.admin.pairs.verdict import verdict
from broker_trio.client.admin.pairs.view import PairView, label, role_text
from broker_trio.model.addresses import host_of
from broker_trio.model.pair import MemberStatus, PairState
from broker_trio.ops.drill.catalogue import CUT_OFF, Drill
from broker_trio.ops.drill.records import DrillSafetyCheck

# The names of checks, which plans print and other modules look for.
NAMED: Final = "the cluster is named"
CALM: Final = "no alert fires"
LEDGER: Final = "the ledger outlives the fault"
PROXIES: Final = "another proxy stays"
PAIR_ADDRESS: Final = "the pair's address is in use"
LEARNER: Final = "the drill suits the number of replicas"
UNPAUSED: Final = "the pair is not paused"
WATCHED: Final = "the page can be seen"
UNASKED: Final = "not asked: no Prometheus was named"  # the fact of `CALM` if alerts were not read


class StateBefore(NamedTuple):
    """The state of the cluster before the drill. `alerts` None: no Prometheus was given."""

    cluster: str
    replicas: dict[str, MemberStatus]  # by NAME/ID
    nameservers: dict[str, str]  # by address: the master that it shows, "" for none or no response
    # nameservers that have lost their records of who is each pair's master
    forgot: Sequence[str] = ()
    alerts: Sequence[str] | None = None  # names that fire now
    running: str = ""  # another drill
    freeze: Sequence[str] = ()  # windows without drills
    now_ms: int = 0
    ledger_host: str = ""  # empty: that of the first nameserver
    proxies: Sequence[str] = ()  # addresses of those that send heartbeats
    pair_address: bool = False  # the ledger is to use the pair's floating or load balancer address


def safety_checks_of(drill: Drill, seen: StateBefore, confirm: str) -> list[DrillSafetyCheck]:
    """Return all safety checks of this drill, passed or failed."""
    return [
        _check_confirmation(seen, confirm),
        DrillSafetyCheck("no other drill", not seen.running, seen.running or "no other drill runs"),
        _freeze(seen),
        _pair(seen),
        *_check_learner(drill, seen),
        *_check_pauses(seen),
        _nameservers(drill, seen),
        *_proxies(drill, seen),
        *_pair_address(drill, seen),
        _ledger(drill, seen),
        _alerts(seen),
        *_check_prometheus(drill, seen),
    ]


def refused_by(checks: Sequence[DrillSafetyCheck]) -> list[DrillSafetyCheck]:
    """The safety checks that fail."""
    return [check for check in checks if not check.ok]


def roles(replicas: dict[str, MemberStatus]) -> tuple[str, str]:
    """NAME/ID of the master and of its in-sync slave; "" where there is none."""
    master = PairView.of("", replicas.values()).master
    slave = next((name for name, one in replicas.items() if one.state == PairState.SLAVE), "")
    return label(master) if master is not None else "", slave


def find_learner(replicas: dict[str, MemberStatus]) -> str:
    """NAME/ID of a learner that would step in for the master or the slave; "" for none."""
    master = PairView.of("", replicas.values()).master
    if (
        master is None
        or not master.has_third_replica
        or master.mode != "sync"
        or not master.failover
    ):
        return ""
    return next((name for name, one in replicas.items() if one.state == PairState.LEARNER), "")


def _check_learner(drill: Drill, seen: StateBefore) -> list[DrillSafetyCheck]:
    """Check for a learner, if the drill needs one or is about a pair that has none."""
    learner = find_learner(seen.replicas)
    if drill.learner and learner:
        return [DrillSafetyCheck(LEARNER, ok=True, fact=f"{learner} is the learner")]
    if drill.learner:
        fact = f"{drill.name} needs a third replica, synchronous replication and automatic failover"
        return [DrillSafetyCheck(LEARNER, ok=False, fact=fact)]
    if drill.learner is False and learner:
        fact = f"{drill.name} is for a master without a second slave, but {learner} could step in"
        return [DrillSafetyCheck(LEARNER, ok=False, fact=fact)]
    return []


def _check_confirmation(seen: StateBefore, confirm: str) -> DrillSafetyCheck:
    """Check that the operator has typed this cluster's name with `--confirm`."""
    if not confirm:
        fact = f"the drill is not confirmed with the cluster's name, {seen.cluster}"
        return DrillSafetyCheck(NAMED, ok=False, fact=fact)
    if confirm != seen.cluster:
        fact = f"the drill is confirmed for {confirm}, but this cluster is {seen.cluster}"
        return DrillSafetyCheck(NAMED, ok=False, fact=fact)
    return DrillSafetyCheck(NAMED, ok=True, fact=seen.cluster)


def _pair(seen: StateBefore) -> DrillSafetyCheck:
    """Check that the slave is in sync, so that it could take over."""
    pair = next(iter(seen.replicas), "").rpartition("/")[0]
    found = verdict(PairView.of(pair, seen.replicas.values()))
    if found.is_healthy:
        fact = f"{found.master} is the master, its slave is in sync"
    elif found.master:
        fact = f"{pair} is not healthy: {found.problem}"
    else:
        states = ", ".join(role_text(one) for _, one in sorted(seen.replicas.items()))
        fact = f"the pair has no working master: {states or 'no replica responds'}"
    return DrillSafetyCheck("the pair is in sync", found.is_healthy, fact)


def _check_pauses(seen: StateBefore) -> list[DrillSafetyCheck]:
    """Check that automatic failover is not paused: a drill must not end an operator's pause."""
    pauses = [one.failover.paused_ms for one in seen.replicas.values() if one.failover]
    if not pauses:
        return []
    left_s = max(pauses) / 1_000
    fact = (
        f"automatic failover is paused for another {left_s:.0f} s" if left_s else "no pause is set"
    )
    return [DrillSafetyCheck(UNPAUSED, not left_s, fact)]


def _nameservers(drill: Drill, seen: StateBefore) -> DrillSafetyCheck:
    name = "every nameserver shows the master"
    total = len(seen.nameservers)
    if total < drill.nameservers_min:
        fact = f"too few nameservers: the cluster has {total}, the drill needs "
        return DrillSafetyCheck(name, ok=False, fact=f"{fact}{drill.nameservers_min}")
    if seen.forgot:
        fact = f"nameservers have lost their epoch records: {', '.join(seen.forgot)}"
        return DrillSafetyCheck(name, ok=False, fact=fact)
    master, _ = roles(seen.replicas)
    if not master:
        return DrillSafetyCheck(
            name, ok=False, fact="the nameservers have no working master to route to"
        )
    address = seen.replicas[master].address
    wrong = [one for one, shown in sorted(seen.nameservers.items()) if shown != address]
    if wrong:
        fact = f"nameservers are down or do not route to the master {address}: {', '.join(wrong)}"
        return DrillSafetyCheck(name, ok=False, fact=fact)
    return DrillSafetyCheck(name, ok=True, fact=f"all {total} show {address}")


def _pair_address(drill: Drill, seen: StateBefore) -> list[DrillSafetyCheck]:
    if not seen.pair_address:
        return []
    if drill.uses_proxies:
        fact = f"{drill.name} sends through the gRPC proxies, not through the pair's address"
        return [DrillSafetyCheck(PAIR_ADDRESS, ok=False, fact=fact)]
    master = seen.replicas.get(roles(seen.replicas)[0])
    if master is None or not master.pair_address:
        fact = "the master has no working load balancer or floating address to send through"
        return [DrillSafetyCheck(PAIR_ADDRESS, ok=False, fact=fact)]
    return [DrillSafetyCheck(PAIR_ADDRESS, ok=True, fact=master.pair_address)]


def _proxies(drill: Drill, seen: StateBefore) -> list[DrillSafetyCheck]:
    if not drill.uses_proxies:
        return []
    count = len(seen.proxies)
    if count < 2:
        fact = f"too few proxies are running: {count}, and the drill needs 2"
        return [DrillSafetyCheck(PROXIES, ok=False, fact=fact)]
    return [DrillSafetyCheck(PROXIES, ok=True, fact=f"{count} send heartbeats")]


def _ledger(drill: Drill, seen: StateBefore) -> DrillSafetyCheck:
    """Check that the fault does not cut off the host that runs the ledger and the commands."""
    own = seen.ledger_host or host_of(next(iter(seen.nameservers), ""))
    master, slave = roles(seen.replicas)
    hit = set[str]()
    for step in drill.steps:
        # On a replica's host, the ledger would lose the other replica (`cut`), or would not be
        # blocked like other clients (`block`).
        if step.do in {"cut", "block"}:
            hit |= {master, slave}
        elif step.do in CUT_OFF:
            hit.add(master if step.whom == "master" else slave)
    there = [who for who in sorted(hit - {""}) if host_of(seen.replicas[who].address) == own]
    if not there:
        return DrillSafetyCheck(
            LEDGER, ok=True, fact=f"it is kept on {own}, which the fault spares"
        )
    fact = f"the drill would cut off its own ledger, which runs on {own} beside {there[0]}"
    return DrillSafetyCheck(LEDGER, ok=False, fact=fact)


def _alerts(seen: StateBefore) -> DrillSafetyCheck:
    if seen.alerts is None:
        return DrillSafetyCheck(CALM, ok=True, fact=UNASKED)
    if seen.alerts:
        fact = f"alerts are firing: {', '.join(sorted(set(seen.alerts)))}"
        return DrillSafetyCheck(CALM, ok=False, fact=fact)
    return DrillSafetyCheck(CALM, ok=True, fact="no alert is firing")


def _check_prometheus(drill: Drill, seen: StateBefore) -> list[DrillSafetyCheck]:
    """Check that a drill which waits for an alert has a Prometheus to see it in."""
    if not drill.must_page:
        return []
    if seen.alerts is None:
        fact = f"{drill.name} waits for a page, and no Prometheus was named: set drill_prometheus"
        return [DrillSafetyCheck(WATCHED, ok=False, fact=fact)]
    return [DrillSafetyCheck(WATCHED, ok=True, fact="a Prometheus was named")]


def _freeze(seen: StateBefore) -> DrillSafetyCheck:
    now = datetime.fromtimestamp(seen.now_ms / 1_000, UTC)
    inside = [text for text in seen.freeze if in_window(text, now)]
    fact = f"a freeze window is open: {', '.join(inside)}" if inside else "no freeze window is open"
    return DrillSafetyCheck("no freeze", not inside, fact)


def in_window(text: str, now: datetime) -> bool:
    """Whether the time is in `START/END` (ISO 8601, UTC without a zone). Raises ValueError."""
    first, slash, last = text.partition("/")
    if not slash:
        raise ValueError(f"{text!r} is not a time window: write 2026-12-20T00:00/2027-01-02T00:00")
    begin, end = (_moment(part) for part in (first, last))
    return begin <= now < end


def _moment(text: str) -> datetime:
    moment = datetime.fromisoformat(text.strip())
    return moment if moment.tzinfo else moment.replace(tzinfo=UTC)

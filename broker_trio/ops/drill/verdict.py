"""Judges a drill by the files in its directory: pass, fail or inconclusive, with the reasons. Pure.

    ledger ─▶ lost, doubled, out of order  ┐
    marks, samples ─▶ T0 … T8              ├─▶ DrillOutcome: verdict, reasons, RTO, RPO, moments
    drill ─▶ its demands                   ┘

A broken promise fails the drill. Missing proof leaves it inconclusive: no fault was recorded, the
cluster was not well before, the drill was aborted, or not all queues were read.
"""

from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from typing import Final, NamedTuple

from broker_trio.model.pair import PairState
from broker_trio.ops.drill.catalogue import CANARY_ALERT, FLOOD_S_MIN, PAGE_MAX_S, RECOVERY_S, Drill
from broker_trio.ops.drill.decisions import Decision, action_text, decisions_in, decisive
from broker_trio.ops.drill.modes import drill_of
from broker_trio.ops.drill.records import (
    READ,
    READER,
    SILENT,
    Alert,
    DrillMark,
    DrillRun,
    StatusSample,
)
from broker_trio.ops.drill.timeline import (
    Moment,
    acknowledged_late,
    epochs_overlap,
    fault_ms,
    first_mark,
    longest_gap_s,
    served_ms,
    timeline,
    two_masters,
)
from broker_trio.ops.ledger.evidence import Evidence
from broker_trio.ops.ledger.judge import judge
from broker_trio.ops.ledger.records import SendOutcome
from broker_trio.ops.ledger.report import Demands, Report, Verdict
from broker_trio.wire.bodies.facts import SATURATED_RATIO

STEADY_MIN: Final = 10  # acknowledgements before the fault that prove a steady state
READS_MIN: Final = 5  # reads during the fault that prove anything
BROKEN: Final = {
    "whole again": "the pair did not become healthy again",
    "the other took over": "the wrong replica is the master",
    "the guard refuses": "an unsafe promotion was not refused",
    "the pair decided": "automatic failover did not act as expected",
    "repaired": "the damaged message was not repaired",
    "pair undisturbed": "load alone disturbed the pair",
    "health checks": "a health check failed under load",
    "paged": "nobody was paged in time",
    "takeovers": "too many automatic failovers",
    "reads go on": "reads failed during the fault",
    "refused by name": "sends failed with an unexpected error",
    "owners seen": "two replicas were master at once",
    "writers by epochs": "the two commit logs have diverged",
    "writers by receipts": "a replaced master acknowledged a send",
    "recovery (RTO)": "recovery (RTO) took too long",
    "recovery after the healing": "recovery after the revert took too long",
    "longest gap": "sends paused for too long",
}
"""What is wrong when a check is broken. Counts such as "lost" say that by their names."""
TITLES: Final = {
    "whole again": "healthy again",
    "the other took over": "new master",
    "the guard refuses": "unsafe promotion",
    "the pair decided": "automatic action",
    "takeovers": "automatic failovers",
    "reads go on": "reads continue",
    "refused by name": "errors of refused sends",
    "owners seen": "masters seen",
}
"""What people read for a check whose name in report.json is a released one."""
UNPROVED: Final = {
    "steady before": "no steady state before the fault",
    "carried out": "the drill did not finish",
    "overloaded": "the flood did not overload the master for long enough",
}


class Directory(NamedTuple):
    """The records in a drill's directory."""

    run: DrillRun
    marks: Sequence[DrillMark]
    samples: Sequence[StatusSample]
    evidence: Evidence
    alerts: Sequence[Alert] = ()


@dataclass(slots=True)
class Check:
    """One demand and the finding; `ok` None: it is not proved."""

    name: str
    wanted: str
    found: str
    ok: bool | None

    @property
    def title(self) -> str:
        return TITLES.get(self.name, self.name)

    @property
    def reason(self) -> str:
        """What is wrong with a check that is broken or not proved."""
        if self.ok is None:
            problem = UNPROVED.get(self.name, f'"{self.title}" is not proved')
        else:
            problem = BROKEN.get(self.name, self.name)
        return f"{problem}: {self.found}, wanted {self.wanted}"


@dataclass(slots=True)
class DrillOutcome:
    """The verdict with all its figures. Times are seconds."""

    verdict: Verdict
    reasons: list[str]
    checks: list[Check]
    moments: list[Moment]
    ledger: Report
    rto_s: float | None = None  # from the fault until sends succeed again
    after_heal_s: float | None = None
    gap_s: float = 0.0  # the longest time without an acknowledgement since the fault
    person_s: float | None = None  # of human mode: from the fault to the first act
    hints: int = 0  # that the person got
    alerts: list[Alert] = field(default_factory=list)
    alerts_missed: bool = False  # Prometheus did not always answer
    decisions: list[Decision] = field(default_factory=list)
    decided: Decision | None = None  # the one that answered the fault


def outcome_of(directory: Directory) -> DrillOutcome:
    """The verdict. The same directory gives the same outcome."""
    run = directory.run
    marks = directory.marks
    drill = drill_of(run)
    fault = fault_ms(marks)
    ledger = judge(directory.evidence, Demands(lost_max=run.lost_max))
    made = DrillOutcome(
        "inconclusive", [], [], timeline(run, marks, directory.samples, directory.evidence), ledger,
        alerts=list(directory.alerts), decisions=decisions_in(run, marks),
        alerts_missed=first_mark(marks, "alerts_unknown") is not None,
        hints=max((int(mark.text) for mark in marks if mark.name == "hints"), default=0),
    )  # fmt: skip
    if fault is not None:
        _measure(made, directory, fault)
        made.decided = decisive(made.decisions, drill.automatic, fault)
    made.checks = [
        *_check_ledger(ledger, run),
        *_state(directory, drill, fault),
        *(
            _check_automatic_action(made, directory, drill)
            if run.takeover == "auto" and fault
            else ()
        ),
        *_clients(directory, drill, fault),
        *_times(made, directory, drill, fault),
    ]
    _doubt_what_was_cut_short(made.checks, directory, drill, fault)
    broken = [c for c in made.checks if c.ok is False]
    open_ = [c for c in made.checks if c.ok is None]
    made.reasons = [check.reason for check in (*broken, *open_)]
    if ledger.verdict == "inconclusive":
        made.reasons += ledger.reasons
    if broken:
        made.verdict = "fail"
    elif not open_ and ledger.verdict == "pass":
        made.verdict = "pass"
    return made


def _measure(made: DrillOutcome, directory: Directory, fault: int) -> None:
    served = made.moments[5].at_ms
    made.rto_s = None if served is None else (served - fault) / 1_000
    made.gap_s = longest_gap_s(directory.evidence, fault)
    healed = first_mark(directory.marks, "healed", fault)
    if healed is not None:
        after = served_ms(directory.evidence, healed)
        made.after_heal_s = None if after is None else (after - healed) / 1_000
    decided = made.moments[2].at_ms
    if directory.run.human and decided is not None:
        made.person_s = (decided - fault) / 1_000


def _doubt_what_was_cut_short(
    checks: Sequence[Check], directory: Directory, drill: Drill, fault: int | None
) -> None:
    """Turn broken goals of an aborted drill into unproved ones, because it had no time for them.

    A loss stays a loss, and so does an action that failed, or a goal that had its time.
    """
    aborted = first_mark(directory.marks, "aborted")
    if aborted is None:
        return
    names = {mark.name for mark in directory.marks}
    goals = {"recovery after the healing", "longest gap", "sends not acknowledged"}
    if "not_promoted" not in names:
        goals.add("the other took over")
    if "not_decided" not in names:
        goals.add("the pair decided")
    if "not_refused" not in names:
        goals.add("the guard refuses")
    if "not_whole" not in names:
        goals.add("whole again")
    if fault is None or aborted - fault < 1_000 * (drill.rto_max_s or 0):
        goals.add("recovery (RTO)")
    for check in checks:
        if check.name in goals and check.ok is False:
            check.ok = None


def _check_ledger(ledger: Report, run: DrillRun) -> list[Check]:
    """Checks that the ledger alone decides."""
    found = []
    for name, count in ledger.broken():
        allowed = run.lost_max if name == "lost" else 0
        text = f"{count.count}" + (f" ({count.examples[0]})" if count.count else "")
        ok: bool | None = count.count <= allowed
        if name == "lost" and ok and ledger.verdict == "inconclusive":
            ok = None
            text = f"{count.count}, and not everything could be verified"
        found.append(Check(name, f"at most {allowed}", text, ok))
    return found


def _state(directory: Directory, drill: Drill, fault: int | None) -> list[Check]:
    """Checks that the marks and samples decide."""
    run = directory.run
    marks = directory.marks
    samples = directory.samples
    found = [_check_steady_state(directory, fault)]
    aborted = next((mark.text for mark in marks if mark.name == "aborted"), "")
    if aborted:
        found.append(Check("carried out", "to its end", f"aborted: {aborted}", ok=None))
    found.append(_check_recovery(marks, fault))
    if drill.moved and fault is not None:
        masters = [s.who for s in samples if s.state == PairState.MASTER and s.who in run.replicas]
        now = masters[-1] if masters else "nobody"
        found.append(Check("the other took over", run.slave, now, ok=now == run.slave))
    if any(step.do == "refused" for step in drill.steps):
        refused = first_mark(marks, "refused") is not None
        text = "refused" if refused else "it was accepted, or never requested"
        found.append(Check("the guard refuses", "refused", text, ok=refused))
    if any(step.do == "corrupt" for step in drill.steps):
        found.append(_check_repair(marks))
    if drill.must_page and fault is not None and not run.human:  # A person may be faster.
        found.append(_check_page(marks, fault))
    if drill.floods and fault is not None:
        found += [
            _check_overload(marks),
            _check_pair(directory, fault),
            _check_health(marks, fault),
        ]
    found += _writers(directory)
    return found


def _list_texts(marks: Sequence[DrillMark], *names: str) -> list[str]:
    return [mark.text for mark in marks if mark.name in names]


def _check_overload(marks: Sequence[DrillMark]) -> Check:
    wanted = f"{FLOOD_S_MIN:g} s of flood, with {SATURATED_RATIO:.0%} saturation or with refusals"
    found = _list_texts(marks, "overloaded", "not_overloaded") or ["the flood did not finish"]
    ok = True if _list_texts(marks, "overloaded") else None
    return Check("overloaded", wanted, found[0], ok)


def _check_pair(directory: Directory, fault: int) -> Check:
    """Check that the pair and its routes stayed as they were, also after the flood's end."""
    run = directory.run
    problems = _list_texts(directory.marks, "disturbed")
    epoch = max((one.epoch for one in directory.samples if one.at_ms < fault), default=0)
    for one in directory.samples:
        if one.at_ms < fault or one.state == SILENT:
            continue
        if one.epoch > epoch:
            problems.append(f"{one.who} went from epoch {epoch} to {one.epoch}")
        elif one.who in run.nameservers and one.shows != run.replicas[run.master]:
            problems.append(f"{one.who} lost the route to {run.master}")
    found = problems[0] if problems else "no change was seen"
    return Check("pair undisturbed", "in sync, with the same epoch and routes", found, not problems)


def _check_health(marks: Sequence[DrillMark], fault: int) -> Check:
    name = "health checks"
    wanted = "no failure"
    if failures := _list_texts(marks, "not_ready"):
        if still_s := stood_still_s(marks, fault):
            text = f"{failures[0]}; the observer itself stalled for {still_s:.1f} s"
            return Check(name, wanted, text, ok=None)
        return Check(name, wanted, failures[0], ok=False)
    if _list_texts(marks, "flooded"):
        return Check(name, wanted, "both replicas passed all", ok=True)
    return Check(name, wanted, "the flood did not finish", ok=None)


def _check_page(marks: Sequence[DrillMark], fault: int) -> Check:
    wanted = f"{CANARY_ALERT} within {PAGE_MAX_S:g} s"
    paged = first_mark(marks, "paged", fault)
    if paged is not None:
        took_s = (paged - fault) / 1_000
        return Check("paged", wanted, f"after {took_s:.1f} s", ok=took_s <= PAGE_MAX_S)
    if first_mark(marks, "alerts_unknown", fault) is not None:
        return Check("paged", wanted, "Prometheus did not always respond", ok=None)
    has_waited = first_mark(marks, "not_paged", fault) is not None
    return Check("paged", wanted, "it did not fire", ok=False if has_waited else None)


def _check_repair(marks: Sequence[DrillMark]) -> Check:
    wanted = "a repair, and equal replicas"
    for mark in marks:
        if mark.name in {"repaired", "not_repaired"}:
            return Check("repaired", wanted, mark.text, ok=mark.name == "repaired")
    return Check("repaired", wanted, "no pass has ended after the damage", ok=None)


def _check_automatic_action(made: DrillOutcome, directory: Directory, drill: Drill) -> list[Check]:
    """Check that the pair took the action that the fault needs, and no further failover."""
    most = int(drill.automatic == "takeover")
    taken = [f"{one.who}, as {one.why}" for one in made.decisions if one.order == "takeover"]
    text = f"{len(taken)} ({'; '.join(taken)})" if taken else "0"
    found = [Check("takeovers", f"at most {most}", text, ok=len(taken) <= most)]
    if drill.automatic is not None:
        who = directory.run.master if drill.automatic == "degrade" else directory.run.slave
        wanted = f"{action_text(drill.automatic)} by {who}"
        decided = made.decided
        text = (
            f"{action_text(decided.order)} by {decided.who}"
            if decided
            else _explain_missing_decision(directory, who)
        )
        found.append(Check("the pair decided", wanted, text, ok=text == wanted))
    return found


def _explain_missing_decision(directory: Directory, who: str) -> str:
    """Say what kept the replica from its action when the drill stopped waiting."""
    end = first_mark(directory.marks, "not_decided") or 0
    reported = [
        s.obstacle for s in directory.samples if s.who == who and s.obstacle and s.at_ms <= end
    ]
    return f"no such action ({reported[-1]})" if reported else "no such action"


def _check_recovery(marks: Sequence[DrillMark], fault: int | None) -> Check:
    """Whether the pair recovered, by the last mark about that since the healing."""
    waited = [m.at_ms for m in marks if m.name in {"healed", "awaited"} and m.at_ms >= (fault or 0)]
    since = max(waited, default=0)
    reported = [m for m in marks if m.name in {"whole", "not_whole"} and m.at_ms >= since]
    healthy = bool(waited and reported) and reported[-1].name == "whole"
    left = reported[-1].text if reported and not healthy else "it was not waited for"
    return Check(
        "whole again", "in sync, and all nameservers show it", "proved" if healthy else left,
        ok=None if fault is None else healthy,
    )  # fmt: skip


def _clients(directory: Directory, drill: Drill, fault: int | None) -> list[Check]:
    """Checks of reads that must succeed, and of causes of failed sends, from fault to healing."""
    found = []
    healed = first_mark(directory.marks, "healed", fault or 0)
    if drill.reads and fault is not None and healed is not None:
        polls = [s for s in directory.samples if s.who == READER and fault <= s.at_ms < healed]
        wrong = Counter(s.state for s in polls if s.state != READ)
        text = f"{len(polls) - wrong.total()} succeeded" + _format_causes(wrong)
        enough = len(polls) >= READS_MIN
        found.append(Check("reads go on", "all of them", text, ok=not wrong if enough else None))
    if drill.causes and fault is not None:
        causes = _failures(directory, fault, healed)
        wrong = Counter({cause: n for cause, n in causes.items() if cause not in drill.causes})
        wanted = " or ".join(sorted(drill.causes))
        found.append(
            Check("refused by name", wanted,
                  _format_causes(causes).strip(", ") or "no send was refused",
                  ok=not wrong if causes else None)
        )  # fmt: skip
    return found


def _outcomes(directory: Directory, since: float, until: int | None) -> Iterator[SendOutcome]:
    """The sends that ended between two times of the wall clock, in milliseconds; None: the end."""
    for writer in directory.evidence.writers.values():
        for outcome in writer.outcomes.values():
            at = writer.wall_ms(outcome.t)
            if since <= at and (until is None or at < until):
                yield outcome


def _failures(directory: Directory, since: float, until: int | None) -> Counter[str]:
    """The causes of those that were not acknowledged."""
    return Counter(o.cause or o.how for o in _outcomes(directory, since, until) if o.how != "ok")


def _format_causes(causes: Counter[str]) -> str:
    return "".join(f", {n} {cause}" for cause, n in causes.most_common())


def _writers(directory: Directory) -> list[Check]:
    """Check that at most one replica acknowledged at any time."""
    both = two_masters(directory.run, directory.samples)
    differ = epochs_overlap(directory.run, directory.samples)
    late = acknowledged_late(directory.evidence)
    seen = "; ".join(both) or "at most one at a time"
    text = "both stores have the same epoch for each byte" if differ == "" else differ
    return [
        Check("owners seen", "at most one at a time", seen, ok=not both),
        Check("writers by epochs", "one for each byte", text or "not reported by both replicas",
              ok=None if differ is None else not differ),
        Check("writers by receipts", "none of an older epoch after a newer one", late or "none",
              ok=not late),
    ]  # fmt: skip


def _check_steady_state(directory: Directory, fault: int | None) -> Check:
    """Check the last `steady_s` before the fault; a slow controller may take much longer to it."""
    seconds = directory.run.steady_s
    wanted = f"{STEADY_MIN} acknowledged sends, no failures in the last {seconds:g} s"
    if fault is None:
        return Check("steady before", wanted, "no fault was recorded", ok=None)
    since = max(
        (m.at_ms for m in directory.marks if m.name == "steady" and m.at_ms < fault), default=0
    )
    acks = sum(outcome.how == "ok" for outcome in _outcomes(directory, since, fault))
    failures = _failures(directory, max(since, fault - 1_000 * seconds), fault)
    ok = True if acks >= STEADY_MIN and not failures else None
    return Check("steady before", wanted, f"{acks} acknowledged{_format_causes(failures)}", ok)


def stood_still_s(marks: Sequence[DrillMark], since_ms: int) -> float:
    """How long the observer's own machine stalled since then, in sum."""
    return sum(float(m.text) for m in marks if m.name == "stood_still" and m.at_ms >= since_ms)


def _times(
    made: DrillOutcome, directory: Directory, drill: Drill, fault: int | None
) -> list[Check]:
    """Check the recovery times; without a fault there is nothing to measure.

    A goal that is missed by no more than the observer's own stalls is not proved, in either
    direction. A person is timed, and has no goal but to repair the pair.
    """
    found = []
    still_s = stood_still_s(directory.marks, fault or 0)
    still = f"; the observer itself stalled for {still_s:.1f} s"
    rto_max_s = RECOVERY_S if directory.run.human and drill.rto_max_s else drill.rto_max_s
    goals = (
        ("recovery (RTO)", made.rto_s, rto_max_s),
        ("recovery after the healing", made.after_heal_s, drill.after_heal_max_s),
        ("longest gap", made.gap_s, drill.gap_max_s),
    )
    ok: bool | None
    for name, took_s, max_s in goals:
        if max_s is None:
            continue
        if not fault:
            ok = None
            text = "no fault"
        elif took_s is None:
            ok = False
            text = "sends never recovered"
        elif took_s > max_s >= took_s - still_s:
            ok = None
            text = f"{took_s:.3f} s{still}"
        else:
            ok = took_s <= max_s
            text = f"{took_s:.3f} s"
        found.append(Check(name, f"at most {max_s:g} s", text, ok))
    if drill.errors_max is not None:
        errors = (
            made.ledger.failed + made.ledger.unknown - _failures(directory, 0, fault or 0).total()
        )
        ok = errors <= drill.errors_max if fault else None
        text = f"{errors}"
        if ok is False and still_s:
            ok = None
            text = text + still
        found.append(Check("sends not acknowledged", f"at most {drill.errors_max}", text, ok))
    return found

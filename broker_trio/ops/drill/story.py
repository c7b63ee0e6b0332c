"""Describes a drill's outcome in plain words, for the terminal and the Markdown and HTML reports.

report.py and page.py call this module once verdict.py has judged the run. Its input is the plan
(`DrillRun`) and a `DrillOutcome`, with these parts:

    checks      the requirements, by their names in checks.py; "whole again" is a healthy pair
    ledger      the counts of the test client's messages: acknowledged, failed, lost and so on
    marks       the drill's named events, such as `aborted`
    moments     milestones, such as the first failed send or the fault's revert
    decisions   the failover actions; `decided` is the one that dealt with the fault
    outages     the periods in which sends failed

Every time counts from the first fault. What did not happen is left out. RTO is the time until sends
recovered, and RPO the number of acknowledged messages that were lost.
"""

from collections.abc import Iterator
from datetime import UTC, datetime
from typing import Final, NamedTuple

from broker_trio.ops.drill.checks import Check
from broker_trio.ops.drill.decisions import Decision
from broker_trio.ops.drill.modes import IN_WORDS, drill_of
from broker_trio.ops.drill.records import DrillRun
from broker_trio.ops.drill.timeline import MomentNumber
from broker_trio.ops.drill.verdict import DrillOutcome
from broker_trio.ops.drill.wording import (
    automatic_action_text,
    replica_text,
    seconds_text,
    since_fault_text,
    step_text,
)

TERMS: Final = (
    "A pair is two replicas of a broker: the master takes the messages, and the slave keeps a "
    "copy. Nameservers tell clients which one is the master. A message is acknowledged when the "
    "broker has confirmed it to its sender. A failed send is no loss: its sender gets an error, "
    "and can repeat it."
)
MODES: Final = {"sync": "synchronous", "async": "asynchronous"}
MARK_TEXTS: Final = {
    "refused": "A safety check refused to promote the slave",
    "repaired": "The damaged message was repaired",
}


class Story(NamedTuple):
    """The three paragraphs with which every report begins."""

    test: str
    happened: list[str]  # sentences
    result: str


class Figure(NamedTuple):
    """A headline figure. `is_good` is None where it is neither good nor bad."""

    name: str
    value: str
    is_good: bool | None = None


class DrillEvent(NamedTuple):
    at_ms: int
    text: str


def write_story(run: DrillRun, outcome: DrillOutcome) -> Story:
    faults = ", then ".join(step_text(step, run) for step in drill_of(run).faults)
    test = f"{capitalize(faults)}, while a test client sends {run.rate:g} messages a second."
    if run.human:
        test += " An operator has to find the cause and recover the pair."
    happened = [f"{sentence}." for sentence in _list_happenings(run, outcome)]
    return Story(test, happened, _describe_result(outcome))


def capitalize(text: str) -> str:
    """Unlike `str.capitalize`, keep the case of the names inside."""
    return text[:1].upper() + text[1:]


def _list_happenings(run: DrillRun, outcome: DrillOutcome) -> Iterator[str]:
    """Yield the sentences on what happened: the failover, the sends, any loss, and the end."""
    for mark in outcome.marks:
        if mark.name == "aborted":
            yield f"The drill was aborted: {' '.join(mark.text.split())}"
        elif mark.name == "flooded":
            yield f"Under the flood: {mark.text}"
    fault_ms = outcome.fault_ms
    if fault_ms is None:
        yield "No fault was injected, so nothing was proved"
        return
    if decided := outcome.decided:
        after = seconds_text((decided.at_ms - fault_ms) / 1_000)
        yield f"After {after}, {describe_decision(decided, run)}"
    yield from (MARK_TEXTS[mark.name] for mark in outcome.marks if mark.name in MARK_TEXTS)
    yield _describe_sends(outcome, fault_ms)
    yield _describe_loss(outcome)
    in_sync_ms = outcome.at_ms(MomentNumber.IN_SYNC)
    if not outcome.has_passed("whole again") or in_sync_ms is None:
        yield "The pair was not seen healthy at the end"
    elif outcome.at_ms(MomentNumber.SERVERS_BACK) is None:  # as when the fault silenced no server
        yield "Both replicas were in sync at the end"
    else:
        after = seconds_text((in_sync_ms - fault_ms) / 1_000)
        yield f"All servers were back and in sync {after} after the fault"


def _describe_sends(outcome: DrillOutcome, fault_ms: int) -> str:
    """Say whether sends failed and when they last recovered; the RTO covers only one outage."""
    if not outcome.outages:
        return "No send of the test client failed after the fault began"
    count = len(outcome.outages)
    failed = "Sends failed" if count == 1 else f"Sends failed in {count} periods"
    ended_ms = outcome.outages[-1].ended_ms
    if ended_ms is None:
        return f"{failed}, and had not recovered when the drill ended"
    after = seconds_text((ended_ms - fault_ms) / 1_000)
    text = f"{failed}, and {'' if count == 1 else 'last '}recovered {after} after the fault"
    reverted_ms = outcome.at_ms(MomentNumber.REVERTED)
    # In some drills, sends can recover only after the revert. There, give the time from that too.
    if outcome.has_check("recovery after the healing") and reverted_ms and ended_ms >= reverted_ms:
        text += (
            f", which was {seconds_text((ended_ms - reverted_ms) / 1_000)} after it was reverted"
        )
    return text


def _describe_loss(outcome: DrillOutcome) -> str:
    ledger = outcome.ledger
    if ledger.lost.count:
        return f"Of {ledger.acknowledged:,} acknowledged messages, {ledger.lost.count:,} got lost"
    if outcome.has_passed("lost"):
        return f"None of the {ledger.acknowledged:,} acknowledged messages was lost"
    return "Not all messages could be verified, so a loss cannot be ruled out"


def _describe_result(outcome: DrillOutcome) -> str:
    total = len(outcome.checks)
    if outcome.verdict == "pass":
        return f"The drill passed all {total} checks."
    if outcome.verdict == "fail":
        failed = sum(check.ok is False for check in outcome.checks)
        return f"The drill failed {failed} of its {total} checks."
    return "The drill is inconclusive: no check failed, but not all were proved."


def describe_decision(decision: Decision, run: DrillRun) -> str:
    """Say who took a failover action, which `action` names. Only an automatic one has a `cause`."""
    if decision.cause:
        return automatic_action_text(decision.who, decision.action, decision.why, run)
    if run.human:
        return "the operator's first command took effect"
    return f'the drill ran the command "{decision.action}" in place of an operator'


def describe_setting(run: DrillRun) -> str:
    """Say where and when the drill ran."""
    kind = "Cluster" if run.where == "fleet" else "Local cluster"
    when = datetime.fromtimestamp(run.begun_ms / 1_000, UTC)
    return (
        f"{kind} {run.cluster}, pair {run.pair}, {when:%Y-%m-%d %H:%M} UTC. "
        f"The pair has {MODES.get(run.mode, run.mode)} replication "
        f"and {IN_WORDS[run.failover_mode]}."
    )


def describe_origin(outcome: DrillOutcome) -> str:
    """Say from when the times count; empty without a fault."""
    if outcome.fault_ms is None:
        return ""
    when = datetime.fromtimestamp(outcome.fault_ms / 1_000, UTC)
    text = f"All times count from the start of the fault, at {when:%H:%M:%S} UTC."
    if outcome.at_ms(MomentNumber.PROMOTED) is not None:
        text += " Servers are polled, so sends may recover before the new master is seen."
    return text


def list_figures(outcome: DrillOutcome) -> list[Figure]:
    """Return the figures that apply to this drill; none without a fault."""
    if outcome.fault_ms is None:
        return []
    ledger = outcome.ledger
    lost = f"lost, of {ledger.acknowledged:,} acknowledged messages (RPO)"
    # A count of 0 is shown only if the check "lost" passed, which means that all were verified.
    if ledger.lost.count or outcome.has_passed("lost"):
        figures = [Figure(lost, f"{ledger.lost.count:,}", not ledger.lost.count)]
    else:
        figures = [Figure(lost, "not proved")]
    # The RTO covers only the first outage, so it would mislead if there were several.
    if len(outcome.outages) == 1:
        recovery = "no recovery" if outcome.rto_s is None else seconds_text(outcome.rto_s)
        figures.append(Figure("from the fault until sends recovered (RTO)", recovery))
    figures.append(Figure("longest pause in sending", seconds_text(outcome.gap_s)))
    failed = f"failed sends, of {ledger.attempts:,}"
    if ledger.unknown:
        failed += f"; {ledger.unknown:,} of them had an unknown outcome"
    figures.append(Figure(failed, f"{ledger.failed + ledger.unknown:,}"))
    if outcome.person_s is not None:  # a practice drill, in which an operator recovered the pair
        figures.append(Figure("until the operator acted", seconds_text(outcome.person_s)))
        figures.append(Figure("hints given", f"{outcome.hints}"))
    return figures


def list_events(run: DrillRun, outcome: DrillOutcome) -> list[tuple[str, str]]:
    """Return faults, actions, moments and alerts in order of time, each with its time as text."""
    fault_ms = outcome.fault_ms
    if fault_ms is None:
        return []
    later_faults = [mark.at_ms for mark in outcome.marks if mark.name == "fault"][1:]
    events = [
        DrillEvent(at_ms, f"Fault: {step_text(step, run)}")
        for at_ms, step in zip([fault_ms, *later_faults], drill_of(run).faults, strict=False)
    ]
    for decision in outcome.decisions:
        text = describe_decision(decision, run)
        events.append(DrillEvent(decision.at_ms, text if decision.cause else capitalize(text)))
    events += _list_moments(run, outcome)
    marked = MARK_TEXTS | {"aborted": "The drill was aborted"}
    events += [
        DrillEvent(one.at_ms, marked[one.name]) for one in outcome.marks if one.name in marked
    ]
    for alert in outcome.alerts:
        change = f"fired ({alert.severity})" if alert.firing else "ended"
        events.append(DrillEvent(alert.at_ms, f"The alert {alert.name} {change}"))
    events.sort(key=lambda event: event.at_ms)
    return [(since_fault_text(event.at_ms, fault_ms), event.text) for event in events]


def _list_moments(run: DrillRun, outcome: DrillOutcome) -> Iterator[DrillEvent]:
    texts = {
        MomentNumber.FIRST_FAILURE: "Sends began to fail",
        MomentNumber.PROMOTED: f"{replica_text(run.slave, run)} was seen as the new master",
        MomentNumber.ROUTES_UPDATED: "The nameservers were seen to send clients to the new master",
        MomentNumber.RECOVERED: "Sends recovered",
        MomentNumber.REVERTED: "The fault was reverted",
        MomentNumber.SERVERS_BACK: "All servers responded again",
        MomentNumber.IN_SYNC: "Both replicas were seen in sync",
    }
    for moment in outcome.shown_moments:
        if moment.at_ms is not None and moment.number in texts:
            yield DrillEvent(moment.at_ms, texts[moment.number])


def sort_checks(outcome: DrillOutcome) -> list[Check]:
    """Put the failed checks first, and then those that are not proved."""
    return sorted(outcome.checks, key=lambda check: (check.ok is True, check.ok is None))

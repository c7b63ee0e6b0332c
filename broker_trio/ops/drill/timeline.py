"""Finds the nine moments of a drill in its recorded events, server states and sends. Pure.

The fault is reverted at the mark `healed`, and the drill then waits for the mark `whole`. Its
milestones are the *moments* T0 to T8 below. The verdict and the report compute the recovery times
from these moments. The inputs are marks, samples and `Evidence` (the test client's sends).

    T0 fault            something was broken        T5 sends recovered  they succeed for good
    T1 first failure    of a send                   T6 fault reverted
    T2 action started   such as a promotion         T7 servers back     silent ones respond again
    T3 promoted         the slave is the master     T8 in sync          as all servers show
    T4 routes updated   every surviving nameserver shows it

T5 is the first acknowledgement after T1 that five seconds without a failure follow. If no send
failed, T5 equals T0. Not every drill has every moment: the loss of a nameserver needs no action and
so has no T2, and T3 and T4 exist only if the other replica became the master.

The last three functions check that the pair never had two masters. They use epochs and the master's
lease.
"""

from collections.abc import Iterable, Sequence
from enum import IntEnum
from itertools import combinations, groupby
from typing import Final, NamedTuple

from broker_trio.model.pair import LEADING
from broker_trio.ops.drill.decisions import decisions_in, decisive
from broker_trio.ops.drill.modes import drill_of
from broker_trio.ops.drill.records import (
    SILENT,
    DrillMark,
    DrillRun,
    StatusSample,
    fault_ms,
    find_hit_servers,
    first_mark,
)
from broker_trio.ops.ledger.evidence import Evidence, Writer
from broker_trio.ops.ledger.gaps import acknowledged, recovery_of

HEALING_MS: Final = 10_000  # the longest that reverting a fault is assumed to take
NAMES: Final = (
    "fault", "noticed", "decided", "owned", "routed", "served", "healed", "back", "caught up",
)  # fmt: skip
"""The names of T0 to T8 in report.json."""


class MomentNumber(IntEnum):
    FAULT = 0
    FIRST_FAILURE = 1
    ACTION_STARTED = 2
    PROMOTED = 3
    ROUTES_UPDATED = 4
    RECOVERED = 5
    REVERTED = 6
    SERVERS_BACK = 7
    IN_SYNC = 8


class Moment(NamedTuple):
    """T`number`, its name, and its time; None: it did not come, or does not apply."""

    number: MomentNumber
    name: str
    at_ms: int | None

    @property
    def label(self) -> str:
        return f"T{self.number}"


class Outage(NamedTuple):
    """From a failed send until sends have recovered. `ended_ms` None: they never did."""

    began_ms: int
    ended_ms: int | None


def timeline(
    run: DrillRun, marks: Sequence[DrillMark], samples: Sequence[StatusSample], evidence: Evidence
) -> list[Moment]:
    """Return the moments T0 to T8, in that order."""
    fault = fault_ms(marks)
    moments: list[int | None] = [None] * len(NAMES)
    if fault is not None:
        new = _master_after(run, samples, fault)
        healed = first_mark(marks, "healed", fault)
        noticed = _find_first_failure(evidence.writers.values(), fault)
        decided = decisive(decisions_in(run, marks), drill_of(run).automatic, fault)
        hit = find_hit_servers(drill_of(run).faults, run)
        moments = [
            fault,
            noticed,
            decided.at_ms if decided else None,
            new.at_ms if new else None,
            _find_route_change(run, [one for one in samples if one.who not in hit], new),
            fault if noticed is None else served_ms(evidence, noticed),
            healed,
            _find_last_return(samples, fault, healed, hit),
            _find_last_mark(marks, "whole", healed),
        ]
    return [Moment(*fields) for fields in zip(MomentNumber, NAMES, moments, strict=True)]


def _find_last_mark(marks: Iterable[DrillMark], name: str, since_ms: int | None) -> int | None:
    found = [m.at_ms for m in marks if m.name == name and m.at_ms >= (since_ms or 0)]
    return found[-1] if found and since_ms is not None else None


def _find_first_failure(writers: Iterable[Writer], fault: int) -> int | None:
    """The first failed send that was under way at the fault or began after it."""
    times = [
        writer.wall_ms(outcome.t)
        for writer in writers
        for outcome in writer.outcomes.values()
        if outcome.how != "ok" and writer.wall_ms(outcome.t) >= fault
    ]
    return min(times, default=None)


def find_outages(evidence: Evidence, fault: int) -> list[Outage]:
    """Every period in which sends failed. The first one lasts from T1 to T5."""
    outages = []
    since = fault
    while (began := _find_first_failure(evidence.writers.values(), since)) is not None:
        ended = served_ms(evidence, began)
        outages.append(Outage(began, ended))
        if ended is None:
            break
        since = max(began, ended) + 1
    return outages


def served_ms(evidence: Evidence, since_ms: int) -> int | None:
    """Return when sends had recovered after `since_ms`, or None if they never did.

    That is the first acknowledgement that five seconds without a failure follow. Of several
    writers, the last one to recover counts.
    """
    times = []
    for writer in evidence.writers.values():
        found = recovery_of(writer, since_ms)
        if found.seconds is None:
            return None
        times.append(since_ms + round(found.seconds * 1_000))
    return max(times, default=None)


def longest_gap_s(evidence: Evidence, since_ms: int) -> float:
    """The longest time without an acknowledgement from then on, of any writer."""
    longest = 0.0
    for writer in evidence.writers.values():
        before = writer.at(since_ms)
        acks = [outcome.t for outcome in acknowledged(writer)]
        inside = [t for t in acks if t >= before]
        last = max((t for t in acks if t < before), default=writer.heading.t)
        for t in [*inside, writer.ends_at()]:
            longest = max(longest, t - last)
            last = t
    return longest


def _master_after(
    run: DrillRun, samples: Sequence[StatusSample], fault: int
) -> StatusSample | None:
    """The first sample in which the master is another replica than before."""
    return next(
        (s for s in samples if s.at_ms >= fault and s.who in run.replicas
         and s.who != run.master and s.state in LEADING),
        None,
    )  # fmt: skip


def _find_route_change(
    run: DrillRun, samples: Sequence[StatusSample], new: StatusSample | None
) -> int | None:
    """The time since when every nameserver that responds shows the new master."""
    if new is None:
        return None
    address = run.replicas[new.who]
    since = dict[str, int]()
    for sample in samples:
        nameserver = sample.who not in run.replicas
        if nameserver and sample.at_ms >= new.at_ms - 1_000 and sample.shows == address:
            since.setdefault(sample.who, max(sample.at_ms, new.at_ms))
    return max(since.values(), default=None)


def _find_last_return(
    samples: Sequence[StatusSample], fault: int, healed: int | None, hit: set[str]
) -> int | None:
    """Return when the last server that the fault silenced responded again (T7).

    Returns None if the fault was not reverted, no server counts, or one never responded again.

    A server that the fault was aimed at (`hit`) counts if it was silent at any time before the mark
    `healed`, because a host boots long before the playbook can log in and revert. Any other server
    counts only if it was silent within `HEALING_MS` before that mark, which is written only after
    the revert has finished.
    """
    if healed is None:
        return None
    silent = {s.who: s.at_ms for s in samples if s.state == SILENT and fault <= s.at_ms < healed}
    found = []
    for who, last in silent.items():
        if who not in hit and last < healed - HEALING_MS:
            continue  # it was responding again long before the revert
        later = (s for s in samples if s.who == who and s.at_ms > last)
        reported = next((s.at_ms for s in later if s.state != SILENT), None)
        if reported is None:
            return None
        found.append(reported)
    return max(found, default=None)


def two_masters(run: DrillRun, samples: Sequence[StatusSample], within_ms: int = 400) -> list[str]:
    """Describe each case in which both replicas reported being the master with a lease.

    Replicas are not sampled at the same instant, so an overlap of up to `within_ms` is ignored.
    This is only what an operator would have seen: `epochs_overlap` gives the proof.
    """
    masters: dict[str, StatusSample] = {}
    found = []
    for sample in samples:
        if sample.who not in run.replicas:
            continue
        if sample.state not in LEADING or not sample.lease_ms:
            masters.pop(sample.who, None)
            continue
        since = masters.setdefault(sample.who, sample)
        for who, other in masters.items():
            if (
                who != sample.who
                and min(sample.at_ms - since.at_ms, sample.at_ms - other.at_ms) > within_ms
            ):
                found.append(f"{who} in epoch {other.epoch} and {sample.who} in {sample.epoch}")
    return list(dict.fromkeys(found))


def epochs_overlap(run: DrillRun, samples: Sequence[StatusSample]) -> str | None:
    """Check that all stores agree on the epoch in which each byte of the log was written.

    Returns "" if they agree, the difference if not, and None if one has not reported the newest
    epoch. Replicas trim their lists of epochs, so epochs before the start of either list are not
    compared. Nor are epochs that begin at or after the end of the shorter log.
    """
    lists = dict[str, dict[int, int]]()  # by replica, the offset at which each epoch begins
    ends = dict[str, int]()
    for sample in samples:
        if sample.who in run.replicas and sample.state != SILENT:
            ends[sample.who] = sample.end
            if sample.epochs:
                lists[sample.who] = dict(sample.epochs)
    if len(lists) < 2:
        return None
    found = [
        _compare_epochs(lists[one], lists[other], min(ends[one], ends[other]))
        for one, other in combinations(sorted(lists), 2)
    ]
    return next(filter(None, found), None if None in found else "")


def _compare_epochs(one: dict[int, int], other: dict[int, int], end: int) -> str | None:
    first = max(min(one), min(other))
    reported = {
        c for c in {*one, *other} if c >= first and min(one.get(c, end), other.get(c, end)) < end
    }
    # An epoch that must be compared is newer than all in one replica's list, so that list is stale.
    if max(reported, default=0) > min(max(one), max(other)):
        return None
    wrong = [c for c in sorted(reported) if one.get(c) != other.get(c)]
    return (
        (f"epochs {', '.join(map(str, wrong))} begin at different offsets in the two stores")
        if wrong
        else ""
    )


def acknowledged_late(evidence: Evidence) -> str:
    """Describe a send that a replaced master acknowledged, or return "".

    Such a send began after a newer epoch had acknowledged another one. Two replicas were then
    acknowledging at the same time, whatever their logs look like now.
    """
    taken = [  # each acknowledged send: its epoch, its start, its acknowledgement and its number
        (outcome.epoch, writer.wall_ms(writer.attempts[n].t), writer.wall_ms(outcome.t), n)
        for writer in evidence.writers.values()
        for n, outcome in writer.outcomes.items()
        if outcome.how == "ok" and outcome.epoch and n in writer.attempts
    ]
    # Go from the highest epoch down. `newer` has the time and the epoch of the earliest
    # acknowledgement in any higher epoch.
    newer: tuple[int, int] | None = None
    for epoch, group in groupby(sorted(taken, reverse=True), key=lambda one: one[0]):
        sends = list(group)
        late = [n for _, began, _, n in sends if newer is not None and began > newer[0]]
        if newer is not None and late:
            return (
                f"#{min(late)} was accepted in epoch {epoch} after epoch {newer[1]} had accepted "
                "others"
            )
        first = min(ended for _, _, ended, _ in sends)
        newer = (first, epoch) if newer is None else min(newer, (first, epoch))
    return ""

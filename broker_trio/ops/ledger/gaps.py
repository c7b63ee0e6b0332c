"""Finds the gaps between acknowledged sends, on the clocks of the writers.

`ledger check` and drills use this to say for how long a cluster accepted no messages. In the
sketch, time runs to the right:

    ack ack ack │············ 4.2 s ·············│ ack ack ack
                the last before                  the first after          a gap

An outcome's `how` is "ok" if the send was acknowledged, and `t` is its time on the writer's clock.

The longest gap is the recovery time as a client saw it (RTO). It is measured on each writer's
monotonic clock, so that no step of a wall clock makes or hides one; of several writers the longest
counts. A gap may be open: before the first acknowledgement, or after the last one. At a slow rate
there is time between any two messages, so a gap is reported only if it is longer than three
intervals between sends.
"""

from bisect import bisect_left
from dataclasses import dataclass
from itertools import pairwise
from typing import Final

from broker_trio.ops.ledger.evidence import Writer
from broker_trio.ops.ledger.records import SendOutcome

TURNS: Final = 3.0  # the shortest gap that is reported, in intervals between sends
QUIET_S: Final = 5.0  # without any failure, before a cluster counts as recovered


@dataclass(frozen=True, slots=True)
class Gap:
    """A time without an acknowledgement: by any broker, or by the one named `broker`."""

    writer: str
    from_wall_ms: int
    seconds: float
    failed: int  # sends that failed in it
    causes: dict[str, int]
    open: bool = False  # it has no acknowledgement on one side
    broker: str = ""


def acknowledged(writer: Writer) -> list[SendOutcome]:
    """The acknowledged sends in the order of time."""
    found = [outcome for outcome in writer.outcomes.values() if outcome.how == "ok"]
    return sorted(found, key=lambda outcome: outcome.t)


def gaps_of(writer: Writer, broker: str = "") -> list[Gap]:
    """Every gap, however short, longest first. With `broker`: of its acknowledgements alone."""
    acks = [o.t for o in acknowledged(writer) if broker in {"", o.broker}]
    begins = min((attempt.t for attempt in writer.attempts.values()), default=writer.heading.t)
    ends = max(writer.ends_at(), begins)
    edges = [begins, *acks, ends]
    failures = sorted((o for o in writer.outcomes.values() if o.how != "ok"), key=lambda o: o.t)
    found = []
    at = 0
    for number, (low, high) in enumerate(pairwise(edges)):
        causes: dict[str, int] = {}
        while at < len(failures) and failures[at].t <= high:
            cause = failures[at].cause or failures[at].how
            causes[cause] = causes.get(cause, 0) + 1
            at += 1
        is_open = number in {0, len(edges) - 2}
        found.append(
            Gap(
                writer.heading.writer, writer.wall_ms(low), high - low, sum(causes.values()),
                causes, is_open, broker,
            )
        )  # fmt: skip
    return sorted(found, key=lambda gap: -gap.seconds)


def long_enough(gaps: list[Gap], writer: Writer, at_least_s: float) -> list[Gap]:
    """The gaps that are long enough to report."""
    rate = writer.heading.rate
    limit = max(at_least_s, TURNS / rate if rate else 0.0)
    return [gap for gap in gaps if gap.seconds >= limit]


@dataclass(frozen=True, slots=True)
class RecoveryTimes:
    """Time from a fault until sends succeed again; None: they did not while this writer ran."""

    writer: str
    seconds: float | None
    broker: str = ""


def recovery_of(writer: Writer, fault_wall_ms: int, quiet_s: float = QUIET_S) -> RecoveryTimes:
    """From the fault to the first acknowledgement with no failure in the `quiet_s` after it."""
    fault = writer.at(fault_wall_ms)
    failures = sorted(o.t for o in writer.outcomes.values() if o.how != "ok")
    for ack in acknowledged(writer):
        if ack.t < fault:
            continue
        following = bisect_left(failures, ack.t)
        if following == len(failures) or failures[following] >= ack.t + quiet_s:
            return RecoveryTimes(writer.heading.writer, ack.t - fault, ack.broker)
    return RecoveryTimes(writer.heading.writer, None)

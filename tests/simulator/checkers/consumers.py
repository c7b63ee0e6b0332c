"""Checks, at the end of a simulated run, that consumers got every message, and in time.

Each class checks one invariant against the run's `History`, the record of all sends, deliveries and
final queue contents, and raises `Violation`. Scenarios choose the checkers that apply. Numbers such
as I7 are those of tests/simulator/invariants.py.

Every body is unique, so it identifies its send. `history.final` lists the stored messages, whose
first fields are broker, topic and queue id (`[:3]`, the queue) and offset (`[:4]`, the position).
`healed_at` is when the last fault ended. Topics that begin with % hold retries and dead letters.
"""

from collections.abc import Sequence
from typing import Final, final

from broker_trio.model.message import DELAY_LEVELS_S
from tests.simulator.checkers.verdict import Violation
from tests.simulator.cluster.history import AttemptOutcome, History, SimDelivery

HELD_S: Final = 0.1
"""I14: the longest time until a long-polling consumer gets a new message."""
LIVE_S: Final = 30.0
"""I19: the longest time from the last fault until everything works again."""
LATE_S: Final = 1.0
"""I12: how late a delayed message may be."""
CLOCK_S: Final = 0.002
"""The tolerance for comparing two wall clocks, each of which counts whole milliseconds."""


def first_reads(history: History) -> dict[tuple[str, bytes], SimDelivery]:
    """The first deliveries from a message's own topic, by consumer and body."""
    first: dict[tuple[str, bytes], SimDelivery] = {}
    for got in history.deliveries:
        if not got.topic.startswith("%"):
            first.setdefault((got.consumer, got.body), got)
    return first


@final
class OffsetsInsideQueue:
    """I7: no group's offset is beyond the end of its queue, where it would skip new messages."""

    def check(self, history: History) -> None:
        for offset in history.offsets:
            if offset.committed > offset.end:
                raise Violation("I7", f"{offset} is beyond its queue's end")


@final
class EverythingIsDelivered:
    """I19: each consumer has read all messages, at the latest 30 s after the last fault.

    With ASYNC_FLUSH a power loss may take messages that a consumer has read. Its offset is then
    beyond the queue's new end, and it may miss new messages that get the same offsets.
    """

    def __init__(self, consumers: Sequence[str]) -> None:
        self._consumers = consumers

    def check(self, history: History) -> None:
        attempts = history.attempts()
        first = first_reads(history)
        lost = lost_reads(history)
        for placed in history.final:
            sent = attempts[placed.body]
            if placed.topic != sent.topic:  # a copy in another topic, such as a retry
                continue
            delay = DELAY_LEVELS_S[sent.delay_level - 1] if sent.delay_level else 0
            due = max(history.healed_at, sent.began) + delay + LIVE_S
            for consumer in self._consumers:
                got = first.get((consumer, placed.body))
                # The consumer has read a message at this or a later offset that was then lost. So
                # it is past this offset, and may never get the message that is there now.
                skipped = placed.offset <= lost.get((consumer, *placed[:3]), -1)
                if (got is None and not skipped) or (got is not None and got.at > due):
                    when = "never" if got is None else f"at {got.at:.4f} s"
                    raise Violation(
                        "I19", f"{consumer} got {sent} {when}, faults ended {history.healed_at:.4f}"
                    )


def lost_reads(history: History) -> dict[tuple[str, str, str, int], int]:
    """The highest offset at which each consumer read a message that is lost, by queue."""
    held = {placed[:4]: placed.body for placed in history.final}
    lost: dict[tuple[str, str, str, int], int] = {}
    for got in history.deliveries:
        queue = (got.broker, got.topic, got.queue_id)
        if queue in history.end_offsets and held.get((*queue, got.offset)) != got.body:
            lost[got.consumer, *queue] = max(got.offset, lost.get((got.consumer, *queue), -1))
    return lost


@final
class NeverEarly:
    """I12: delayed messages never come early, and at most a second late if nothing broke."""

    def __init__(self, *, late_s: float | None = LATE_S) -> None:
        """`late_s`: None if faults may delay messages."""
        self._late_s = late_s

    def check(self, history: History) -> None:
        attempts = history.attempts()
        for got in first_reads(history).values():
            sent = attempts[got.body]
            if not sent.delay_level:
                continue
            delay = DELAY_LEVELS_S[sent.delay_level - 1]
            if got.at < sent.began + delay - CLOCK_S:
                raise Violation("I12", f"{sent} is due after {delay} s, {got.consumer} got it at "
                                f"{got.at:.4f} s")  # fmt: skip
            if self._late_s is not None and got.at > sent.ended + delay + self._late_s:
                raise Violation("I12", f"{sent} was due after {delay} s, {got.consumer} got it at "
                                f"{got.at:.4f} s only")  # fmt: skip


@final
class HeldPullsResumed:
    """I14: a consumer that waits has each acknowledged message within 100 ms."""

    def __init__(self, *, since: float = 0.0) -> None:
        """`since` is the virtual time by which all consumers are long-polling."""
        self._since = since

    def check(self, history: History) -> None:
        first = first_reads(history)
        consumers = sorted({got.consumer for got in history.deliveries})
        for sent in history.sent:
            if (
                sent.outcome is not AttemptOutcome.ACKED
                or sent.delay_level
                or sent.began < self._since
            ):
                continue
            for consumer in consumers:
                got = first.get((consumer, sent.body))
                if got is None or got.at > sent.ended + HELD_S:
                    when = "never" if got is None else f"at {got.at:.4f} s"
                    raise Violation("I14", f"{consumer} waited, and got {sent} {when}")

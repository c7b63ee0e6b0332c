"""Defines checkers, and runs those of one simulated run.

Each scenario picks its checkers, and `judge` runs them:

    for checker in checkers: checker.check(history)    raises Violation for the first broken rule

A checker reads nothing but a `History`, so that unit tests can give it one made by hand. The
numbered invariants are in tests/simulator/invariants.py.
"""

from collections.abc import Sequence
from typing import NamedTuple, Protocol

from tests.simulator.cluster.history import AttemptOutcome, History


class Violation(AssertionError):
    """A rule was broken; `invariant` is its number in tests/simulator/invariants.py."""

    def __init__(self, invariant: str, what: str) -> None:
        super().__init__(f"{invariant}: {what}")
        self.invariant = invariant


class WrongFigure(Violation):
    """All messages were delivered correctly, but the product has reported a wrong figure."""


class Checker(Protocol):
    """Checks one rule, or a few."""

    def check(self, history: History) -> None:
        """Check the history of a run. Raises `Violation`."""
        ...


class PassedRun(NamedTuple):
    """The counts of a run that passed, which every scenario returns.

    `sent` counts attempts to send, and `unknown` those that may or may not have been stored.
    `stored` is the messages in the queues at the end.
    """

    sent: int
    acked: int
    refused: int
    unknown: int
    delivered: int
    stored: int
    faults: int


def judge(history: History, checkers: Sequence[Checker]) -> PassedRun:
    """Run all checkers. Raises `Violation`."""
    for checker in checkers:
        checker.check(history)
    return PassedRun(
        len(history.sent),
        history.count(AttemptOutcome.ACKED),
        history.count(AttemptOutcome.REFUSED),
        history.count(AttemptOutcome.UNKNOWN),
        len(history.deliveries),
        len(history.final),
        history.faults
        + sum(
            event.what in {"kill", "power"} and event.at < history.healed_at
            for life in history.lives.values()
            for event in life.events
        ),
    )

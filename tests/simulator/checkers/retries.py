"""Checks I4: messages that a consumer sends back come again until their retries are used up.

A simulated consumer *sends back* a message whose handler failed. At the end of the run, a message
that was sent back after n retries must have appeared:

    n < retries_max     in %RETRY%<group> with n + 1 retries, after the delay
    n >= retries_max    in %DLQ%<group>

Scenarios run the checker on the `History`, their record of all deliveries, send-backs and final
queue contents. A body identifies its message. I4 is that invariant's number in
tests/simulator/invariants.py, and I12 says that a delay ends neither early nor late.
"""

from typing import Final, final

from broker_trio.model.message import DELAY_LEVELS_S
from broker_trio.model.names import dlq_topic, retry_topic
from tests.simulator.checkers.consumers import CLOCK_S, LATE_S
from tests.simulator.checkers.verdict import Violation
from tests.simulator.cluster.history import History, SimSendBack

FIRST_LEVEL: Final = 3
"""The delay level of the first retry (10 s) if the consumer sends level 0; it grows by one."""


@final
class RetriesComeBack:
    """I4: every accepted send-back is delivered again, or becomes a dead letter."""

    def __init__(self, retries_max: int, *, late_s: float | None = LATE_S) -> None:
        """`late_s`: None if faults may delay messages."""
        self._retries_max = retries_max
        self._late_s = late_s

    def check(self, history: History) -> None:
        # The times of deliveries, by topic, body and number of retries.
        came: dict[tuple[str, bytes, int], list[float]] = {}
        for got in history.deliveries:
            came.setdefault((got.topic, got.body, got.reconsume_times), []).append(got.at)
        dead = {(placed.topic, placed.body) for placed in history.final}
        first: dict[tuple[str, bytes, int], SimSendBack] = {}
        for back in history.send_backs:
            key = (retry_topic(back.group), back.body, back.reconsume_times + 1)
            if back.reconsume_times < self._retries_max:
                self._check_early(first.setdefault(key, back), came.get(key, []))
            if back.accepted:
                if back.reconsume_times < self._retries_max:
                    self._check_came(back, came.get(key, []))
                elif (dlq_topic(back.group), back.body) not in dead:
                    raise Violation("I4", f"no dead letter of {_describe_send_back(back)}")
        self._check_dead(history)

    def _check_early(self, first: SimSendBack, came: list[float]) -> None:
        """Check that no retry arrives before the delay of the first send-back has passed."""
        if came and came[0] < first.began + _delay(first) - CLOCK_S:
            raise Violation("I12", f"{_describe_send_back(first)} came early, at {came[0]:.4f} s")

    def _check_came(self, back: SimSendBack, came: list[float]) -> None:
        """Check that an accepted send-back is redelivered on time."""
        due = back.began + _delay(back) - CLOCK_S
        after = [at for at in came if at >= due]
        if not after:
            raise Violation("I4", f"{_describe_send_back(back)} never came again, only at {came}")
        if self._late_s is not None and after[0] > back.ended + _delay(back) + self._late_s:
            raise Violation("I12", f"{_describe_send_back(back)} came late, at {after[0]:.4f} s")

    def _check_dead(self, history: History) -> None:
        """No message becomes a dead letter before its retries are used up."""
        given_up = {
            (dlq_topic(back.group), back.body)
            for back in history.send_backs
            if back.reconsume_times >= self._retries_max
        }
        for placed in history.final:
            if (
                placed.topic.startswith(dlq_topic(""))
                and (placed.topic, placed.body) not in given_up
            ):
                raise Violation("I4", f"a dead letter with retries left: {placed[:4]}")


def _delay(back: SimSendBack) -> int:
    """The delay of a retry in seconds."""
    return DELAY_LEVELS_S[(back.level or FIRST_LEVEL + back.reconsume_times) - 1]


def _describe_send_back(back: SimSendBack) -> str:
    return (
        f"{back.body[:20]!r}… ({back.reconsume_times} retries, level {back.level}, sent back "
        f"{back.began:.4f} to {back.ended:.4f} s)"
    )

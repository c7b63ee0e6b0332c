"""Since when delayed messages wait: bounded, and never an earlier time than the true one."""

import random

from broker_trio.broker.produce.waiting_since import MARKS_MAX, WaitingSince


def test_a_message_is_due_within_a_64th_of_its_delay() -> None:
    """Whatever the times between messages; the first ones were there before."""
    entropy, now = random.Random(1), 1_000.0
    since, came = WaitingSince(64.0, now), {0: now}
    for offset in range(5, 500):
        now += entropy.choice((0.0, 0.01, 0.3, 2.0))
        since.came(offset, now)
        came[offset] = now
    assert since.due_by(0) == 1_065.0
    for offset, at in came.items():
        assert at + 64.0 <= since.due_by(offset) <= at + 65.0


def test_marks_are_bounded_and_only_ever_late() -> None:
    """A slave delivers nothing: what it forgets counts as younger."""
    since = WaitingSince(64.0, 0.0)
    for offset in range(2_000):
        since.came(offset, offset * 2.0)
    assert len(since._marks) == MARKS_MAX
    assert since.due_by(0) >= 64.0
    assert since.due_by(1_999) == 1_999 * 2.0 + 65.0


def test_offsets_that_a_cut_gave_back_count_anew() -> None:
    """The log was cut: what comes at an old offset came now."""
    since = WaitingSince(64.0, 0.0)
    for offset in range(10):
        since.came(offset, offset * 10.0)
    since.came(4, 500.0)
    assert since.due_by(3) == 30.0 + 65.0
    assert since.due_by(4) == 565.0

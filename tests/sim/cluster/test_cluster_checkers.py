"""Tests that each checker of the simulator passes a sound history and fails a broken one."""

from dataclasses import replace

import pytest

from broker_trio.sim.clock import START_MS
from tests.simulator.checkers.acknowledged import AcknowledgedIsReadable, RefusedIsNotStored
from tests.simulator.checkers.consumers import (
    EverythingIsDelivered,
    HeldPullsResumed,
    NeverEarly,
    OffsetsInsideQueue,
)
from tests.simulator.checkers.contents import (
    BatchesAreWhole,
    InProducersOrder,
    OneOffsetOneMessage,
    OnlyWhatWasSent,
    StoredOnce,
)
from tests.simulator.checkers.retries import RetriesComeBack
from tests.simulator.checkers.verdict import Checker, Violation, judge
from tests.simulator.cluster.history import (
    AttemptOutcome,
    BrokerLife,
    FinalMessage,
    GroupOffset,
    History,
    SendAttempt,
    SimDelivery,
    SimSendBack,
)

Q = ("b", "t", 0)


def sent(number: int, **changes: object) -> SendAttempt:
    """Attempt number n at n seconds, acknowledged a hundredth later, at offset n − 1."""
    made = SendAttempt(
        "p", number, "t", b"m%d" % number, float(number), 0, AttemptOutcome.ACKED, number + 0.01,
        "b", 0, number - 1, "disk",
    )  # fmt: skip
    return replace(made, **changes)  # type: ignore[arg-type]


def got(
    number: int, at: float, *, offset: int | None = None, body: bytes | None = None
) -> SimDelivery:
    body = b"m%d" % number if body is None else body
    offset = number - 1 if offset is None else offset
    return SimDelivery("c", *Q, offset, 100 * number, body, at, START_MS + number * 1000, 0)


def placed(number: int, *, offset: int | None = None, body: bytes | None = None) -> FinalMessage:
    body = b"m%d" % number if body is None else body
    return FinalMessage(*Q, number - 1 if offset is None else offset, body, 0, 0, {})


def three() -> History:
    """Three messages sent, read at once, and in the queue."""
    history = History()
    history.lives["b"] = BrokerLife()
    for number in (1, 2, 3):
        history.sent.append(sent(number))
        history.deliveries.append(got(number, number + 0.02))
        history.final.append(placed(number))
    history.first_offsets[Q], history.end_offsets[Q] = 0, 3
    history.offsets.append(GroupOffset("g", *Q, 3, 3, 4.0))
    return history


def power(history: History, *times: float) -> History:
    for at in times:
        history.lives["b"].add("power", at)
        history.lives["b"].add("ready", at + 0.1)
    return history


ALL: list[Checker] = [
    AcknowledgedIsReadable(),
    RefusedIsNotStored(),
    OnlyWhatWasSent(),
    StoredOnce(),
    BatchesAreWhole(),
    OneOffsetOneMessage(sync=True),
    InProducersOrder(),
    OffsetsInsideQueue(),
    EverythingIsDelivered(["c"]),
    NeverEarly(),
    HeldPullsResumed(),
]


def broken(history: History, checker: Checker) -> str:
    """The invariant that the checker finds broken; none of its words matter here."""
    with pytest.raises(Violation) as caught:
        checker.check(history)
    return caught.value.invariant


@pytest.fixture
def history() -> History:
    return three()


def test_sound_record_passes() -> None:
    """And the verdict counts it."""
    verdict = judge(three(), ALL)
    assert (verdict.sent, verdict.acked, verdict.delivered, verdict.stored) == (3, 3, 3, 3)


def test_acknowledged_message_that_is_gone(history: History) -> None:
    """Durability "disk" survives a power loss, "memory" only what the flusher had time for."""
    del history.final[2]
    assert broken(history, AcknowledgedIsReadable()) == "I1"
    assert broken(power(history, 3.2), AcknowledgedIsReadable()) == "I1"
    history.sent[2].durability = "memory"
    AcknowledgedIsReadable().check(history)
    history.lives["b"] = BrokerLife()
    assert broken(power(history, 3.8), AcknowledgedIsReadable()) == "I1"


def test_kill_keeps_data_that_the_next_start_makes_durable(history: History) -> None:
    """A kill costs nothing by itself; the power may still take it until the broker is ready."""
    del history.final[2]
    history.sent[2].durability = "memory"
    life = history.lives["b"]
    life.add("kill", 3.1)
    assert broken(history, AcknowledgedIsReadable()) == "I1"
    life.add("power", 9.0)
    life.add("ready", 9.5)
    AcknowledgedIsReadable().check(history)


def test_acknowledged_message_at_another_offset(history: History) -> None:
    """The response named the queue and the offset."""
    history.sent[0].queue_offset = 5
    assert broken(history, AcknowledgedIsReadable()) == "I1"


def test_expired_message_may_be_gone(history: History) -> None:
    """Only where a scenario lets the broker delete, and only below the queue's first offset."""
    del history.final[0]
    history.first_offsets[Q] = 1
    AcknowledgedIsReadable(expires=True).check(history)
    assert broken(history, AcknowledgedIsReadable()) == "I1"


def test_refused_message_that_is_stored(history: History) -> None:
    """The producer sends it again, and there are two."""
    history.sent[1].outcome = AttemptOutcome.REFUSED
    assert broken(history, RefusedIsNotStored()) == "I20"


def test_checker_finds_bytes_that_were_never_sent() -> None:
    for change in (got(4, 5.0, body=b"x"), placed(4, body=b"x"), got(1, 0.5)):
        history = three()
        where: list[object] = (
            history.deliveries if isinstance(change, SimDelivery) else history.final
        )  # type: ignore[assignment]
        where.append(change)
        assert broken(history, OnlyWhatWasSent()) == "I2"


def test_message_in_another_topic(history: History) -> None:
    """Retry topics hold copies, others do not."""
    history.final.append(placed(1)._replace(topic="other"))
    assert broken(history, OnlyWhatWasSent()) == "I2"
    history.final[-1] = placed(1)._replace(topic="%RETRY%g")
    OnlyWhatWasSent().check(history)


def test_message_that_is_stored_twice(history: History) -> None:
    """Delayed messages are delivered at least once, others exactly."""
    history.final.append(placed(1, offset=3))
    assert broken(history, StoredOnce()) == "I3"
    history.sent[0].delay_level = 1
    StoredOnce().check(history)


def test_batch_in_pieces(history: History) -> None:
    """All of it in one queue, or nothing; a crash soon after may leave the begin of it."""
    history.sent = [replace(one, batch=1) for one in history.sent]
    BatchesAreWhole().check(history)
    del history.final[2]
    assert broken(history, BatchesAreWhole()) == "I3"
    power(history, 1.3)
    BatchesAreWhole().check(history)
    del history.final[0]
    assert broken(history, BatchesAreWhole()) == "I3"


def test_checker_finds_a_gap_in_queue_offsets(history: History) -> None:
    del history.final[1]
    assert broken(history, OneOffsetOneMessage()) == "I5"


def test_offset_that_changes_its_message(history: History) -> None:
    """Never under SYNC_FLUSH; under ASYNC_FLUSH only by a power loss soon after."""
    history.sent.append(sent(4, outcome=AttemptOutcome.UNKNOWN))
    history.deliveries.append(got(4, 2.5, offset=2))
    history.deliveries[-1] = history.deliveries[-1]._replace(store_ms=START_MS + 2_400)
    assert broken(history, OneOffsetOneMessage()) == "I5"
    power(history, 2.6)
    OneOffsetOneMessage().check(history)
    assert broken(history, OneOffsetOneMessage(sync=True)) == "I5"


def test_messages_out_of_order(history: History) -> None:
    """Of one producer in one queue; an unknown outcome may have come late."""
    history.final[0], history.final[1] = placed(2, offset=0), placed(1, offset=1)
    assert broken(history, InProducersOrder()) == "I6"
    history.sent[0].outcome = AttemptOutcome.UNKNOWN
    InProducersOrder().check(history)


def test_offset_beyond_the_end(history: History) -> None:
    """The group would skip what comes next."""
    history.offsets.append(GroupOffset("g", *Q, 4, 3, 5.0))
    assert broken(history, OffsetsInsideQueue()) == "I7"


def test_consumer_that_misses_a_message(history: History) -> None:
    """Never, or later than 30 s after the last fault."""
    missed = history.deliveries.pop()
    assert broken(history, EverythingIsDelivered(["c"])) == "I19"
    history.deliveries.append(missed._replace(at=40.0))
    assert broken(history, EverythingIsDelivered(["c"])) == "I19"
    history.healed_at = 20.0
    EverythingIsDelivered(["c"]).check(history)


def test_delayed_message_at_the_wrong_time(history: History) -> None:
    """Level 1 is one second; a second later is late."""
    history.sent[2].delay_level = 1
    assert broken(history, NeverEarly()) == "I12"
    history.deliveries[2] = got(3, 5.5)
    assert broken(history, NeverEarly()) == "I12"
    NeverEarly(late_s=None).check(history)
    history.deliveries[2] = got(3, 4.1)
    NeverEarly().check(history)


def test_held_pull_that_sleeps_on(history: History) -> None:
    """100 ms after the acknowledgement at the latest."""
    history.deliveries[1] = got(2, 2.2)
    assert broken(history, HeldPullsResumed()) == "I14"
    HeldPullsResumed(since=2.5).check(history)


def retried(times: int, at: float, *, topic: str = "%RETRY%g") -> SimDelivery:
    return got(1, at)._replace(topic=topic, reconsume_times=times)


def test_message_that_is_not_retried(history: History) -> None:
    """Sent back at level 1, it comes after a second, once more than before."""
    history.send_backs.append(SimSendBack("c", "g", b"m1", 0, 1, 2.0, 2.1, accepted=True))
    checker = RetriesComeBack(2)
    assert broken(history, checker) == "I4"
    history.deliveries.append(retried(1, 2.5))
    assert broken(history, checker) == "I12"
    history.deliveries[-1] = retried(1, 5.0)
    assert broken(history, checker) == "I12"
    history.deliveries[-1] = retried(1, 3.2)
    checker.check(history)


def test_dead_letters(history: History) -> None:
    """Who has used up the retries is there; nobody else is."""
    history.send_backs.append(SimSendBack("c", "g", b"m1", 2, 1, 2.0, 2.1, accepted=True))
    assert broken(history, RetriesComeBack(2)) == "I4"
    history.final.append(placed(1)._replace(topic="%DLQ%g"))
    RetriesComeBack(2).check(history)
    history.final.append(placed(2)._replace(topic="%DLQ%g"))
    assert broken(history, RetriesComeBack(2)) == "I4"

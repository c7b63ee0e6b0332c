"""Checks the messages in a simulated run's queues: their content, duplicates, offsets and order.

Each class checks one invariant against the run's `History`, the record of all sends, deliveries and
final queue contents, and raises `Violation`. An *attempt* is one try to send a message; its body is
unique. Numbers such as I2 are those of tests/simulator/invariants.py.

`history.final` lists the messages that are stored at the end. Their first fields are broker, topic
and queue id (`[:3]`, the queue) and offset (`[:4]`, the position). Scenarios choose the checkers
that apply, and run them after their last fault.
"""

from typing import Final, final

from broker_trio.sim.clock import START_MS
from tests.simulator.checkers.acknowledged import ASYNC_FLUSH_S, final_by_body
from tests.simulator.checkers.verdict import Violation
from tests.simulator.cluster.history import (
    AttemptOutcome,
    FinalMessage,
    History,
    SendAttempt,
    SimDelivery,
)

QueuePosition = tuple[str, str, int, int]
"""Broker, topic, queue id and offset."""
SHOWN: Final = 40  # bytes of a body in an error text


def check_dense(history: History) -> None:
    """I5: each queue has every offset from its first to its last, once."""
    queues: dict[tuple[str, str, int], list[int]] = {}
    for placed in history.final:
        queues.setdefault(placed[:3], []).append(placed.offset)
    for queue, low in history.first_offsets.items():
        found = queues.get(queue, [])
        high = history.end_offsets[queue]
        if found != list(range(low, high)):
            raise Violation("I5", f"{queue} from {low} to {high} holds {found}")


@final
class OnlyWhatWasSent:
    """I2: every delivered or stored message is byte for byte one that was sent to that topic.

    Retry and dead-letter topics have messages that were sent to another topic.
    """

    def check(self, history: History) -> None:
        attempts = history.attempts()
        everything: list[SimDelivery | FinalMessage] = [*history.deliveries, *history.final]
        for seen in everything:
            sent = attempts.get(seen.body)
            if sent is None:
                raise Violation("I2", f"nobody sent {seen.body[:SHOWN]!r}… of {seen[:5]}")
            if seen.topic != sent.topic and not seen.topic.startswith("%"):
                raise Violation("I2", f"{sent} turned up in {seen.topic}")
            if isinstance(seen, SimDelivery) and seen.at < sent.began:
                raise Violation("I2", f"{sent} was delivered at {seen.at:.4f} s")


@final
class StoredOnce:
    """I3: each attempt is stored at most once; delayed messages may be stored more often."""

    def check(self, history: History) -> None:
        attempts = history.attempts()
        for body, positions in final_by_body(history).items():
            sent = attempts[body]
            own = [position for position in positions if position.topic == sent.topic]
            if len(own) > 1 and not sent.delay_level:
                raise Violation("I3", f"{sent} is stored at {[position[:4] for position in own]}")


@final
class OneOffsetOneMessage:
    """I5: queues have no holes, and an offset has the same message for every reader, for ever.

    The one exception is a power loss under ASYNC_FLUSH. It may lose a message that was already
    read, and a later message may then get the same offset.
    """

    def __init__(self, *, flush_s: float = ASYNC_FLUSH_S, sync: bool = False) -> None:
        self._flush_s = flush_s
        self._sync = sync

    def check(self, history: History) -> None:
        held = {placed[:4]: placed.body for placed in history.final}
        check_dense(history)
        for got in history.deliveries:
            position = (got.broker, got.topic, got.queue_id, got.offset)
            first = history.first_offsets.get(position[:3])
            if first is None or got.offset < first or held.get(position) == got.body:
                continue
            if not self._may_be_gone(history, got):
                now = held.get(position, b"nothing")
                raise Violation(
                    "I5",
                    f"{got.consumer} read {got.body[:SHOWN]!r}… at {position}, {got.at:.4f} s; "
                    f"in the end it is {now[:SHOWN]!r}…",
                )

    def _may_be_gone(self, history: History, got: SimDelivery) -> bool:
        if self._sync:
            return False
        stored = (got.store_ms - START_MS) / 1000
        return history.lives[got.broker].may_lose(stored, got.at, self._flush_s)


@final
class InProducersOrder:
    """I6: acknowledged messages of one producer are in each queue in the order of its sends.

    Messages sent at the same time may be in any order.
    """

    def check(self, history: History) -> None:
        attempts = history.attempts()
        newest: dict[tuple[str, str, int, str], tuple[int, FinalMessage]] = {}
        for placed in sorted(history.final, key=lambda placed: placed[:4]):
            sent = attempts[placed.body]
            if (
                sent.outcome is not AttemptOutcome.ACKED
                or sent.delay_level
                or sent.topic != placed.topic
            ):
                continue
            key = (*placed[:3], sent.producer)
            number, before = newest.get(key, (0, placed))
            # Concurrent sends (a burst) share the number of the first.
            mine = sent.burst or sent.number
            if mine < number:
                raise Violation("I6", f"{sent} lies behind its #{number} at {before[:4]}")
            newest[key] = (mine, placed)


@final
class BatchesAreWhole:
    """I3: a batch is stored at consecutive offsets of one queue, or not at all.

    After a crash soon after the send only its first messages may be left.
    """

    def check(self, history: History) -> None:
        positions = final_by_body(history)
        batches: dict[tuple[str, int], list[SendAttempt]] = {}
        for sent in history.sent:
            if sent.batch:
                batches.setdefault((sent.producer, sent.batch), []).append(sent)
        for batch in batches.values():
            found = [positions.get(sent.body) for sent in batch]
            stored = [position[0][:4] if position else None for position in found]
            whole = _one_behind_the_other(stored[0], len(stored))
            if history.crashed(batch[0].began, batch[0].ended + ASYNC_FLUSH_S):
                count = len(stored) - stored.count(None)
                whole[count:] = [None] * (len(stored) - count)
            if stored != whole:
                raise Violation("I3", f"the batch of {batch[0]} is stored at {stored}")


def _one_behind_the_other(first: QueuePosition | None, count: int) -> list[QueuePosition | None]:
    if first is None:
        return [None] * count
    broker, topic, queue_id, offset = first
    return [(broker, topic, queue_id, offset + index) for index in range(count)]

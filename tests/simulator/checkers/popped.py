"""Checks what the consumers of a group see when they pop messages in a simulated run.

A popped message is invisible to the other consumers during its reservation, and comes again unless
it is acknowledged by then. The scenarios of pop and of gRPC proxies report each response to a
`PopBook`, which checks these invariants:

    I39  each acknowledged message is acknowledged by a consumer, or becomes a dead letter
    I40  a message comes again on time: not early, not after its ack, and not late
    I41  an ordered queue has one consumer at a time, who gets its messages in order

A request counts from the moment it is sent, since it may take effect without a response.
"""

from dataclasses import dataclass
from math import inf
from typing import Final, final

import trio

from broker_trio.wire.pop.handles import PoppedMessage
from tests.simulator.checkers.verdict import Violation

DURABLE_S: Final = 0.5  # from an ack until its record is safe, without a fault
LATE_S: Final = 0.1  # how long after its reservation a message may come again
TRAVEL_S: Final = 0.1  # for a request, a response, and a flush between them


@dataclass(slots=True)
class PopFate:
    """What happened to one stored message. Its reservation ends between `from_s` and `until_s`."""

    body: bytes
    from_s: float = 0.0
    until_s: float = inf
    changed_s: float = 0.0  # when these two were last set
    is_ack_sent: bool = False
    acked_s: float = inf
    delivered_s: float = 0.0


@final
class PopBook:
    """The messages of one group, by queue and offset. Methods raise `Violation`."""

    def __init__(self, *, is_ordered: bool) -> None:
        self.is_ordered = is_ordered
        self.fates: dict[tuple[int, int], PopFate] = {}
        self.faults = (inf, inf)  # When the run's faults began and ended.
        self.redeliveries = 0

    def _is_calm(self, since_s: float, until_s: float) -> bool:
        """Whether this period lies wholly before or after the run's faults."""
        return until_s < self.faults[0] or since_s > self.faults[1]

    def _is_kept(self, at_s: float) -> bool:
        """Whether a change made at `at_s` became durable while no fault was active."""
        return self._is_calm(at_s, at_s + DURABLE_S)

    def fate(self, one: PoppedMessage) -> PopFate:
        """Return the entry of a message, in which the consumer also notes its acks."""
        position = one.handle.queue_id, one.handle.offset
        return self.fates.setdefault(position, PopFate(one.message.body))

    def got(self, popped: list[PoppedMessage], asked_s: float, invisible_s: float) -> None:
        """Note the response, maybe empty, to a pop that was sent at `asked_s`.

        `invisible_s` is the length of the reservation that the pop asked for.

        A message must not come after its ack, or before its reservation has ended, with two
        exceptions. A fault may have undone the ack or the reservation before it was durable
        (`_is_kept`). And in an ordered queue, a redelivery repeats the messages behind it, even
        acknowledged ones.
        """
        now = trio.current_time()
        if self.is_ordered:
            self._check_order(popped, now)
        else:
            self._check_punctual(asked_s, now)
        for one in popped:
            fate = self.fate(one)
            is_acked = fate.acked_s < asked_s and self._is_kept(fate.acked_s)
            follows_repeat = fate.is_ack_sent and self._follows_repeat(one)
            if is_acked and not follows_repeat:
                raise Violation("I40", f"{fate.body!r} came again after its ack")
            if now < fate.from_s and self._is_kept(fate.changed_s) and not follows_repeat:
                raise Violation("I40", f"{fate.body!r} came again {fate.from_s - now:.2f} s early")
            self.redeliveries += one.attempt > 1
            fate.from_s = asked_s + invisible_s
            fate.until_s = now + invisible_s
            fate.changed_s = now
            fate.delivered_s = now

    def _follows_repeat(self, one: PoppedMessage) -> bool:
        """Whether the previous offset of an ordered queue was redelivered, so this one is too."""
        before = self.fates.get((one.handle.queue_id, one.handle.offset - 1))
        if not self.is_ordered or before is None:
            return False
        return before.delivered_s > self.fate(one).delivered_s

    def _check_order(self, popped: list[PoppedMessage], now: float) -> None:
        """Check I41 for one response.

        The offset before each message must have had its ack sent, or come earlier in this response.
        And no message of the same queues may still be reserved without an ack.
        """
        positions = [(one.handle.queue_id, one.handle.offset) for one in popped]
        for index, (queue_id, offset) in enumerate(positions):
            before = self.fates.get((queue_id, offset - 1))
            is_settled = before is not None and before.is_ack_sent
            if offset and not is_settled and (queue_id, offset - 1) not in positions[:index]:
                raise Violation("I41", f"offset {offset} of queue {queue_id} came out of order")
        queues = {queue_id for queue_id, _ in positions}
        for (queue_id, offset), fate in self.fates.items():
            if queue_id in queues and now < fate.from_s and not fate.is_ack_sent:
                text = f"queue {queue_id} went to a second consumer while {offset} was reserved"
                raise Violation("I41", text)

    def _check_punctual(self, asked_s: float, now: float) -> None:
        """Check that no reservation expired during this pop without a prompt redelivery."""
        for fate in self.fates.values():
            due_s = max(fate.until_s, asked_s)
            is_late = due_s + LATE_S + TRAVEL_S < now and not fate.is_ack_sent
            if is_late and self._is_calm(fate.changed_s, now):
                raise Violation("I40", f"{fate.body!r} is {now - due_s:.2f} s late")

    def check_committed(self, queue_id: int, offset: int) -> None:
        """Check that every message below a committed offset has had an ack sent.

        A pull consumer or Apache's broker would begin at that offset, and skip the others.
        """
        for before in range(offset):
            fate = self.fates.get((queue_id, before))
            if fate is None or not fate.is_ack_sent:
                raise Violation("I39", f"offset {offset} is committed, and {before} has no ack")

    def settled(self) -> set[bytes]:
        """Return the bodies of the messages for which an ack was sent."""
        return {fate.body for fate in self.fates.values() if fate.is_ack_sent}

"""Checks that acknowledged messages are stored after a simulated run, and refused ones are not.

Each acknowledgement names the durability that it reached, which decides what may be lost:

    SEND_OK with durability "disk"      survives everything
    SEND_OK with durability "memory"    survives kill −9; a power loss may take messages that were
                                        acknowledged less than `flush_s` before

A refused message must not be stored, because its producer may send it again. Scenarios pass these
checkers to `judge`, which calls each with the run's `History`: every send, and the final contents
of all queues. I1 and I20 are the invariants' numbers in tests/simulator/invariants.py.

Every body is unique, so it identifies its send. A *message's position*, the first four fields of a
`FinalMessage`, is its broker, topic, queue id and offset.
"""

from typing import Final, final

from tests.simulator.checkers.verdict import Violation
from tests.simulator.cluster.history import AttemptOutcome, FinalMessage, History, SendAttempt

ASYNC_FLUSH_S: Final = 0.6
"""The flush interval of 500 ms, and then fsyncs of two segments and their directory, 8 ms each."""


def final_by_body(history: History) -> dict[bytes, list[FinalMessage]]:
    """The stored messages at the end of the run, by their bodies."""
    found: dict[bytes, list[FinalMessage]] = {}
    for placed in history.final:
        found.setdefault(placed.body, []).append(placed)
    return found


@final
class AcknowledgedIsReadable:
    """I1: an acknowledged message is stored at the offset that its receipt names.

    A delayed message may be at any offset, and more than once.
    """

    def __init__(self, *, flush_s: float = ASYNC_FLUSH_S, expires: bool = False) -> None:
        """`expires`: the oldest messages of a queue may have been deleted for space."""
        self._flush_s = flush_s
        self._expires = expires

    def check(self, history: History) -> None:
        positions = final_by_body(history)
        for sent in history.sent:
            if sent.outcome is AttemptOutcome.ACKED and not self._may_be_gone(history, sent):
                self._check_one(sent, positions.get(sent.body, []))

    def _check_one(self, sent: SendAttempt, positions: list[FinalMessage]) -> None:
        if not positions:
            raise Violation("I1", f"an acknowledged message is gone: {sent}")
        if sent.delay_level:
            return
        receipt = (sent.broker, sent.topic, sent.queue_id, sent.queue_offset)
        found = [position[:4] for position in positions]
        if receipt not in found:
            raise Violation("I1", f"{sent} is not where its receipt says, but at {found}")

    def _may_be_gone(self, history: History, sent: SendAttempt) -> bool:
        first = history.first_offsets.get((sent.broker, sent.topic, sent.queue_id), 0)
        if self._expires and sent.queue_offset < first:
            return True
        life = history.lives[sent.broker]
        if sent.durability == "disk":
            return False
        return life.may_lose(sent.began, sent.ended, self._flush_s)


@final
class RefusedIsNotStored:
    """I20: a refused message is not stored."""

    def check(self, history: History) -> None:
        positions = final_by_body(history)
        for sent in history.sent:
            if (
                sent.outcome in {AttemptOutcome.REFUSED, AttemptOutcome.NOT_SENT}
                and sent.body in positions
            ):
                raise Violation("I20", f"{sent} is stored: {positions[sent.body][0][:4]}")

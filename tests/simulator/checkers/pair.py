"""Checks that a simulated pair lost only what its mode allows, and that both logs are equal.

The checkers run at the end of each scenario of a master and its slave. Each change of master makes
an epoch record, which names the new master and the log offset at which it starts.

A switchover has `handover` in its record. `--accept-loss` makes a forced record. The modes allow
these losses:

    mode    SEND_OK     a message that was acknowledged or read may be lost
    C, D    two copies  only if an operator accepted a loss (a forced record)
    A, B    one copy    the same; or if the slave was promoted without it: another master's record
                        starts at or before its log offset, and is not that of a switchover
    A                   the same; or if the power was lost before the flush

An epoch record excuses only the loss of messages sent before it came into force. So if a replaced
master keeps acknowledging sends, the loss of those messages is a violation.

Each checker reads the run's `History` (all sends, deliveries and final queue contents), and raises
`Violation` with an invariant's number from tests/simulator/invariants.py. `PairWatch` has
collected the epoch records during the run. A position (`[:4]`) is broker, topic, queue id and
offset.
"""

from typing import final

from broker_trio.model.pair import EpochRecord
from broker_trio.sim.clock import START_MS
from tests.simulator.checkers.acknowledged import ASYNC_FLUSH_S, final_by_body
from tests.simulator.checkers.contents import SHOWN, check_dense
from tests.simulator.checkers.verdict import Violation
from tests.simulator.cluster.history import AttemptOutcome, History, SendAttempt
from tests.simulator.cluster.pair import Mode
from tests.simulator.cluster.pair_watch import PairWatch


@final
class Promised:
    """The durability guarantee of a mode: decides by the table above which messages may be lost."""

    def __init__(self, mode: Mode, watch: PairWatch) -> None:
        self._mode = mode
        self._watch = watch

    def may_be_gone(
        self, history: History, physical_offset: int, began: float, ended: float, durability: str
    ) -> bool:
        """Whether a message that was acknowledged or read between two times may be lost.

        `durability` is "memory" or "disk" for one copy, "replicated" or "replicated_disk" for two.
        """
        if self._watch.accepted_at >= began:  # an operator has accepted a loss since
            return True
        if durability in {"replicated", "replicated_disk"}:
            return False
        later = [one.record for one in self._watch.records.values() if one.at >= began]
        if self._was_left_behind(later, physical_offset):
            return True
        lives = history.lives.values()
        return durability == "memory" and any(
            life.may_lose(began, ended, ASYNC_FLUSH_S) for life in lives
        )

    def _was_left_behind(self, later: list[EpochRecord], physical_offset: int) -> bool:
        """Whether an async pair promoted a slave that did not have the message."""
        if self._mode.copies == 2:
            return False
        return any(record.start <= physical_offset for record in later if not record.is_switchover)

    def of_readers(self) -> str:
        """The durability of messages that consumers read: that of this mode's acknowledgements."""
        if self._mode.copies == 2:
            return "replicated_disk" if self._mode.flushes else "replicated"
        return "disk" if self._mode.flushes else "memory"


@final
class PairKeepsAcknowledged:
    """I1: an acknowledged message is at the offset in its receipt, unless its loss is allowed.

    A delayed message may be at any offset of its own topic.
    """

    def __init__(self, promised: Promised) -> None:
        self._promised = promised

    def check(self, history: History) -> None:
        positions = final_by_body(history)
        for sent in history.sent:
            if sent.outcome is not AttemptOutcome.ACKED:
                continue
            found = [position[:4] for position in positions.get(sent.body, [])]
            receipt = (sent.broker, sent.topic, sent.queue_id, sent.queue_offset)
            if receipt in found or (found and sent.delay_level):
                continue
            if not self._may_be_gone(history, sent):
                where = f"is at {found}" if found else "is gone"
                raise Violation(
                    "I1", f"acknowledged as {sent.durability}, {sent} (log {sent.physical_offset}) "
                    f"{where}"
                )  # fmt: skip

    def _may_be_gone(self, history: History, sent: SendAttempt) -> bool:
        return self._promised.may_be_gone(
            history, sent.physical_offset, sent.began, sent.ended, sent.durability
        )


@final
class PairOneOffsetOneMessage:
    """I5, I10: queues have no holes, and an offset has the same message for every reader."""

    def __init__(self, promised: Promised) -> None:
        self._promised = promised

    def check(self, history: History) -> None:
        check_dense(history)
        held = {placed[:4]: placed.body for placed in history.final}
        for got in history.deliveries:
            position = (got.broker, got.topic, got.queue_id, got.offset)
            # Skip queues that were not read at the run's end, and messages that are still there.
            if position[:3] not in history.first_offsets or held.get(position) == got.body:
                continue
            # A consumer has read a message that is gone, which the mode must allow.
            stored = min((got.store_ms - START_MS) / 1000, got.at)
            durability = self._promised.of_readers()
            if not self._promised.may_be_gone(
                history, got.physical_offset, stored, got.at, durability
            ):
                now = held.get(position, b"nothing")[:SHOWN]
                raise Violation(
                    "I5",
                    f"{got.consumer} read {got.body[:SHOWN]!r}… at {position} (log "
                    f"{got.physical_offset}), {got.at:.4f} s; in the end it is {now!r}…",
                )


@final
class CopiesAreOne:
    """I8: both commit logs have the same bytes. cluster/pair_closing.py fills in the result."""

    def __init__(self) -> None:
        self.compared = 0
        self.difference = ""

    def check(self, history: History) -> None:
        del history
        if self.difference or not self.compared:
            raise Violation("I8", self.difference or "no byte of the two logs was compared")

"""Lets the popped messages of each lite topic reach handlers one after the other; no I/O.

    chat-17   m4  │ m5  m6       m4 is the *head*: a handler has it, or may take it
    chat-18   m0  │              m5 and m6 are the *head's followers*

One pop may bring several messages of a lite topic. `HeldReservations` adds them here, and offers
only each head to handlers.

A broker delivers no more of a lite topic until its head and followers are settled. So the client
only has to keep the order among the messages of one pop.
"""

from collections import deque
from typing import final

from broker_trio.client.consume.pop.reservation import HeldReservation


@final
class LiteSequences:
    """The unsettled messages of each lite topic, beginning with the head."""

    def __init__(self) -> None:
        self._sequences: dict[str, deque[HeldReservation]] = {}

    def append(self, reservation: HeldReservation) -> bool:
        """Add a message, and return whether it is the head."""
        assert reservation.lite_topic is not None
        sequence = self._sequences.setdefault(reservation.lite_topic, deque())
        sequence.append(reservation)
        return len(sequence) == 1

    def remove_outdated(self, repeated: HeldReservation) -> list[HeldReservation]:
        """Remove the followers of an earlier pop, if the broker has begun to repeat its messages.

        Their reservations have ended, for example in a failover. A running handler keeps its
        message.
        """
        assert repeated.lite_topic is not None
        sequence = self._sequences.get(repeated.lite_topic)
        if not sequence or not _is_repeated_by(sequence[-1], repeated):
            return []
        head = sequence.popleft()
        head.dropped = True
        followers = list(sequence)
        sequence.clear()
        sequence.append(head)
        return followers

    def advance(self, reservation: HeldReservation) -> HeldReservation | None:
        """Remove a settled head, and return the next one. Does nothing for other reservations."""
        if reservation.lite_topic is None or not self._is_head(reservation):
            return None
        sequence = self._sequences[reservation.lite_topic]
        sequence.popleft()
        if sequence:
            return sequence[0]
        del self._sequences[reservation.lite_topic]
        return None

    def remove_followers(self, lite_topic: str) -> list[HeldReservation]:
        sequence = self._sequences.get(lite_topic)
        if not sequence:
            return []
        self._sequences[lite_topic] = deque([sequence.popleft()])
        return list(sequence)

    def _is_head(self, reservation: HeldReservation) -> bool:
        sequence = self._sequences.get(reservation.lite_topic or "")
        return sequence is not None and sequence[0] is reservation


def _is_repeated_by(old: HeldReservation, new: HeldReservation) -> bool:
    is_same_queue = old.queue == new.queue and old.handle.retry == new.handle.retry
    return is_same_queue and new.handle.offset <= old.handle.offset

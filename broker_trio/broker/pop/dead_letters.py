"""Moves reserved messages to their group's dead-letter topic.

A reserved message becomes a dead letter when it has had all its attempts, or when its consumer asks
for that. taking.py calls `bury` in the first case, and acking.py in the second.

The dead letter is appended before the record that removes its reservation. So a log that has lost
the dead letter still has the reservation, and the message is delivered again.
"""

from typing import final

from broker_trio.broker.pop.reservations import QueueReservations, Reservation
from broker_trio.broker.pop.table import ReservationTable
from broker_trio.broker.produce.dead_letters import DeadLetterWriter
from broker_trio.store.store import Store


@final
class PopDeadLetters:
    """Writes the dead letters of popped groups."""

    def __init__(self, store: Store, writer: DeadLetterWriter, table: ReservationTable) -> None:
        self._store = store
        self._writer = writer
        self._table = table

    def bury(
        self, queue: QueueReservations, reservation: Reservation, record: bytes, cause: str | None
    ) -> None:
        """Append the dead letter and remove the reservation. Raises `Refused`."""
        self._writer.append(
            queue.group, queue.stored_topic, record, cause or "", reservation.attempt
        )
        self._table.remove(queue, reservation.offset)
        self._store.write_out()

"""Moves leased messages to their group's dead-letter topic.

A leased message becomes a dead letter when it has had all its attempts, or when its consumer asks
for that. taking.py calls `bury` in the first case, and acking.py in the second.

The dead letter is appended before the record that removes its lease. So a log that has lost the
dead letter still has the lease, and the message is delivered again.
"""

from typing import final

from broker_trio.broker.pop.leases import PopLease, QueueLeases
from broker_trio.broker.pop.table import LeaseTable
from broker_trio.broker.produce.dead_letters import DeadLetterWriter
from broker_trio.store.store import Store


@final
class PopDeadLetters:
    """Writes the dead letters of popped groups."""

    def __init__(self, store: Store, writer: DeadLetterWriter, table: LeaseTable) -> None:
        self._store = store
        self._writer = writer
        self._table = table

    def bury(self, queue: QueueLeases, lease: PopLease, record: bytes, cause: str | None) -> None:
        """Append the dead letter and remove the lease. Raises `Refused`."""
        self._writer.append(queue.group, queue.stored_topic, record, cause or "", lease.attempt)
        self._table.remove(queue, lease.offset)
        self._store.write_out()

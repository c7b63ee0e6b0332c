"""Moves leased messages to their group's dead-letter topic.

A *lease* marks a popped message as unacknowledged, and is saved by records in the commit log. Its
message becomes a dead letter when it has had all its attempts, or when its consumer asks for that.
taking.py calls `bury` in the first case, and acking.py in the second.

The dead letter is appended before the record that removes its lease. So a log that has lost the
dead letter still has the lease, and the message is delivered again.
"""

from typing import final

from broker_trio.broker.counters import BrokerStats
from broker_trio.broker.pop.leases import PopLease, QueueLeases
from broker_trio.broker.pop.table import LeaseTable
from broker_trio.broker.produce.admission import Admission
from broker_trio.broker.produce.delays import copy_of
from broker_trio.broker.produce.send_back import DELAY_OF_RETURNED, RECONSUME_TIMES_MAX, one_line
from broker_trio.broker.tables.topics import BrokerTopics
from broker_trio.model import message as names
from broker_trio.model.errors import Refused
from broker_trio.store.store import Store
from broker_trio.wire.pop.handles import popped_topic
from broker_trio.wire.records.record import decode_record, stored_properties


@final
class PopDeadLetters:
    """Writes the dead letters of popped groups."""

    def __init__(
        self,
        store: Store,
        admission: Admission,
        topics: BrokerTopics,
        table: LeaseTable,
        stats: BrokerStats,
    ) -> None:
        self._store = store
        self._admission = admission
        self._topics = topics
        self._table = table
        self._stats = stats

    def bury(self, queue: QueueLeases, lease: PopLease, record: bytes, cause: str | None) -> None:
        """Append the dead letter and remove the lease. Raises `Refused`."""
        message = decode_record(record)
        topic = popped_topic(queue.group, queue.stored_topic)
        first_topic = message.first_topic if topic == queue.stored_topic else topic
        properties = {
            names.PROPERTY_ORIGIN_MESSAGE_ID: message.offset_message_id,
            **message.properties,
            names.PROPERTY_RETRY_TOPIC: first_topic,
            names.PROPERTY_DLQ_ORIGIN_TOPIC: first_topic,
            names.PROPERTY_DLQ_ORIGIN_MESSAGE_ID: message.message_id,
            names.PROPERTY_DELAY: DELAY_OF_RETURNED,
            names.OUR_DLQ_CAUSE: one_line(cause or ""),
        }
        try:
            appender = self._admission.admit(None, count=1, size=len(record), refusals=0)
        except Refused as refusal:  # never `MustForward`: the other replica has another table
            raise Refused(refusal.code, refusal.remark) from None
        draft = copy_of(message, self._topics.ensure_dlq(queue.group).topic_name, 0, properties)
        if len(draft.properties) > names.PROPERTIES_SIZE_MAX:
            draft.properties = stored_properties(record)  # or it would keep its lease for ever
        draft.reconsume_times = min(message.reconsume_times + lease.attempt, RECONSUME_TIMES_MAX)
        appender.append(draft)
        self._table.remove(queue, lease.offset)
        self._stats.group_topic(queue.group, topic).dead_letters += 1
        self._store.write_out()

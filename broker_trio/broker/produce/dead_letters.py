"""Appends the dead letters that the broker makes by itself, and not on a consumer's request.

These are popped messages without attempts left. send_back.py has the dead letters that consumers
which pull ask for.
"""

from typing import final

from broker_trio.broker.counters import BrokerStats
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
class DeadLetterWriter:
    """Copies stored messages to a group's dead-letter topic."""

    def __init__(
        self, store: Store, admission: Admission, topics: BrokerTopics, stats: BrokerStats
    ) -> None:
        self._store = store
        self._admission = admission
        self._topics = topics
        self._stats = stats

    def append(
        self, group: str, stored_topic: str, record: bytes, cause: str, attempts: int
    ) -> None:
        """Append the copy of a record that had this many `attempts`. Raises `Refused`.

        The caller has the log written, or waits for its confirmation.
        """
        message = decode_record(record)
        topic = popped_topic(group, stored_topic)
        first_topic = message.first_topic if topic == stored_topic else topic
        properties = {
            names.PROPERTY_ORIGIN_MESSAGE_ID: message.offset_message_id,
            **message.properties,
            names.PROPERTY_RETRY_TOPIC: first_topic,
            names.PROPERTY_DLQ_ORIGIN_TOPIC: first_topic,
            names.PROPERTY_DLQ_ORIGIN_MESSAGE_ID: message.message_id,
            names.PROPERTY_DELAY: DELAY_OF_RETURNED,
            names.OUR_DLQ_CAUSE: one_line(cause),
        }
        try:
            appender = self._admission.admit(None, count=1, size=len(record), refusals=0)
        except Refused as refusal:  # never `MustForward`: the other replica decides by itself
            raise Refused(refusal.code, refusal.remark) from None
        draft = copy_of(message, self._topics.ensure_dlq(group).topic_name, 0, properties)
        if len(draft.properties) > names.PROPERTIES_SIZE_MAX:
            draft.properties = stored_properties(record)  # or it could never become a dead letter
        draft.reconsume_times = min(message.reconsume_times + attempts, RECONSUME_TIMES_MAX)
        appender.append(draft)
        self._stats.group_topic(group, topic).dead_letters += 1

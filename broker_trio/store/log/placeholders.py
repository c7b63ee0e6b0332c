"""Encodes the records that take the place of lost ones in the commit log. No I/O.

A repair writes a placeholder over damaged records of which no replica has a good copy. It is as
long as what it replaces, so all offsets stay, and the log can be scanned and copied again. It has
the form of a rolled-back transaction's record, which brokers normally add to no consume queue:

    named     the topic and queue offset of the lost message, and -1 - its queue id
    unnamed   queue id and queue offset -1; it stands for any number of records

This broker dispatches a named placeholder to the lost message's offset in its consume queue, so
that a reader finds it there and counts the loss.
"""

from typing import Final, NamedTuple

from broker_trio.store.entry import Entry
from broker_trio.wire.records.record import RecordInfo, record_parts, record_size

ROLLBACK_FLAG: Final = 0xC
NO_HOST: Final = bytes(8)
UNNAMED_TOPIC: Final = "_"
PLACEHOLDER_BYTES_MIN: Final = record_size(UNNAMED_TOPIC, 0, 0, 0)  # No record is shorter.


class LostRecord(NamedTuple):
    """Bytes of the log that are given up, and the message that they held, if that is known."""

    position: int
    size: int
    topic: str = UNNAMED_TOPIC
    queue_id: int = 0
    queue_offset: int = -1

    @property
    def is_named(self) -> bool:
        return self.queue_offset >= 0


def encode_placeholder(lost: LostRecord, store_timestamp_ms: int) -> bytes:
    parts = record_parts(
        topic=lost.topic,
        queue_id=-1 - lost.queue_id,
        queue_offset=lost.queue_offset,
        physical_offset=lost.position,
        flag=0,
        sys_flag=ROLLBACK_FLAG,
        born_timestamp_ms=0,
        born_host=NO_HOST,
        store_timestamp_ms=store_timestamp_ms,
        store_host=NO_HOST,
        reconsume_times=0,
        prepared_transaction_offset=0,
        body=bytes(lost.size - record_size(lost.topic, 0, 0, 0)),
        properties=b"",
    )
    return b"".join(parts)


def is_placeholder(record: RecordInfo | Entry) -> bool:
    return record.queue_id < 0 and record.sys_flag == ROLLBACK_FLAG

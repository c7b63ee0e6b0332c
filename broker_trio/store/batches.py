"""Turns the body of a batch into its records, units and index rows, each as one buffer.

    items of a batch ─▶ pack_batch ─▶ records ─▶ commit log
                                      units, rows ─▶ PackedBatch ─▶ consume queue, key index

A batch has one queue, so its units and rows are known when it is appended. Making an `Entry` for
each of its messages, and reading that twice, would take longer than all of this. The dispatcher
asks for entries only where a batch cannot be handled as a whole.
"""

import sys
from array import array
from collections.abc import Sequence
from itertools import count, repeat
from typing import Final, NamedTuple
from zlib import crc32

import msgspec

from broker_trio.native import compiled
from broker_trio.store.entry import Entry
from broker_trio.store.index.key_hash import topic_key_hash
from broker_trio.store.index.rows import rows_of
from broker_trio.store.queues.units import UNIT, UNIT_BYTES
from broker_trio.wire.records.batch import decode_batch
from broker_trio.wire.records.properties import find_property, tags_code_of
from broker_trio.wire.records.record import record_parts, topic_field

_new: Final = tuple.__new__  # a named tuple's own constructor costs twice as much


class BatchHead(NamedTuple):
    """What the records of a batch share, and the offsets of the first. C relies on this order."""

    topic: str
    queue_id: int
    queue_offset: int
    physical_offset: int
    sys_flag: int
    born_timestamp_ms: int
    born_host: bytes
    store_timestamp_ms: int
    store_host: bytes
    reconsume_times: int


class PackedBatch(msgspec.Struct, gc=False):
    """An appended batch without its bodies. Its records lie from the head's offset up to `end`."""

    head: BatchHead
    end: int
    units: bytes
    rows: bytes
    properties: Sequence[bytes]  # of each record, as stored
    last: Entry  # that of its last record

    @classmethod
    def of(
        cls, head: BatchHead, units: bytes, rows: bytes, properties: Sequence[bytes]
    ) -> "PackedBatch":
        topic, queue_id, first, _, sys_flag, _, _, stored_ms, _, _ = head
        at, text = len(properties) - 1, properties[-1]
        position, size, code = UNIT.unpack_from(units, at * UNIT_BYTES)
        last = topic, queue_id, first + at, position, size, code, stored_ms, sys_flag, text
        return cls(head, position + size, units, rows, properties, _new(Entry, last))

    def entries(self) -> list[Entry]:
        return _entries(self.head, self.units, self.properties)

    def sizes(self) -> list[int]:
        sizes = array("I", self.units)[2::5]  # of a unit's five words, the third
        if sys.byteorder == "little":
            sizes.byteswap()
        return sizes.tolist()


def _entries(head: BatchHead, units: bytes, properties: Sequence[bytes]) -> list[Entry]:
    fields = zip(
        repeat(head.topic), repeat(head.queue_id), count(head.queue_offset),
        *zip(*UNIT.iter_unpack(units), strict=True), repeat(head.store_timestamp_ms),
        repeat(head.sys_flag), properties, strict=False,
    )  # fmt: skip
    return list(map(_new, repeat(Entry), fields))


def _stored(properties: bytes, added: bytes) -> bytes:
    is_closed = not added or properties.endswith(b"\x02")
    return properties + (added if is_closed else b"\x02" + added)


@compiled()
def batch_size(body: bytes, added: bytes, empty_size: int) -> int:
    """The bytes of all records; one without any content has `empty_size`."""
    return sum(
        empty_size + len(item.body) + len(_stored(item.properties, added))
        for item in decode_batch(body)
    )


@compiled(crc32, topic_field, tags_code_of, topic_key_hash)
def pack_batch(
    head: BatchHead, body: bytes, added: bytes
) -> tuple[bytes, bytes, bytes, list[bytes]]:
    """The records, units, rows and stored properties of a valid batch that is not empty.

    `added` is stored behind the properties of each message.
    """
    topic, queue_id, first, position, sys_flag, born_ms, born_host, now, store_host, times = head
    records, units, properties = [], bytearray(), []
    for offset, item in enumerate(decode_batch(body), first):
        properties.append(stored := _stored(item.properties, added))
        parts = record_parts(
            topic, queue_id, offset, position, item.flag, sys_flag, born_ms, born_host, now,
            store_host, times, 0, item.body, stored,
        )  # fmt: skip
        records.append(record := b"".join(parts))
        tags = find_property(stored, b"TAGS")
        units += UNIT.pack(position, len(record), 0 if tags is None else tags_code_of(tags))
        position += len(record)
    rows = rows_of(_entries(head, bytes(units), properties))
    return b"".join(records), bytes(units), rows, properties


@compiled()
def message_ids(prefix: bytes, units: bytes) -> str:
    """The ids of the records with these units, as the reply to a batch lists them."""
    return b",".join([b"%b%016X" % (prefix, unit[0]) for unit in UNIT.iter_unpack(units)]).decode()

"""Defines `Entry`, a stored record without its body, from which queues and index are built.

Appends make entries of new messages, recovery makes them by decoding the log. A test compares both,
field by field, so that queues and index are the same either way.
"""

from collections.abc import Sequence
from itertools import count, repeat
from typing import NamedTuple

from broker_trio.native import compiled


class Entry(NamedTuple):
    """A stored record, which consumers can read after it is dispatched."""

    topic: str
    queue_id: int
    queue_offset: int
    physical_offset: int
    size: int
    tags_code: int  # Java hash of TAGS, or the deliver time in SCHEDULE_TOPIC_XXXX
    store_timestamp_ms: int
    sys_flag: int
    properties: bytes  # as stored: name 0x01 value 0x02 …


class Appended(NamedTuple):
    """The offsets of an appended record."""

    physical_offset: int
    queue_offset: int
    size: int
    store_timestamp_ms: int
    next_physical_offset: int  # the record's end: it is durable when the log is flushed up to there


@compiled(Entry)
def run_entries(
    topic: str,
    queue_ids: Sequence[int],
    queue_offsets: Sequence[int],
    begin: int,
    size: int,
    tags_code: int,
    store_timestamp_ms: int,
    sys_flag: int,
    properties: Sequence[bytes],
) -> list[Entry]:
    """The entries of adjacent records of one size, from the physical offset `begin` on."""
    fields = zip(
        repeat(topic), queue_ids, queue_offsets, count(begin, size), repeat(size),
        repeat(tags_code), repeat(store_timestamp_ms), repeat(sys_flag), properties, strict=False,
    )  # fmt: skip
    return list(map(tuple.__new__, repeat(Entry), fields))

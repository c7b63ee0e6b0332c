"""Encodes the commit-log records of a burst in one pass."""

from collections.abc import Sequence
from itertools import accumulate
from zlib import crc32

import msgspec
from msgspec.structs import astuple

from broker_trio.native import compiled
from broker_trio.wire.records.record import record_parts, topic_field


class BurstMessages(msgspec.Struct, gc=False):
    """Messages of one sender to one topic, which have no delay level.

    Each sequence has one item for each message, and `properties` are in stored form. The C
    functions rely on the order of the fields.
    """

    topic: str
    queue_ids: Sequence[int]
    flags: Sequence[int]
    sys_flag: int
    born_timestamps_ms: Sequence[int]
    born_host: bytes
    bodies: Sequence[bytes]
    properties: Sequence[bytes]
    tags_codes: Sequence[int]
    reconsume_times: int = 0


@compiled(astuple)
def burst_size(burst: BurstMessages, empty_size: int) -> int:
    """The bytes of all records; one without any content has `empty_size`."""
    contents = sum(map(len, burst.bodies)) + sum(map(len, burst.properties))
    return empty_size * len(burst.bodies) + contents


@compiled(astuple, crc32, topic_field)
def burst_records(
    burst: BurstMessages,
    queue_offsets: Sequence[int],
    physical_offset: int,
    store_timestamp_ms: int,
    store_host: bytes,
) -> tuple[bytes, list[int]]:
    """The adjacent records, and the offset of each one followed by the end of the last."""
    records: list[bytes] = []
    position = physical_offset
    for n, body in enumerate(burst.bodies):
        parts = record_parts(
            burst.topic, burst.queue_ids[n], queue_offsets[n], position, burst.flags[n],
            burst.sys_flag,
            burst.born_timestamps_ms[n], burst.born_host, store_timestamp_ms, store_host,
            burst.reconsume_times, 0, body, burst.properties[n],
        )  # fmt: skip
        records.append(record := b"".join(parts))
        position += len(record)
    return b"".join(records), list(accumulate(map(len, records), initial=physical_offset))

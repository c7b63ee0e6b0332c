"""Encodes the commit-log records of a burst of sends in one pass.

Messages of one producer mostly have bodies and properties of one size, so their records have one
size and one layout: a single Struct packs head, body, topic and properties of each, and the loop
over the records runs inside `map` (0.6 µs a record of 300 bytes, where `record_parts` takes 1.3;
2-core x86, CPython 3.11). The bytes are those of `record_parts`; a test compares.

    fields that are equal        topic, flag, sysFlag, hosts, store time, sizes
    fields that may differ       queue id, offsets, born time, body, properties
"""

from collections.abc import Iterable, Sequence
from functools import lru_cache
from itertools import repeat
from struct import Struct
from typing import Final
from zlib import crc32

from broker_trio.native import compiled
from broker_trio.wire.records.record import (
    CRC_MASK,
    HEAD_FORMATS,
    HEAD_SIZES,
    MAGIC_V1,
    MAGIC_V2,
    TOPIC_LENGTH_V1_MAX,
)

_LAYOUTS_MAX: Final = 256  # a Struct of this kind takes about a kilobyte


@lru_cache(_LAYOUTS_MAX)
def _layout(kind: int, body_size: int, name_size: int, properties_size: int) -> Struct:
    return Struct(f"{HEAD_FORMATS[kind]}{body_size}s{name_size}sh{properties_size}s")


@compiled(crc32)
def run_records(
    name: bytes,
    queue_ids: Iterable[int],
    queue_offsets: Iterable[int],
    physical_offset: int,
    flag: int,
    sys_flag: int,
    born_timestamps_ms: Iterable[int],
    born_host: bytes,
    store_timestamp_ms: int,
    store_host: bytes,
    bodies: Sequence[bytes],
    properties: Sequence[bytes],
    prepared_transaction_offsets: Sequence[int],
) -> bytes:
    """Encode records whose `topic_field` is `name`. Bodies have one size, and so do properties.

    As `record_parts`, with reconsumeTimes 0, and preparedTransactionOffset 0 unless it is given.
    """
    kind = (sys_flag >> 4) & 3
    assert len(born_host) == (20 if kind & 1 else 8), "bornHost disagrees with sysFlag 0x10"
    assert len(store_host) == (20 if kind & 2 else 8), "storeHost disagrees with sysFlag 0x20"
    body_size, properties_size = len(bodies[0]), len(properties[0])
    layout = _layout(kind, body_size, len(name), properties_size)
    size = layout.size
    assert size == HEAD_SIZES[kind] + 2 + len(name) + body_size + properties_size
    return b"".join(
        map(
            layout.pack,
            repeat(size),
            repeat(MAGIC_V1 if len(name) <= TOPIC_LENGTH_V1_MAX + 1 else MAGIC_V2),
            [crc32(body) & CRC_MASK for body in bodies],
            queue_ids,
            repeat(flag),
            queue_offsets,
            range(physical_offset, physical_offset + size * len(bodies), size),
            repeat(sys_flag),
            born_timestamps_ms,
            repeat(born_host),
            repeat(store_timestamp_ms),
            repeat(store_host),
            repeat(0),
            prepared_transaction_offsets or repeat(0),
            repeat(body_size),
            bodies,
            repeat(name),
            repeat(properties_size),
            properties,
        )
    )

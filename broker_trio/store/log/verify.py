"""Verifies records that a pull has read, without decoding them.

    0 size   4 magic   8 body CRC   12 queue id   20 queue offset   28 position   36 sysFlag
    84 body length   88 body   topic length, topic   properties length, properties
                                    (+ 12 before the body length for each IPv6 address)

`all_good` makes the checks of `record.check_record`, and compares topic, queue and offset with
those of the consume queue. So it also finds a wrong unit, and a placeholder.

`@compiled` replaces a function with its C version, if that is built.
"""

from struct import Struct
from typing import Final
from zlib import crc32

from broker_trio.native import compiled
from broker_trio.store.queues.units import UNIT
from broker_trio.wire.records.record import MAGIC_V1, MAGIC_V2

_HEAD: Final = Struct(">iIii4xqqi44xi")
_INT: Final = Struct(">i")
_BODY_AT: Final = 88  # with two IPv4 addresses
_V6_BYTES: Final = 12
_BORN_V6 = 0x10
_STORE_V6 = 0x20
_CRC_MASK: Final = 0x7FFFFFFF


@compiled(crc32, falls_back=True)
def all_good(
    records: bytes, units: bytes, topic: str, queue_id: int, offset: int, verify_crc: bool
) -> bool:
    """Whether `records` are the valid records of these units, which begin at queue `offset`."""
    name = topic.encode()
    tails = {
        MAGIC_V1: bytes([len(name) & 0xFF]) + name,
        MAGIC_V2: len(name).to_bytes(2, "big") + name,
    }
    at = 0
    for unit_offset, (unit_position, unit_size, _) in enumerate(UNIT.iter_unpack(units), offset):
        record = records[at : at + unit_size]
        at += unit_size
        if len(record) <= _BODY_AT:
            return False
        size, magic, crc, queue, queue_offset, position, sys_flag, length = _HEAD.unpack_from(
            record
        )
        begin = _BODY_AT
        if sys_flag & (_BORN_V6 | _STORE_V6):
            begin, length = _body_of_v6(record, sys_flag)
        if not (
            size == unit_size == len(record)
            and position == unit_position
            and queue_offset == unit_offset
            and queue == queue_id
            and _ends_well(record, begin, length, tails.get(magic), crc if verify_crc else None)
        ):
            return False
    return True


def _ends_well(record: bytes, begin: int, length: int, tail: bytes | None, crc: int | None) -> bool:
    """Whether the body's checksum, the topic and the length of the properties are right.

    The body has `length` bytes from `begin` on. `tail` is the topic field that must follow it, or
    None if the record's magic is unknown. With `crc` None the body is not checked.
    """
    if tail is None or length < 0:
        return False
    end = begin + length
    properties = end + len(tail)
    return (
        record[end:properties] == tail
        and int.from_bytes(record[properties : properties + 2], "big")
        == len(record) - properties - 2
        and (not length or crc is None or crc32(record[begin:end]) & _CRC_MASK == crc)
    )


def _body_of_v6(record: bytes, sys_flag: int) -> tuple[int, int]:
    """The position of the body and its length; -1 if the record is too short."""
    count = bool(sys_flag & _BORN_V6) + bool(sys_flag & _STORE_V6)
    begin = _BODY_AT + _V6_BYTES * count
    if len(record) < begin:
        return begin, -1
    (length,) = _INT.unpack_from(record, begin - 4)
    return begin, length

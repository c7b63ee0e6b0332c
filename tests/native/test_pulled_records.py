"""The C decoder of a pull's records gives the messages, or the error, of its reference."""

import random

import pytest

from broker_trio.wire.records.record import decode_records, record_bytes
from tests.fuzz.mutate import mutate
from tests.native.comparing import damaged, hosts, same
from tests.native.comparing import pytestmark as pytestmark  # noqa: PLC0414
from tests.seeds import short_and_long

PROPERTIES = (
    b"",
    b"TAGS\x01a\x02KEYS\x01k\x02",
    b"TAGS\x01b\x02TAGS\x01c\x02TAGS\x01",
    b"\x01a\x02\x02b\x02c\x01\x01d",
    b"\xe2\x82\x01\xf0\x9f\x02\xc3\xbc\x01\xff",
    b"".join(b"name%d\x01%d\x02" % (number, number) for number in range(40)),
)


def make_record(sys_flag, properties, topic="T"):
    born, store = hosts(sys_flag)
    head = (topic, 1, 2 << 40, 3, -4, sys_flag, 5, born, 6, store, 7, -8)
    return record_bytes(*head, b"b" * 24, properties)


@pytest.mark.parametrize("topic", ["Bücher", "T" * 128])
@pytest.mark.parametrize("buffer", [bytes, bytearray, memoryview])
def test_record_takes_nothing_from_a_different_one_before_it(topic, buffer):
    records = [
        make_record(sys_flag, properties, name)
        for sys_flag in (0, 0x10, 0x20, 0x731)
        for properties in PROPERTIES
        for name in ("T", topic)
    ]
    messages = same(decode_records, buffer(b"".join(records)))
    assert len({id(message.properties) for message in messages}) == len(records)


@pytest.mark.parametrize("sys_flag", [0, 0x30])
def test_damaged_record_gives_the_same_message_or_error(sys_flag):
    record = make_record(sys_flag, PROPERTIES[1])
    assert {type(same(decode_records, record + data)) for data in damaged(record)} == {list, str}


@short_and_long(1, 500, 100_000)
def test_mutated_records_give_the_same_messages_or_error(seed, rounds):
    rng = random.Random(seed)
    pulls = [make_record(0, one) + make_record(0x30, one, "Bücher") for one in PROPERTIES]
    mutants = (mutate(rng, rng.choice(pulls), pulls) for _ in range(rounds))
    assert {type(same(decode_records, data)) for data in mutants} == {list, str}

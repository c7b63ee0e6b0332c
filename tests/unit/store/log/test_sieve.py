"""A sieve selects the same records as decoding each one and evaluating the expression."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from broker_trio.model.sql.compiler import _SqlParser, compile_sql
from broker_trio.store.log.read_plan import ReadLimits
from broker_trio.store.log.sieve import Sieve
from broker_trio.store.queues.units import UNIT
from broker_trio.wire.records.record import decode_records, record_parts

FILTERS = (
    "a = 1", "a > 1", "a IS NULL", "a <> '1'", "a CONTAINS 'a'", "a = ba", "a = 1 OR ba = 2",
    "TRUE", f"a = 1 AND {'x' * 300} IS NULL",
)  # fmt: skip
PAIRS = (
    b"a\x011", b"a\x012", b"a\x01", b"a", b"", b"ba\x012", b"ab\x011", b"b\x01a\x011",
    b"a\x01a\x011", b"a\x01" + b"0" * 300 + b"1", b"\x01T\x00\x03a\x011",
)  # fmt: skip
PROPERTIES = st.lists(st.sampled_from(PAIRS), max_size=5).map(b"\x02".join)
MESSAGES = st.tuples(
    st.sampled_from((0, 0x04, 0x10, 0x20, 0x30)),  # sysFlag
    PROPERTIES,  # as the body
    PROPERTIES,
    st.sampled_from((0, 0, 100, 30_000)),  # bytes of other queues behind the record
)


def plainly_matches(text: str, record: bytes) -> bool:
    (message,) = decode_records(record)
    found = {name.encode(): value.encode() for name, value in message.properties.items()}
    evaluate = _SqlParser(text).parse().evaluate
    try:
        return evaluate(found) is True
    except ValueError:
        return False


@pytest.mark.medium
@given(
    st.lists(MESSAGES, min_size=5, max_size=40),
    st.sampled_from(("T", "T" * 200)),
    st.integers(1, 32),
)
def test_a_sieve_agrees_with_the_plain_way(messages, topic: str, count: int) -> None:
    """Names repeat or lie inside other names, values are empty, and bodies look like properties."""
    log, units, stored = b"", b"", []
    for offset, (flag, body, properties, gap) in enumerate(messages):
        born, host = (bytes(20 if flag & bit else 8) for bit in (0x10, 0x20))
        head = (topic, 0, offset, len(log), 0, flag, 0, born, 0, host, 0, 0)
        record = b"".join(record_parts(*head, body, properties))
        stored.append((offset, len(log), record))
        units += UNIT.pack(len(log), len(record), 0)
        log += record + bytes(gap)
    for text in FILTERS:
        sieve = Sieve(compile_sql(text), topic, 0, 0)
        for position, size in sieve.reads(units, ReadLimits(count, 1 << 20), 0):
            sieve.window = log[position : position + size]
        wanted = [entry for entry in stored if plainly_matches(text, entry[2])][:count]
        following = wanted[-1][0] + 1 if len(wanted) == count else len(stored)
        assert (sieve.found, sieve.next_offset, sieve.has_doubt) == (wanted, following, False)

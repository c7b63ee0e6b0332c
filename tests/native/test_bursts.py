"""The C decoder of sends reads each frame as the general decoder does, or leaves it to that one."""

import random
import struct

import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from broker_trio.native import REFERENCES
from broker_trio.wire.frames.command import Serialize
from broker_trio.wire.frames.serialize import encode
from broker_trio.wire.headers.send import SEND_V2_KEYS
from broker_trio.wire.sends.burst import FRAME_MAX, read_burst
from broker_trio.wire.sends.forwarded import decode_round
from tests.fuzz.mutate import mutate
from tests.native.comparing import damaged, same, send
from tests.native.comparing import pytestmark as pytestmark  # noqa: PLC0414
from tests.seeds import short_and_long

COUNT_MAX = 256
SEND = st.tuples(
    st.integers(0, 2**31 - 1),
    st.integers(0, 70_000),
    st.integers(0, 10**18 - 1),
    st.text(st.characters(codec="utf-8"), max_size=300),
    st.binary(min_size=1),
)
FIELDS = {"a": "P", "c": "TBW102", "d": 4, "f": 0, "h": -7, "m": False, "AccessKey": "app"}


def whole_send(serialize, *values, code=310, more=None, **how):
    (command,) = decode_round(send(serialize, *values, **how))
    command.code = code
    command.ext |= FIELDS | (more or {})
    if code == 10:
        command.ext = {SEND_V2_KEYS.get(name, name): value for name, value in command.ext.items()}
    return encode(command)


def framed(serialize, header):
    return struct.pack(">ii", len(header) + 8, serialize << 24 | len(header)) + header + b"body"


def count_if_equal(data):
    """Return how many sends the C function reads, after comparing them."""
    sends, size = read_burst(data, 0, COUNT_MAX, FRAME_MAX)
    assert REFERENCES[read_burst](data, 0, len(sends), FRAME_MAX) == (sends, size), data
    return len(sends)


@pytest.mark.medium
@given(
    st.sampled_from(Serialize),
    st.sampled_from((10, 310)),
    st.lists(SEND, min_size=1, max_size=5),
    st.sampled_from((1, 99)),
)
@example(Serialize.CBOR, 310, [(0, 0, 10**18 - 1, "", b"x")], 1)
def test_values_of_any_size_are_read_up_to_an_unfinished_frame(serialize, code, values, times):
    frames = [whole_send(serialize, *one, code=code) for one in values] * times
    data = bytearray(b"x" + b"".join(frames) + frames[0][:-1])
    sends, _ = same(read_burst, data, 1, COUNT_MAX, FRAME_MAX)
    born_times = [one[2] for one in values] * times
    assert [one.born_timestamp_ms for one in sends] == born_times[:COUNT_MAX]


@pytest.mark.parametrize("serialize", Serialize)
def test_a_damaged_frame_is_never_read_in_another_way(serialize):
    assert set(map(count_if_equal, damaged(whole_send(serialize, 300)))) == {0, 1}


@short_and_long(1, 3_000, 300_000)
def test_a_mutated_header_is_never_read_in_another_way(seed, rounds):
    rng = random.Random(seed)
    frames = [whole_send(one, 300, code=code) for one in Serialize for code in (10, 310)]
    frames.append(frames[1].replace(b'"d":"4"', b'"d": 4 '))
    headers = [frame[8:-4] for frame in frames]
    counts = set()
    for frame in rng.choices(frames, k=rounds):
        header = mutate(rng, frame[8:-4], headers)
        if frame[4] == Serialize.ROCKETMQ:
            header = header[:17] + len(header[21:]).to_bytes(4) + header[21:]
        counts.add(count_if_equal(framed(frame[4], header)))
    assert counts == {0, 1}


@pytest.mark.parametrize("serialize", Serialize)
@pytest.mark.parametrize("how", [{"keys": "k" * 4_096}, {"body": bytes(FRAME_MAX)}, {"body": b""}])
def test_frames_beyond_the_sizes_of_a_burst_are_left(serialize, how):
    assert same(read_burst, whole_send(serialize, 2, **how), 0, 1, FRAME_MAX) == ([], 0)


@pytest.mark.parametrize("serialize", Serialize)
def test_many_fields_do_not_overflow_the_decoder(serialize):
    fields = [{f"x{n}": -(2**63) for n in range(count)} for count in range(30, 60)]
    assert {count_if_equal(whole_send(serialize, 1, more=more)) for more in fields} == {0, 1}


@pytest.mark.parametrize("serialize", Serialize)
@pytest.mark.parametrize("code", [10, 310])
@pytest.mark.parametrize(("mark", "count"), [(True, 0), (False, 1)])
def test_marked_repeat_joins_no_burst(serialize, code, mark, count):
    frame = whole_send(serialize, 1, code=code, more={"repeat": mark})
    sends, _ = same(read_burst, frame, 0, 1, FRAME_MAX)
    assert len(sends) == count


@pytest.mark.parametrize("other", [(Serialize.CBOR, 310), (Serialize.JSON, 10)])
def test_another_code_or_serialisation_ends_a_burst(other):
    serialize, code = other
    first = whole_send(Serialize.JSON, 1)
    _, size = same(read_burst, first + whole_send(serialize, 2, code=code), 0, 9, FRAME_MAX)
    assert size == len(first)


def test_of_a_field_that_comes_twice_only_the_second_counts():
    """A Java client that signs writes every field twice."""
    one, two = [whole_send(Serialize.ROCKETMQ, 1, queue_id) for queue_id in (9, 3)]
    fields = one[29:-4] + two[29:-4]
    frame = framed(Serialize.ROCKETMQ, one[8:25] + len(fields).to_bytes(4) + fields)
    (decoded,), _ = same(read_burst, frame, 0, 1, FRAME_MAX)
    assert decoded.queue_id == 3

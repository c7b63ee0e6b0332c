"""The C functions for requests and responses of a known template give the results of their
references.
"""

import struct

import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from broker_trio.native import REFERENCES
from broker_trio.wire.frames.command import Command, Serialize
from broker_trio.wire.frames.serialize import encode_head
from broker_trio.wire.sends.burst import BURST_MAX, FRAME_MAX, VARYING, learn_template, read_burst
from broker_trio.wire.sends.forwarded import decode_round
from broker_trio.wire.sends.reply import SendSuffix, encode_replies, reply_template
from broker_trio.wire.templates.responses import fill_head, response_template
from tests.native.test_equal import I32, OFFSET, SMALL, damaged, same, send
from tests.native.test_equal import pytestmark as pytestmark  # noqa: PLC0414


def send_template(frame):
    return learn_template(frame, 0)


SEND = st.tuples(
    st.integers(0, 2**31 - 1),
    st.integers(0, 70_000),
    st.integers(0, 10**18 - 1),
    st.text(st.characters(codec="utf-8", exclude_characters="\b\t\n\f\r"), max_size=300),
    st.binary(min_size=1),
)


@given(st.sampled_from(Serialize), st.lists(SEND, min_size=1, max_size=5), st.sampled_from((1, 99)))
@example(Serialize.CBOR, [(0, 0, 10**18 - 1, "", b"x")], 1)
def test_bursts(serialize, sends, times):
    """Each varying value may have any size, and the template may come from any frame."""
    frames = [send(serialize, *one) for one in sends] * times
    templates = [send_template(send(other, 7).replace(b"T", b"U", 1)) for other in Serialize]
    templates = [*filter(None, templates), send_template(frames[-1])]
    burst_frames = same(
        read_burst, FRAME_MAX, templates, bytearray(b"x" + b"".join(frames) + frames[0][:-1]), 1
    )
    assert burst_frames.template is templates[-1]
    assert burst_frames.born_timestamps_ms == ([one[2] for one in sends] * times)[:BURST_MAX]


@pytest.mark.parametrize("serialize", Serialize)
def test_damaged_bursts(serialize):
    """Both may leave a frame to the general decoder, but never read one in another way."""
    first = send(serialize, 300)
    templates, counts = [send_template(first)], set()
    for data in damaged(first + send(serialize, 301), len(first)):
        frames = read_burst(FRAME_MAX, templates, data, 0)
        assert same(read_burst, FRAME_MAX, templates, data[: frames.size], 0) == frames
        counts.add(len(frames.bodies))
        if len((frames := REFERENCES[read_burst](FRAME_MAX, templates, data, 0)).bodies) == 2:
            (_, command), usual = decode_round(data[: frames.size]), templates[0].command
            e, g, i, signature = (str(command.ext[name]) for name in VARYING.values())
            read = command.opaque, int(e), int(g), i.encode(), signature.encode(), command.body
            assert tuple(column[1] for column in frames[2:]) == read
            assert (command.code, command.flag, command.ext["b"]) == (usual.code, 0, "T")
    assert counts == {1, 2}


@pytest.mark.parametrize("serialize", Serialize)
@pytest.mark.parametrize("how", [{"keys": "k" * 4_096}, {"body": bytes(FRAME_MAX)}, {"body": b""}])
def test_frames_beyond_the_sizes_of_a_burst(serialize, how):
    assert (
        same(
            read_burst, FRAME_MAX, [send_template(send(serialize, 1))], send(serialize, 2, **how), 0
        )
        is None
    )


def test_sends_with_every_field_twice_form_a_burst():
    """A Java client that signs writes them so. Only the second copy counts."""

    def twice(first, second):
        one, two = [send(Serialize.ROCKETMQ, 1, queue_id) for queue_id in (first, second)]
        fields = one[29:-4] + two[29:-4]
        header = one[8:25] + len(fields).to_bytes(4) + fields
        return struct.pack(">ii", len(header) + 8, 1 << 24 | len(header)) + header + b"body"

    frames = twice(1, 1) + twice(2, 2) + twice(9, 3)
    assert same(read_burst, FRAME_MAX, [send_template(frames)], frames, 0).queue_ids == [1, 2, 3]


KEY = st.sampled_from((b"AB12", b"a-_=" * 70, b"k" * 9_000, b'"', "ü".encode()))


@given(
    st.sampled_from(Serialize),
    st.lists(st.tuples(SMALL | I32, OFFSET, st.integers(0, 12), OFFSET, KEY), min_size=1),
)
def test_replies(serialize, rows):
    template = reply_template(serialize, SendSuffix("R", "true", "disk", "7"))
    for some in (rows, rows[:1]):
        columns = tuple(zip(*some, strict=True))
        same(encode_replies, template, b"7F00", columns)


VALUE = OFFSET | I32 | KEY.map(bytes.decode)


@given(
    st.sampled_from(Serialize), SMALL | I32, st.tuples(VALUE, VALUE, VALUE), st.integers(0, 1 << 23)
)
@example(Serialize.ROCKETMQ, 1, ("a" * 8_140,) * 2 + ("b" * 40,), 0)
def test_heads_of_responses(serialize, opaque, values, body_size):
    template = response_template(serialize, {"a": "0", "same": "0", "b": "0", "c": "0"}, "abc")
    ext = dict(zip("abc", map(str, values), strict=True))
    response = Command(0, opaque, 1, {"a": "", "same": "0"} | ext, serialize=serialize)
    assert same(fill_head, template, opaque, values, body_size) == encode_head(response, body_size)

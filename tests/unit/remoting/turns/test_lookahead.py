"""Heartbeats are found behind a backlog, however the reads cut it, and nothing else is."""

from hypothesis import given
from hypothesis import strategies as st

from broker_trio.model.codes import RequestCode
from broker_trio.remoting.turns import lookahead as lookahead_module
from broker_trio.remoting.turns.lookahead import Lookahead
from broker_trio.wire.frames.command import Command, Serialize
from broker_trio.wire.frames.serialize import encode

HEARTBEAT = encode(Command(RequestCode.HEART_BEAT, 1, body=b"{}"))
MEMBERS = encode(Command(RequestCode.GET_CONSUMER_LIST_BY_GROUP, 2, serialize=Serialize.ROCKETMQ))
SEND = encode(Command(RequestCode.SEND_MESSAGE_V2, 3, body=b"x" * 200))
SEND_OF_A_HEARTBEAT = encode(Command(RequestCode.SEND_MESSAGE_V2, 4, body=HEARTBEAT))
LONGER_CODE = encode(Command(340, 5))
URGENT = (HEARTBEAT, MEMBERS)


def take_all(lookahead, frames_handled=0):
    return list(iter(lambda: lookahead.take_urgent(100, frames_handled), None))


@given(
    st.lists(st.sampled_from([*URGENT, SEND, SEND_OF_A_HEARTBEAT, LONGER_CODE]), max_size=12),
    st.integers(1, 500),
)
def test_only_urgent_frames_pass_whatever_the_size_of_reads(frames, read_bytes):
    data = b"".join(frames)
    lookahead = Lookahead([], frames_before=7)
    taken = []
    for at in range(0, len(data), read_bytes):
        lookahead.add(data[at : at + read_bytes])
        taken += take_all(lookahead)
    assert taken == [frame for frame in frames if frame in URGENT]
    passed = [lookahead.has_passed(number) for number in range(8, 8 + len(frames))]
    assert passed == [frame in URGENT for frame in frames]


def test_a_search_passes_over_a_bounded_number_of_frames():
    lookahead = Lookahead([SEND * 5 + HEARTBEAT], frames_before=0)
    assert lookahead.take_urgent(5, frames_handled=0) is None
    assert lookahead.take_urgent(1, frames_handled=0) == HEARTBEAT


def test_a_request_that_was_handled_in_its_place_is_not_taken_again():
    lookahead = Lookahead([HEARTBEAT + MEMBERS], frames_before=0)
    assert take_all(lookahead, frames_handled=1) == [MEMBERS]


def test_beyond_its_limits_requests_stay_in_their_place(monkeypatch):
    monkeypatch.setattr(lookahead_module, "PASSED_MAX", 2)
    large = encode(Command(RequestCode.HEART_BEAT, body=bytes(lookahead_module.URGENT_BYTES_MAX)))
    lookahead = Lookahead([large, HEARTBEAT * 3], frames_before=0)
    assert take_all(lookahead) == [HEARTBEAT] * 2

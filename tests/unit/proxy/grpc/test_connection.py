"""A connection keeps its promises about windows, PINGs and bad input, frame by frame."""

from unittest.mock import Mock

import ngh2
import pytest
from h2 import events
from hyperframe import frame as frames

from broker_trio.model.errors import RemoteProtocolError, TooLarge
from broker_trio.proxy.config import GrpcLimits
from broker_trio.proxy.grpc import connection, http2
from broker_trio.proxy.grpc.schema import pb
from tests.unit.proxy.grpc.peers import GOAWAY, Peers, deliver, message_of


@pytest.fixture
def peers():
    return Peers()


def test_ping_comes_between_the_last_message_and_the_trailers(peers):
    call = peers.call()
    deliver(call, 70_000)
    assert events.PingReceived not in peers.exchange()
    peers.client.acknowledge_received_data(65_535, call.stream_id)
    assert peers.exchange()[:2] == [events.DataReceived, events.PingReceived]
    assert (peers.stats.calls_count, peers.stats.buffered_bytes) == (0, 0)


def test_ping_confirms_no_response_that_came_behind_it(peers):
    first, second = peers.call(), peers.call()
    give_back_first = deliver(first)
    peers.exchange()
    give_back_second = deliver(second)
    peers.server.output()
    peers.server.receive(peers.client.data_to_send())
    peers.server.close()
    assert (give_back_first.call_count, give_back_second.call_count) == (0, 1)


def test_messages_that_were_given_back_do_not_leave(peers):
    give_back = deliver(peers.call())
    peers.server.close()
    assert (give_back.call_count, peers.server.output()) == (1, (b"", 0))


def test_response_after_a_clients_goaway_is_still_confirmed(peers):
    call = peers.call()
    peers.exchange(GOAWAY)
    give_back = deliver(call)
    peers.exchange()
    assert events.TrailersReceived in peers.exchange()
    assert (peers.server.is_closed, peers.server.error, give_back.call_count) == (True, None, 0)


def test_response_after_the_proxys_goaway_is_still_confirmed(peers):
    call = peers.call()
    peers.server.drain()
    assert peers.server.output()[0] == frames.GoAwayFrame(0, call.stream_id).serialize()
    give_back = deliver(call)
    peers.exchange()
    assert not peers.server.is_done
    peers.exchange()
    assert (peers.server.is_done, give_back.call_count) == (True, 0)


@pytest.mark.parametrize(("window", "verdict"), [(0, "stalled"), (100, None)])
def test_client_is_stalled_only_while_it_takes_nothing(peers, window, verdict):
    call = peers.call()
    deliver(call, 70_000)
    peers.exchange()
    peers.now = 20
    if window:
        peers.client.increment_flow_control_window(window)
        peers.client.increment_flow_control_window(window, call.stream_id)
    peers.exchange()
    assert peers.server.overdue(40) == verdict


def test_large_request_gets_its_window_only_in_its_turn(peers, monkeypatch):
    monkeypatch.setattr(connection, "GRANTED_MAX", 150_000)
    message = message_of(100_000)
    first, second = peers.begin_call(), peers.begin_call()
    assert peers.upload(first, message[:-1]) == 0
    assert peers.upload(second, message) == len(message) - http2.STREAM_WINDOW
    peers.upload(first, message[-1:])
    peers.upload(second, message[http2.STREAM_WINDOW :])
    assert len(peers.requests) == 2


@pytest.mark.parametrize("path", ["/unary", "/stream"])
def test_padding_does_not_use_up_the_window(peers, path):
    assert peers.upload(peers.begin_call(path), message_of(65_000), padding=255) == 0
    assert len(peers.requests) == 1


def test_ended_calls_give_back_the_window_of_the_connection(monkeypatch):
    monkeypatch.setattr(http2, "CONNECTION_WINDOW", 70_000)
    peers = Peers()
    for _ in range(6):
        stream_id = peers.begin_call()
        assert peers.upload(stream_id, message_of(20_000)) == 0
        peers.client.end_stream(stream_id)
        peers.requests[-1].finish("20000")
        peers.exchange()


def test_illegal_header_ends_only_its_call(peers):
    peers.begin_call(headers=[("x-mq-client-id", "line\nbreak")])
    assert peers.exchange() == [events.StreamReset]
    assert (peers.call().is_lost, peers.stats.calls_count) == (False, 1)


def test_call_that_the_library_resets_is_released(peers):
    stream_id = peers.begin_call(headers=[("content-length", "9")])
    peers.client.send_data(stream_id, b"\0", end_stream=True)
    assert peers.exchange() == [events.StreamReset]
    assert peers.stats.calls_count == 0


def test_many_resets_do_not_end_a_shared_connection(peers):
    reset = frames.RstStreamFrame(peers.call().stream_id).serialize()
    assert peers.exchange(reset * 1_100) == []
    assert peers.exchange(reset * 2_600) == []
    assert peers.server.pause_s > 0


@pytest.mark.parametrize(
    ("data", "kind"),
    [
        (frames.DataFrame(99, b"of no stream").serialize(), RemoteProtocolError),
        (b"\xff\xff\xff\0\0\0\0\0\1", TooLarge),
        (frames.HeadersFrame(3, b"\x90" * 1_000).serialize(), TooLarge),
    ],
    ids=["idle stream", "frame of 16 MiB", "short block of many fields"],
)
def test_bad_frame_closes_the_connection_and_loses_its_calls(peers, data, kind):
    call = peers.call()
    peers.exchange(data)
    assert (type(peers.server.error), peers.server.is_done, call.is_lost) == (kind, True, True)


def test_message_for_a_finished_call_is_dropped(peers):
    call = peers.call()
    call.finish("20000")
    peers.exchange()
    call.send(pb.Message())
    assert (peers.exchange(), peers.stats.calls_count) == ([], 0)


def test_data_of_refused_streams_does_not_end_the_open_calls(peers):
    call = peers.call()
    peers.server.drain()
    refused = [peers.begin_call(), peers.begin_call()]
    peers.server.receive(peers.client.data_to_send())
    for stream_id in refused * 4:
        peers.server.receive(frames.DataFrame(stream_id, bytes(16_000)).serialize())
    assert (peers.server.error, call.is_lost) == (None, False)


def test_endless_frames_without_an_event_close_the_connection(peers):
    peers.call()
    for _ in range(6):
        peers.exchange(frames.PriorityFrame(1).serialize() * 1_000)
    assert type(peers.server.error) is TooLarge


@pytest.mark.parametrize("method", ["data_to_send", "send_trailers"])
def test_failure_of_the_library_while_writing_ends_only_its_connection(peers, method):
    give_back = deliver(peers.call())
    peers.server._session = session = Mock(wraps=peers.server._session)
    getattr(session, method).side_effect = ngh2.InternalError("broken")
    assert peers.server.output() == (b"", 0)
    assert "broken" in str(peers.server.error)
    assert (give_back.call_count, peers.stats.calls_count, peers.stats.buffered_bytes) == (1, 0, 0)


def time_out_calls(peers):
    """As a proxy finds them after a freeze: each is reset while later ones are open."""
    stream_ids = []
    for _ in range(1_200):
        stream_ids.append(peers.begin_call())
        peers.client.send_data(stream_ids[-1], message_of(1)[:-1])
        if len(stream_ids) > 1:
            peers.client.reset_stream(stream_ids.pop(0))


def write_expired_calls(peers):
    """As Java does when it is so far behind that each call's reset is queued before it leaves."""
    for _ in range(20):
        peers.call().finish("20000")
    for _ in range(20):
        for _ in range(100):
            peers.client.reset_stream(peers.begin_call())
        peers.exchange()


def cancel_polls(peers):
    calls = [peers.call() for _ in range(100)]
    for call in calls:
        peers.client.reset_stream(call.stream_id)


def cancel_poll_after_poll(peers):
    for _ in range(1_100):
        call = peers.call()
        peers.now += 0.001
        peers.client.reset_stream(call.stream_id)
        peers.exchange()
        call.finish("reset")


def send_oversized(peers):
    assert peers.upload(peers.begin_call(), message_of((1 << 20) + 1)) == 0


def send_compressed(peers):
    stream_id = peers.begin_call(headers=[("grpc-encoding", "gzip")])
    assert peers.upload(stream_id, b"\1" + message_of(100_000)[1:]) == 0


@pytest.mark.medium
@pytest.mark.parametrize(
    "act",
    [
        time_out_calls, write_expired_calls, cancel_polls, cancel_poll_after_poll, send_oversized,
        send_compressed,
    ],
)  # fmt: skip
def test_calls_that_fail_are_read_to_their_end_and_delay_no_later_one(peers, act):
    act(peers)
    peers.exchange()
    assert peers.server.pause_s <= 0
    assert peers.upload(peers.begin_call(), message_of(100_000)) == 0
    assert (peers.server.pause_s <= 0, peers.server.error) == (True, None)
    assert peers.server.buffered < 10


def test_flood_is_over_with_the_next_real_call(peers):
    peers.exchange(frames.PingFrame(0).serialize() * 2_000)
    assert peers.server.pause_s > 0
    peers.call()
    assert peers.server.pause_s <= 0


def test_idle_connection_gets_a_goaway_unless_it_has_calls(peers):
    late = GrpcLimits().idle_s + 1
    call = peers.call()
    assert peers.server.overdue(late) == "idle"
    call.finish("20000")
    peers.exchange()
    assert peers.server.overdue(late) is None
    assert peers.exchange() == [events.ConnectionTerminated]
    assert (peers.server.is_done, peers.server.error) == (True, None)

"""However a call or its connection ends, its messages go back and its limits are free again."""

from unittest.mock import Mock

import ngh2
import pytest
from h2 import events
from h2.errors import ErrorCodes
from hyperframe import frame as frames

from broker_trio.model.errors import RemoteProtocolError, TooLarge
from broker_trio.proxy.config import GrpcLimits
from broker_trio.proxy.grpc import connection, http2
from broker_trio.proxy.grpc.schema import pb
from broker_trio.proxy.stats import ProxyStats
from broker_trio.proxy.status import StatusCode
from tests.unit.proxy.grpc.peers import GOAWAY, Peers, deliver, message_of

LIMITS = GrpcLimits()
PING = frames.PingFrame(0).serialize()


@pytest.fixture
def peers():
    return Peers()


def read_headers(peers, kind):
    (event,) = (one for one in peers.events if isinstance(one, kind))
    return dict(event.headers)


def read_status(peers):
    return int(read_headers(peers, events.TrailersReceived)[b"grpc-status"])


def assert_nothing_is_held(peers):
    stats = peers.stats
    assert (stats.calls_count, stats.working_bytes, stats.buffered_bytes) == (0, 0, 0)
    assert (peers.server.buffered, set(stats.open_calls.values())) == (0, {0})


def open_stream(peers):
    """Return a streaming call that has had one message, and whose handler waits for more."""
    peers.upload(peers.begin_call("/stream"), message_of(3))
    peers.requests[-1].on_lost = on_lost = Mock()
    return peers.requests[-1], on_lost


# -- giving back -----------------------------------------------------------------------------------


def end_by_close(peers):
    peers.server.close()


def end_by_bad_frame(peers):
    peers.server.receive(frames.DataFrame(99, b"of no stream").serialize())
    peers.server.output()


def end_by_goaway_with_an_error(peers):
    peers.server.receive(frames.GoAwayFrame(0, error_code=ErrorCodes.INTERNAL_ERROR).serialize())


@pytest.mark.parametrize("end", [end_by_close, end_by_bad_frame, end_by_goaway_with_an_error])
def test_end_of_a_connection_gives_back_each_response_that_was_not_confirmed(peers, end):
    stages = ("confirmed", "before the ping", "behind the ping", "blocked", "queued")
    calls = {stage: peers.call() for stage in stages}
    given_back = {"confirmed": deliver(calls["confirmed"])}
    peers.exchange()
    peers.exchange()
    for stage, size in (("before the ping", 10), ("behind the ping", 10), ("blocked", 70_000)):
        given_back[stage] = deliver(calls[stage], size)
        peers.server.output()  # The client reads none of this.
    given_back["queued"] = deliver(calls["queued"])

    end(peers)
    assert peers.server.is_closed
    peers.server.close()
    peers.server.sent(100)

    counts = {stage: give_back.call_count for stage, give_back in given_back.items()}
    assert counts == dict.fromkeys(stages, 1) | {"confirmed": 0}
    assert peers.server.is_done
    assert_nothing_is_held(peers)


def test_response_behind_a_ping_is_confirmed_by_the_next_one(peers):
    first, second = peers.call(), peers.call()
    deliver(first)
    peers.exchange()
    give_back = deliver(second)
    peers.client.receive_data(peers.server.output()[0])
    assert peers.exchange() == [events.PingReceived]
    peers.exchange()
    assert peers.server.overdue(LIMITS.write_stall_s + 1) is None
    peers.server.close()
    assert give_back.call_count == 0


def test_response_without_messages_needs_no_ping(peers):
    peers.call().finish("20000", pb.Message(body=b"x"))
    expected = [events.ResponseReceived, events.DataReceived, events.TrailersReceived]
    assert peers.exchange() == [*expected, events.StreamEnded]
    assert peers.stats.calls == {("unknown", "20000"): 1}
    assert_nothing_is_held(peers)


def test_reset_call_counts_against_the_limits_until_its_handler_ends(peers):
    call = peers.call()
    call.on_lost = on_lost = Mock()
    peers.client.reset_stream(call.stream_id)
    peers.exchange()
    assert (call.is_lost, on_lost.call_count, peers.stats.calls_count) == (True, 1, 1)
    call.send(pb.Message(body=b"x"))
    give_back = deliver(call)
    assert (give_back.call_count, peers.exchange()) == (1, [])
    assert peers.stats.calls == {("unknown", "reset"): 1}
    assert_nothing_is_held(peers)


@pytest.mark.parametrize("stage", ["incomplete request", "blocked response"])
def test_reset_frees_the_buffers_of_a_call(peers, stage):
    if stage == "incomplete request":
        stream_id = peers.begin_call()
        peers.upload(stream_id, message_of(100)[:50])
        assert peers.stats.buffered_bytes == 50
    else:
        stream_id = peers.call().stream_id
        deliver(peers.requests[-1], 70_000)
        peers.exchange()
        assert 4_000 < peers.stats.buffered_bytes < 5_000
    peers.client.reset_stream(stream_id)
    peers.exchange()
    assert_nothing_is_held(peers)
    assert peers.server.overdue(LIMITS.write_stall_s + 1) is None


def test_call_that_is_reset_in_the_read_that_finishes_it_is_released(peers):
    given_back = []
    peers.request = lambda call, _data: given_back.append(deliver(call))
    stream_id = peers.begin_call()
    peers.client.send_data(stream_id, message_of(0))
    peers.client.reset_stream(stream_id)
    assert (peers.exchange(), given_back[0].call_count) == ([], 1)
    assert_nothing_is_held(peers)


def test_response_that_the_library_refuses_is_given_back(peers):
    call = peers.call()
    peers.server._session = session = Mock(wraps=peers.server._session)
    session.send_data.side_effect = ngh2.InternalError("the stream is closed")
    assert deliver(call).call_count == 1
    assert_nothing_is_held(peers)


def test_refused_request_may_send_its_rest_and_holds_no_window(peers):
    stream_id = peers.begin_call()
    peers.upload(stream_id, message_of(30_000)[:20_000])
    peers.upload(peers.begin_call(), (17 << 20).to_bytes(5))
    assert peers.server.overdue(LIMITS.request_s + 1) is None
    assert peers.upload(stream_id, bytes(200_000)) == 0
    assert_nothing_is_held(peers)


# -- requests --------------------------------------------------------------------------------------


@pytest.mark.parametrize("piece_bytes", [1, 5, 7, 100])
def test_stream_gets_each_message_however_its_bytes_are_cut(peers, piece_bytes):
    stream_id = peers.begin_call("/stream")
    data = b"\0\0\0\0\3abc" + message_of(0) + b"\0\0\0\0\1d" + b"\0\0"
    for at in range(0, len(data), piece_bytes):
        peers.upload(stream_id, data[at : at + piece_bytes])
    assert peers.messages == [b"abc", b"", b"d"]
    assert (peers.server.stream_messages, peers.server.calls_opened) == (3, 1)
    assert (peers.stats.buffered_bytes, peers.stats.working_bytes) == (2, 6)
    peers.requests[0].finish("20000")
    peers.exchange()
    assert_nothing_is_held(peers)


def test_unary_call_gets_only_its_first_message(peers):
    stream_id = peers.begin_call()
    peers.upload(stream_id, b"\0\0\0\0\1a" + message_of(2))
    peers.upload(stream_id, message_of(2))
    assert (peers.messages, peers.stats.buffered_bytes) == ([b"a"], 0)


def test_stream_sends_its_headers_once_and_stays_open(peers):
    call, _ = open_stream(peers)
    call.send(pb.Message(body=b"x"))
    assert peers.exchange() == [events.ResponseReceived, events.DataReceived]
    call.send(pb.Message(body=b"y"))
    assert peers.exchange() == [events.DataReceived]
    assert (peers.stats.calls_count, peers.stats.buffered_bytes) == (1, 0)


@pytest.mark.parametrize("end", ["data", "trailers"])
def test_handler_learns_that_its_stream_has_no_more_messages(peers, end):
    call, on_lost = open_stream(peers)
    if end == "data":
        peers.client.end_stream(call.stream_id)
    else:
        peers.client.send_headers(call.stream_id, [("done", "1")], end_stream=True)
    peers.exchange()
    assert (on_lost.call_count, call.is_lost) == (1, False)


def test_end_of_a_unary_request_does_not_stop_its_handler(peers):
    stream_id = peers.begin_call()
    peers.upload(stream_id, message_of(1))
    peers.requests[0].on_lost = on_lost = Mock()
    peers.client.end_stream(stream_id)
    assert (peers.exchange(), on_lost.call_count) == ([], 0)


@pytest.mark.parametrize("data", [None, b"\0\0", message_of(9)[:-1]])
def test_request_that_ends_too_early_fails(peers, data):
    if data is None:
        headers = [(":path", "/unary"), (":method", "POST"), (":scheme", "http")]
        headers += [(":authority", "proxy"), ("content-type", "application/grpc")]
        peers.client.send_headers(1, headers, end_stream=True)
    else:
        peers.client.send_data(peers.begin_call(), data, end_stream=True)
    peers.exchange()
    assert (read_status(peers), peers.requests) == (13, [])
    assert_nothing_is_held(peers)


@pytest.mark.parametrize(
    ("prefix", "encoding", "status"),
    [
        (b"\1\0\0\0\0", None, 13),
        (b"\1\0\0\0\0", "identity", 13),
        (b"\1\0\0\0\0", "gzip", 12),
        (((1 << 20) + 1).to_bytes(5), None, 8),
    ],
)
def test_unreadable_message_fails_a_stream_and_stops_its_handler(peers, prefix, encoding, status):
    headers = [("grpc-encoding", encoding)] if encoding else []
    stream_id = peers.begin_call("/stream", headers)
    peers.upload(stream_id, message_of(0))
    peers.requests[0].on_lost = on_lost = Mock()
    peers.upload(stream_id, prefix + message_of(0))
    assert (read_status(peers), on_lost.call_count, len(peers.requests)) == (status, 1, 1)
    accepted = read_headers(peers, events.ResponseReceived).get(b"grpc-accept-encoding")
    assert accepted == (b"identity" if encoding == "gzip" else None)
    assert_nothing_is_held(peers)


def test_message_of_the_largest_size_is_not_refused(peers):
    peers.upload(peers.begin_call(), (1 << 20).to_bytes(5))
    assert (peers.stats.calls_count, peers.stats.calls) == (1, {})


@pytest.mark.parametrize(("method", "http_status"), [("POST", b"200"), ("GET", b"415")])
def test_unknown_method_fails_and_only_grpc_gets_the_status_200(peers, method, http_status):
    headers = [(":path", "/unknown"), (":method", method), (":scheme", "http")]
    headers += [(":authority", "proxy"), ("content-type", "application/grpc")]
    peers.client.send_headers(1, headers, end_stream=True)
    peers.exchange()
    assert read_headers(peers, events.ResponseReceived)[b":status"] == http_status
    assert read_status(peers) == 12
    assert_nothing_is_held(peers)


@pytest.mark.parametrize("is_timed", [False, True])
def test_only_a_timed_call_has_its_duration_observed(peers, is_timed):
    peers.now = 5.0
    call = peers.call()
    call.is_timed = is_timed
    observe = peers.stats.durations["unknown"] = Mock()
    peers.now = 7.0
    call.finish("20000")
    assert [one.args for one in observe.observe.call_args_list] == [(2.0,)] * is_timed


# -- limits ----------------------------------------------------------------------------------------


def test_calls_beyond_a_tenants_share_are_refused_at_once():
    peers = Peers(calls_max=5)
    for _ in range(5):
        peers.call()
    (refusal,) = peers.refusals
    assert (refusal.code, refusal.delay_s) == (StatusCode.TOO_MANY_REQUESTS, 0)
    assert (len(peers.requests), peers.stats.open_calls["unknown"]) == (4, 4)


def test_reset_calls_whose_handlers_run_use_up_the_streams():
    peers = Peers(streams_max=1)
    for _ in range(connection.CALLS_PER_STREAM):
        peers.client.reset_stream(peers.call().stream_id)
    peers.call()
    assert [one.error_code for one in peers.events] == [ErrorCodes.REFUSED_STREAM]
    assert len(peers.requests) == 2


def test_connection_may_use_half_of_the_bytes_that_wait_for_brokers():
    peers = Peers(working_bytes_max=400)
    stream, _ = open_stream(peers)
    for size in (187, 0, 0):
        peers.upload(peers.begin_call(), message_of(size))
    assert (len(peers.requests), len(peers.refusals), peers.stats.working_bytes) == (3, 1, 205)
    peers.upload(stream.stream_id, message_of(3))
    assert len(peers.requests) == 4, "a stream that has begun is not refused"
    peers.requests[1].finish("20000")
    peers.exchange()
    peers.call()
    assert len(peers.requests) == 5


def test_request_is_refused_if_other_connections_have_its_tenants_share():
    peers = Peers(working_bytes_max=400)
    peers.stats.working_shares.add(peers.call().tenant, 315)
    peers.call()
    assert (len(peers.requests), len(peers.refusals)) == (1, 1)


def find_window(peers, stream_id):
    return peers.client.local_flow_control_window(stream_id)


@pytest.mark.parametrize(
    ("granted_max", "expected"), [(1, [True, False, False]), (200_010, [True, True, False])]
)
def test_windows_go_to_the_oldest_large_requests_that_fit(
    peers, monkeypatch, granted_max, expected
):
    monkeypatch.setattr(connection, "GRANTED_MAX", granted_max)
    stream_ids = [peers.begin_call() for _ in range(3)]
    for stream_id in stream_ids:
        peers.upload(stream_id, message_of(100_000)[:10])
    assert [find_window(peers, one) > 100_000 for one in stream_ids] == expected


def test_reset_of_a_large_request_passes_its_window_on(peers, monkeypatch):
    monkeypatch.setattr(connection, "GRANTED_MAX", 150_000)
    first, second, third, fourth = stream_ids = [peers.begin_call() for _ in range(4)]
    for stream_id in stream_ids:
        peers.upload(stream_id, message_of(100_000)[:10])
    peers.client.reset_stream(second)
    peers.client.reset_stream(first)
    peers.exchange()
    assert find_window(peers, third) > 100_000 > find_window(peers, fourth)


@pytest.mark.parametrize(("path", "size"), [("/unary", 32_762), ("/stream", 100_000)])
def test_small_request_and_stream_take_no_window_from_a_large_one(peers, monkeypatch, path, size):
    monkeypatch.setattr(connection, "GRANTED_MAX", 1)
    other, large = peers.begin_call(path), peers.begin_call()
    peers.upload(other, message_of(size)[:10])
    peers.upload(large, message_of(100_000)[:10])
    assert find_window(peers, other) <= http2.STREAM_WINDOW < find_window(peers, large)


# -- floods ----------------------------------------------------------------------------------------


def test_flood_is_read_at_its_rate_after_a_burst(peers):
    peers.exchange()
    peers.now = 100.0
    flood = PING * 2_400
    peers.exchange(flood[: len(flood) // 2])
    assert peers.server.pause_s < 0
    peers.exchange(flood[len(flood) // 2 :])
    excess = len(flood) - connection.WASTE_BURST
    assert peers.server.pause_s == pytest.approx(excess / connection.WASTE_A_SECOND)
    peers.now += 1
    assert peers.server.pause_s < 0


def is_flood_forgiven(peers):
    peers.exchange(PING * 2_000)
    peers.call()
    return peers.server.pause_s <= 0


def reset_at_once(peers, count):
    for _ in range(count):
        peers.client.reset_stream(peers.begin_call())
    peers.exchange()


def test_client_that_resets_its_calls_at_once_is_slowed_until_it_takes_responses(monkeypatch):
    monkeypatch.setattr(connection, "RAPID_RESETS_MAX", 3)
    monkeypatch.setattr(connection, "RAPID_RESETS_PER_RESPONSE", 2)
    peers = Peers()
    reset_at_once(peers, 2)
    assert is_flood_forgiven(peers)
    reset_at_once(peers, 1)
    assert not is_flood_forgiven(peers)
    reset_at_once(peers, 20)  # Its debt has a limit.
    peers.requests[0].finish("20000")
    assert not is_flood_forgiven(peers)
    peers.requests[1].finish("20000")
    assert is_flood_forgiven(peers)


@pytest.mark.parametrize("is_later_read", [False, True])
def test_reset_of_an_older_call_is_no_rapid_reset(monkeypatch, is_later_read):
    monkeypatch.setattr(connection, "RAPID_RESETS_MAX", 1)
    peers = Peers()
    stream_id = peers.begin_call()
    if is_later_read:
        peers.exchange()
        peers.now += 1
    else:
        peers.begin_call()
    peers.client.reset_stream(stream_id)
    assert is_flood_forgiven(peers)


@pytest.mark.parametrize("progress", ["headers", "data", "reset", "response", "empty data"])
def test_only_progress_of_a_call_ends_a_flood(peers, progress):
    call, _ = open_stream(peers)
    peers.now = 1.0
    peers.exchange(PING * 2_000)
    {
        "headers": peers.begin_call,
        "data": lambda: peers.client.send_data(call.stream_id, b"\0"),
        "reset": lambda: peers.client.reset_stream(call.stream_id),
        "response": lambda: call.send(pb.Message(body=b"x")),
        "empty data": lambda: peers.client.send_data(call.stream_id, b""),
    }[progress]()
    peers.exchange()
    assert (peers.server.pause_s > 0) is (progress == "empty data")


def test_frames_without_an_event_are_counted_from_the_last_event(peers):
    peers.call()
    peers.exchange(PING)
    for _ in range(4):
        for _ in range(3):
            peers.exchange(frames.PriorityFrame(1).serialize() * 1_000)
        peers.exchange(PING)
    assert peers.server.error is None
    assert peers.server.control_frames >= 5


@pytest.mark.parametrize(
    ("data", "kind"),
    [(b"GET / HTTP/1.1\r\nHost: a\r\n\r\n", RemoteProtocolError), (b"", type(None))],
)
def test_client_without_a_first_frame_is_closed(data, kind):
    server = connection.GrpcConnection("a:1", None, LIMITS, ProxyStats(), lambda: 5.0, Mock())
    if data:
        server.receive(data)
    assert (type(server.error), server.output()) == (kind, (b"", 0))
    assert not isinstance(server.error, TooLarge)
    assert server.overdue(5 + LIMITS.first_frame_s) is None
    assert server.overdue(5.1 + LIMITS.first_frame_s) == "first_frame"
    server.drain()
    assert (server.is_done, server.output()) == (True, (b"", 0))


# -- deadlines -------------------------------------------------------------------------------------


def test_client_that_acknowledges_no_ping_is_stalled(peers):
    peers.now = 7.0
    deliver(peers.call())
    peers.server.output()
    assert peers.server.overdue(7 + LIMITS.write_stall_s) is None
    assert peers.server.overdue(7.1 + LIMITS.write_stall_s) == "stalled"


def test_stream_whose_client_has_caught_up_is_not_stalled(peers):
    call, _ = open_stream(peers)
    call.send(pb.Message(body=bytes(70_000)))
    peers.exchange()
    peers.client.acknowledge_received_data(65_535, call.stream_id)
    peers.exchange()
    call.send(pb.Message(body=b"x"))
    assert peers.server.overdue(LIMITS.write_stall_s + 1) is None


@pytest.mark.parametrize("has_call", [False, True])
def test_quiet_client_with_a_call_is_pinged_before_it_counts_as_idle(peers, has_call):
    peers.now = 10.0
    peers.exchange(PING)
    if has_call:
        peers.call()
    assert peers.server.overdue(10 + LIMITS.idle_s / 2) is None
    assert peers.server.output() == (b"", 0)
    peers.now = 10.1 + LIMITS.idle_s / 2
    assert peers.server.overdue(peers.now) is None
    assert (connection.PING in peers.server.output()[0]) is has_call


def test_unconfirmed_response_keeps_an_idle_connection_from_ending_in_peace():
    peers = Peers(write_stall_s=1_000)
    peers.now = 7.0
    deliver(peers.call())
    peers.server.output()
    assert peers.server.overdue(7 + LIMITS.idle_s) is None
    assert peers.server.overdue(7.1 + LIMITS.idle_s) == "idle"


def test_only_requests_that_stay_incomplete_time_out(peers, monkeypatch):
    monkeypatch.setattr(connection, "GRANTED_MAX", 1)
    peers.now = 1.0
    peers.call()
    peers.upload(peers.begin_call(), message_of(100_000)[:10])
    peers.now = 2.0
    younger = peers.begin_call()
    peers.upload(younger, message_of(100_000)[:10])
    assert (peers.server.overdue(1 + LIMITS.request_s), peers.refusals) == (None, [])
    for _ in range(2):
        assert peers.server.overdue(1.5 + LIMITS.request_s) is None
    assert [one.code for one in peers.refusals] == [StatusCode.REQUEST_TIMEOUT]
    peers.client.receive_data(peers.server.output()[0])
    assert find_window(peers, younger) > 100_000


# -- leaving ---------------------------------------------------------------------------------------


def test_draining_connection_says_so_once_and_refuses_new_calls(peers):
    call = peers.call()
    for expected in (frames.GoAwayFrame(0, call.stream_id).serialize(), b""):
        peers.server.drain()
        assert peers.server.output()[0] == expected
    peers.call()
    assert [one.error_code for one in peers.events] == [ErrorCodes.REFUSED_STREAM]
    assert not peers.server.is_done


def test_clients_goaway_leaves_its_open_calls_running(peers):
    call = peers.call()
    peers.exchange(GOAWAY)
    assert (peers.server.is_draining, peers.server.is_done, call.is_lost) == (True, False, False)
    call.finish("20000")
    assert events.TrailersReceived in peers.exchange()
    assert peers.server.is_done


@pytest.mark.parametrize("event", ["read", "response", "ping", "drain", "close", "last call"])
def test_server_is_woken_by_all_that_needs_a_write_or_a_close(peers, event):
    call = peers.call()
    if event == "last call":
        peers.client.reset_stream(call.stream_id)
        peers.exchange()
        peers.server.drain()
    peers.wake.reset_mock()
    {
        "read": lambda: peers.server.receive(PING),
        "response": lambda: call.finish("20000"),
        "ping": lambda: peers.server.overdue(LIMITS.idle_s - 1),
        "drain": peers.server.drain,
        "close": peers.server.close,
        "last call": lambda: call.finish("20000"),
    }[event]()
    peers.wake.assert_called_with(peers.server)

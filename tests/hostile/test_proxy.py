"""Bad input at the proxy gets a helpful status, costs bounded time and memory, harms nobody."""

import gc
import random
import weakref
import zlib
from contextlib import suppress

import ngh2
import pytest
import trio
from hyperframe import frame as frames

from broker_trio.proxy.grpc import connection
from broker_trio.proxy.grpc.call import framed
from broker_trio.proxy.grpc.schema import pb
from tests.fuzz.mutate import mutate
from tests.simulator.scenarios.proxy import requests
from tests.simulator.scenarios.proxy.channel import PEER_LEFT, CallBroken, GrpcChannel
from tests.unit.proxy.rig import OK, attempts, handle_of, ids, rig

__all__ = ["rig"]
pytestmark = [pytest.mark.slow, pytest.mark.rocketmq(proxies=1)]

HELLO = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + frames.SettingsFrame(0).serialize()


async def is_served(rig):
    """Another client sends, receives and acknowledges without delay."""
    caller, began = await rig.caller(), trio.current_time()
    await caller.send("good")
    assert await caller.ack(*await caller.receive("good"), group="good") == OK
    return trio.current_time() - began < 0.5


def is_empty(rig):
    stats = rig.app.stats
    return (stats.calls_count, stats.buffered_bytes, stats.working_bytes) == (0, 0, 0)


async def drain(stream):
    """Read until the proxy closes the connection."""
    with suppress(*PEER_LEFT):
        async for _ in stream:
            pass


async def pour(rig, data):
    """Send bytes on a new connection, for as long as the proxy takes them."""
    stream = await rig.connect(host="hostile")
    rig.nursery.start_soon(drain, stream)
    with suppress(*PEER_LEFT):
        await stream.send_all(data)


def written(*calls):
    """The bytes of a connection that makes these calls: (method, request or bytes, reset?)."""
    channel = GrpcChannel(None, {"x-mq-client-id": "hostile"})
    channel.h2.outbound_flow_control_window = 1 << 30
    for method, request, is_reset in calls:
        call = channel.open(method, 3)
        channel.send(call, request, ends=True)
        if is_reset:
            channel.cancel(call)
    return channel.h2.data_to_send()


async def test_forged_truncated_and_foreign_handles_release_nothing(rig):
    caller = await rig.caller()
    await rig.mq.create_topic("other", queues=2)
    await caller.send("m")
    (message,) = await caller.receive(invisible_s=5)
    await caller.receive("idle", "other")
    real = handle_of(message)
    words = real.split()
    forged = [
        " ".join([*words[:at], text, *words[at + 1 :]])
        for at, text in ((0, "2"), (3, "999"), (4, "77"), (4, "9" * 30), (4, "-1"), (7, "nobody"))
    ]
    cases = [("g", "t", one) for one in ("", real[:-1], real[:9], "x" * 60_000, *forged)]
    for group, topic, handle in (*cases, ("stranger", "t", real), ("idle", "other", real)):
        for method, request in (
            ("AckMessage", requests.ack(group, topic, handle)),
            ("ChangeInvisibleDuration", requests.change(group, topic, handle, 3_600)),
            ("ForwardMessageToDeadLetterQueue", requests.dead_letter(group, topic, handle)),
        ):
            status = await caller.status(method, request)
            assert (status.code, 0 < len(status.message) < 400) == (40013, True), (request, status)
    mixed = await caller.call("AckMessage", requests.ack("g", "t", "forged", forged[2]))
    assert [entry.status.code for entry in mixed.entries] == [40013, 40013]
    assert rig.mq.dead_letters("g") == rig.mq.messages("%DLQ%stranger") == []
    again = await caller.receive(poll_s=6)
    assert attempts(again) == [2]
    mixed = await caller.call("AckMessage", requests.ack("g", "t", forged[2], handle_of(*again)))
    assert [one.status.code for one in (mixed, *mixed.entries)] == [30000, 40013, OK]


async def test_forged_truncated_and_foreign_transaction_ids_decide_nothing(rig):
    caller = await rig.caller()
    await rig.mq.create_topic("other")
    await caller.send("plain", topic="other")
    real = (await caller.send("m", message_type="TRANSACTION")).transaction_id
    _, offset, position, broker = real.split()
    forged = ["", real[:-1], real[:3], f"1 {offset} 0 {broker}", f"1 7 {position} {broker}"]
    forged += [f"1 {offset} {int(position) + 1} {broker}", f"1 0 {'9' * 18} {broker}"]
    cases = [("t", "m", one) for one in forged] + [("other", "m", real), ("t", "guess", real)]
    for case in cases:
        status = await caller.status("EndTransaction", requests.decision(*case, commit=True))
        assert (status.code, bool(status.message)) == (40008, True), case
    assert rig.mq.messages("t") == []
    for handle in ("", "garbage"):
        recall = pb.RecallMessageRequest(topic={"name": "t"}, recall_handle=handle)
        assert (await caller.status("RecallMessage", recall)).code == 40000


async def test_half_message_of_another_topic_is_not_decided_by_its_groups_name(rig):
    await rig.mq.create_topic("other")
    async with rig.mq.connect(group="t") as mq:
        header = dict(zip("abcdefgh", ("t", "other", "TBW102", 1, 0, 4, 0, 0), strict=True))
        header["i"] = "UNIQ_KEY\x01m\x02TRAN_MSG\x01true\x02PGROUP\x01t\x02"
        ext = (await mq._session.calls.ask(rig.mq.address, 310, header, b"half")).ext
    forged = f"1 {ext['queueOffset']} {int(ext['msgId'][-16:], 16)} broker-a"
    decision = requests.decision("t", "m", forged, commit=True)
    assert (await (await rig.caller()).status("EndTransaction", decision)).code == 40008
    assert rig.mq.messages("other") == []


async def test_unreadable_requests_end_only_their_call(rig):
    caller = await rig.caller()
    for method, data, expected in (
        ("Nonsense", b"\0\0\0\0\0", "12: no method"),
        ("SendMessage", b"\0\0\0\0\2\xff\xff", "13: the request is no SendMessageRequest"),
        ("Telemetry", b"\0\0\0\0\0\0\0\0\0\2\xff\xff", "13: the request is no TelemetryCommand"),
        ("SendMessage", b"\1\0\0\0\0", "13: the message is marked as compressed"),
        ("SendMessage", b"\0\0\0\0\x09short", "13: the request ended"),
    ):
        with pytest.raises(CallBroken, match=f"grpc-status {expected}"):
            await caller.call(method, data)
    nameless = await rig.caller(**{"x-mq-client-id": ""})
    assert (await nameless.status("QueryRoute", requests.route("t"))).code == 40017
    await caller.send("m")
    assert is_empty(rig)


async def test_oversized_message_is_refused_by_its_length(rig):
    caller = await rig.caller()
    await caller.send("largest", bytes(4 << 20), timeout_s=30)
    status = await caller.status("SendMessage", requests.send("t", "m", bytes((4 << 20) + 1)), 30)
    assert (status.code, "limit 4194304" in status.message) == (41301, True)
    before = rig.app.stats.bytes_in
    with pytest.raises(CallBroken, match=r"grpc-status 8: a request of \d+ bytes, limit 4259840"):
        await caller.send("huge", bytes(20 << 20))
    assert rig.app.stats.bytes_in - before < 100_000
    assert [len(one.body) for one in await caller.receive()] == [4 << 20]


async def test_body_that_unpacks_beyond_the_limit_leaves_as_stored(rig):
    caller, bomb = await rig.caller(), zlib.compress(bytes((64 << 20) + 1), 1)
    await caller.send("bomb", bomb, body_encoding="GZIP")
    (message,) = await caller.receive()
    assert (message.body, message.system_properties.body_encoding) == (bomb, pb.Encoding.GZIP)


def flood_of(kind):
    if kind == "resets":
        return written(*[("SendMessage", requests.send("t", "m"), True)] * 4_000)
    one = {
        "pings": frames.PingFrame(0, b"12345678"),
        "settings": frames.SettingsFrame(0),
        "priorities": frames.PriorityFrame(1),
        "windows": frames.WindowUpdateFrame(0, 1),
    }[kind]
    return HELLO + one.serialize() * 50_000


@pytest.mark.parametrize("kind", ["resets", "pings", "settings", "priorities", "windows"])
async def test_flood_of_frames_is_read_slowly(rig, kind):
    flood, seconds = flood_of(kind), 3
    rig.nursery.start_soon(pour, rig, flood)
    await trio.sleep(seconds)
    allowed = 2 * connection.WASTE_BURST + seconds * connection.WASTE_A_SECOND
    assert allowed / 4 < rig.app.stats.bytes_in < 2 * allowed < len(flood)
    assert rig.app.stats.calls_count <= 1  # a read may end before a call's reset
    assert await is_served(rig)


async def test_client_that_pings_after_each_call_is_not_slowed(rig):
    caller, began = await rig.caller(), trio.current_time()
    for _ in range(100):
        caller.channel.h2.ping(b"12345678")
        await caller.call("Heartbeat", requests.heartbeat("g"))
    (served,) = rig.app.server.connections
    assert (served.pause_s < -3.9, trio.current_time() - began < 1) == (True, True)


async def test_many_calls_at_once_are_no_flood(rig):
    caller = await rig.caller(**{f"x-mq-{number}": "v" * 40 for number in range(10)})
    await caller.send("first")
    rig.mq.slow(0.2)
    began = trio.current_time()
    async with trio.open_nursery() as nursery:
        for number in range(300):
            nursery.start_soon(caller.send, f"m{number}")
    assert trio.current_time() - began < 1


async def test_receives_that_are_reset_leave_nothing_waiting(rig):
    caller = await rig.caller()
    calls = [caller.channel.open("ReceiveMessage", 600) for _ in range(50)]
    for call in calls:
        caller.channel.send(call, requests.receive("g", "t", poll_s=500), ends=True)
    await trio.sleep(1)
    assert rig.app.stats.calls_count == 50
    for call in calls:
        caller.channel.cancel(call)
    await trio.sleep(0.1)
    assert is_empty(rig)
    await caller.send("m")
    assert attempts(await caller.receive()) == [1]


async def test_reset_calls_count_until_their_work_has_ended(rig):
    await rig.limit(streams_max=5)
    await (await rig.caller()).send("first")
    with rig.mq.partition():
        caller = await rig.caller()
        for _ in range(20):
            call = caller.channel.open("SendMessage", 2)
            caller.channel.send(call, requests.send("t", "m"), ends=True)
            await trio.sleep(0.02)
            caller.channel.cancel(call)
        assert rig.app.stats.calls_count == 2 * 5
        await trio.sleep(3)
    assert is_empty(rig)


@pytest.mark.parametrize(
    ("data", "kind"),
    [
        (frames.ContinuationFrame(1, b"").serialize() * 1_000, "too_large"),
        (frames.PingFrame(0).serialize(), "malformed"),
        (frames.ContinuationFrame(1, bytes(16_000)).serialize() * 60, "too_large"),
        (b"\xff\xff\xff\x09\0\0\0\0\1" + bytes(1 << 20), "too_large"),
    ],
    ids=["empty", "interrupted", "large", "frame of 16 MiB"],
)
async def test_endless_header_block_closes_its_connection(rig, data, kind, monkeypatch):
    receive, decoded = connection.GrpcConnection.receive, []

    def count(self, data):  # The bytes that follow an error are read too, and thrown away.
        if self.error is None:
            decoded.append(len(data))
        receive(self, data)

    monkeypatch.setattr(connection.GrpcConnection, "receive", count)
    rig.nursery.start_soon(pour, rig, HELLO + frames.HeadersFrame(1, b"").serialize() + data)
    await trio.sleep(10)
    assert (rig.app.stats.protocol_errors, rig.app.server.connections) == ({kind: 1}, {})
    assert 0 < sum(decoded) < 150_000
    assert await is_served(rig)


async def test_half_open_streams_hold_little_and_time_out(rig):
    await rig.limit(request_s=5)
    caller = await rig.caller(host="hostile")
    await caller.call("Heartbeat", requests.heartbeat("g"))
    calls = [caller.channel.open("SendMessage") for _ in range(1_000)]
    for call in calls[::2]:
        caller.channel.send(call, b"\0" + (4 << 20).to_bytes(4) + b"and no more")
    await trio.sleep(3)
    (served,) = rig.app.server.connections
    assert served._granted <= connection.GRANTED_MAX
    assert rig.app.stats.buffered_bytes < 10_000
    assert await is_served(rig)
    for call in calls:
        status = (await call.next()).status
        assert (status.code, "grpc.request_s" in status.message) == (40800, True)
    assert is_empty(rig)


async def test_unfinished_requests_beyond_the_limit_close_the_largest_connection(rig):
    await rig.limit(buffered_bytes_max=400_000)
    caller = await rig.caller(host="hostile")
    for _ in range(4):
        caller.channel.send(caller.channel.open("SendMessage"), b"\0\0\1\0\0" + bytes(60_000))
    await trio.sleep(1)
    assert (caller.channel.is_open, is_empty(rig)) == (False, True)
    assert await is_served(rig)


async def test_calls_beyond_the_limits_get_too_many_requests(rig):
    await rig.limit(calls_max=3, working_bytes_max=1_000)
    caller = await rig.caller()
    await caller.send("first")
    rig.mq.slow(1.0)
    rig.nursery.start_soon(caller.send, "large", bytes(2_000))
    await trio.sleep(0.1)
    status = await caller.status("SendMessage", requests.send("t", "m"))
    assert (status.code, "grpc.working_bytes_max" in status.message) == (42900, True)
    for _ in range(2):
        caller.channel.open("Telemetry")
    status = await caller.status("SendMessage", requests.send("t", "m"))
    assert (status.code, "grpc.calls_max" in status.message) == (42900, True)


async def test_client_that_takes_no_response_is_closed_and_its_messages_return(rig):
    await rig.limit(write_stall_s=2)
    caller = await rig.caller()
    await caller.send("m", bytes(100_000))  # more than the client's window
    rig.nursery.start_soon(
        pour, rig, written(("ReceiveMessage", requests.receive("g", "t"), False))
    )
    await trio.sleep(1)
    assert rig.app.stats.buffered_bytes > 30_000
    assert attempts(await caller.receive(poll_s=5)) == [1]
    assert rig.app.stats.protocol_errors == {"stalled": 1}


async def test_thousand_silent_clients_are_closed(rig):
    await rig.limit(idle_s=20)
    streams = [await rig.connect(host="hostile") for _ in range(1_000)]
    for stream in streams[::2]:
        await stream.send_all(HELLO)
    assert await is_served(rig)
    assert sum(one._session is not None for one in rig.app.server.connections) == 501
    await trio.sleep(25)
    assert rig.app.stats.protocol_errors == {"first_frame": 500}
    assert rig.app.server.connections == {}


async def test_connections_beyond_the_limit_of_an_address_leave_room_for_others(rig):
    await rig.limit(connections_per_address_max=3)
    for _ in range(10):
        await rig.connect(host="hostile")
    assert await is_served(rig)
    assert rig.app.stats.refused == {"connections_per_address": 7}


async def test_proxy_without_nameservers_serves_what_it_knows(rig):
    caller = await rig.caller()
    await caller.send("before")
    rig.network.cut("proxy-1", "nameserver-1")
    await trio.sleep(90)
    await caller.send("after")
    assert sorted(ids(await caller.receive())) == ["after", "before"]
    status = await caller.status("QueryRoute", requests.route("unknown"))
    assert (status.code, "nameserver" in status.message) == (50400, True), status
    assert rig.app.problems() == []
    rig.network.heal_all()
    assert (await caller.status("QueryRoute", requests.route("unknown"), 10)).code == 40402


def count_sessions():
    """They allow no weak reference."""
    return sum(type(one) is ngh2.Connection for one in gc.get_objects())


async def test_closed_connection_is_freed_without_the_garbage_collector(rig):
    caller = await rig.caller()
    await caller.telemetry(requests.consumer_settings("g", "t"))
    await caller.send("m")
    await caller.receive()
    await caller.status("SendMessage", requests.send("t", ""))
    gc.disable()
    try:
        (reference,) = map(weakref.ref, rig.app.server.connections)
        sessions_before = count_sessions()
        await caller.channel.stream.aclose()
        await trio.sleep(3)
        assert (reference(), count_sessions()) == (None, sessions_before - 1)
    finally:
        gc.enable()


def valid_calls(handle, transaction_id):
    delayed = requests.send("t", "d", delivery_timestamp={"seconds": 5}, tag="a", keys=["k"])
    return [
        ("QueryRoute", requests.route("t")),
        ("QueryAssignment", requests.assignment("g", "t")),
        ("SendMessage", delayed),
        ("SendMessage", requests.send("t", "p", priority=3, born_timestamp={"seconds": 1 << 40})),
        ("ReceiveMessage", requests.receive("g", "t")),
        (
            "ReceiveMessage",
            requests.receive(
                "g", "t", queue={"topic": {"name": "t"}, "id": 1, "broker": {"name": "broker-a"}}
            ),
        ),
        ("AckMessage", requests.ack("g", "t", handle)),
        ("ChangeInvisibleDuration", requests.change("g", "t", handle, 1)),
        ("ForwardMessageToDeadLetterQueue", requests.dead_letter("g", "t", handle)),
        ("EndTransaction", requests.decision("t", "half", transaction_id, commit=True)),
        ("Heartbeat", requests.heartbeat("g")),
        ("Telemetry", requests.consumer_settings("g", "t")),
        ("Telemetry", requests.producer_settings("t")),
    ]


@pytest.mark.fuzz
@pytest.mark.parametrize("level", ["frames", "messages"])
async def test_mutated_bytes_crash_nothing_and_leave_nothing(rig, level):
    caller, rng = await rig.caller(), random.Random(level)
    await caller.send("m")
    (message,) = await caller.receive()
    half = await caller.send("half", message_type="TRANSACTION")
    calls = valid_calls(handle_of(message), half.transaction_id)
    seeds = [framed(request)[5:] for _, request in calls]
    for _ in range(400):
        chosen = [(*one, rng.random() < 0.1) for one in rng.sample(calls, 5)]
        if level == "frames":
            data = written(*chosen)
            data = data[:24] + mutate(rng, data[24:], [data])
        else:
            mutants = [
                (name, mutate(rng, framed(one)[5:], seeds), end) for name, one, end in chosen
            ]
            data = written(*[(name, len(one).to_bytes(5) + one, end) for name, one, end in mutants])
        async with await rig.connect(host="hostile") as stream:
            with suppress(*PEER_LEFT):
                await stream.send_all(data)
            await trio.sleep(0.02)
    await trio.sleep(10)
    assert is_empty(rig)
    assert rig.app.stats.calls.total() > 200
    assert await is_served(rig)

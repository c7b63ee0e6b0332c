"""The server moves a connection's bytes whether its client is slow, hasty or wasteful."""

import pytest
import trio
from h2.events import StreamEnded
from h2.settings import SettingCodes
from hyperframe.frame import PingFrame

from broker_trio.proxy.grpc import turns
from tests.simulator.scenarios.proxy import requests
from tests.simulator.scenarios.proxy.channel import GrpcChannel

pytestmark = pytest.mark.rocketmq(proxies=1)


async def request_without_reading(rig, method, request):
    """Return a channel with large windows that does not run yet, and its call."""
    channel = GrpcChannel(await rig.connect(), {"x-mq-client-id": "client"})
    channel.h2.update_settings({SettingCodes.INITIAL_WINDOW_SIZE: 1 << 30})
    channel.h2.increment_flow_control_window(1 << 30)
    call = channel.open(method)
    channel.send(call, request, ends=True)
    await channel.stream.send_all(channel.h2.data_to_send())
    return channel, call


async def test_client_that_reads_late_is_not_read_meanwhile_and_gets_all_responses(rig):
    await (await rig.caller()).send("large", bytes(200_000))
    channel, receive = await request_without_reading(
        rig, "ReceiveMessage", requests.receive("g", "t")
    )
    routes = []
    for _ in range(3):
        await trio.sleep(0.1)
        routes.append(channel.open("QueryRoute"))
        channel.send(routes[-1], requests.route("t"), ends=True)
        await channel.stream.send_all(channel.h2.data_to_send())
    await trio.sleep(0.1)
    assert rig.app.stats.calls["QueryRoute", "20000"] <= 1  # The read under way may bring one.
    rig.nursery.start_soon(channel.run)
    await trio.sleep(0.1)
    assert len(receive.messages[1].message.body) == 200_000
    assert [len(route.messages) for route in routes] == [1, 1, 1]
    assert rig.app.stats.buffered_bytes == 0


async def test_response_that_waited_for_a_full_socket_leaves_unasked(rig):
    await (await rig.caller()).send("large", bytes(200_000))
    receive = requests.receive("g", "t", poll_s=1)
    channel, _ = await request_without_reading(rig, "ReceiveMessage", receive)
    channel.send(channel.open("ReceiveMessage"), receive, ends=True)
    await channel.stream.send_all(channel.h2.data_to_send())
    await trio.sleep(1.2)
    happened = []
    with trio.move_on_after(0.1):
        async for data in channel.stream:
            happened += map(type, channel.h2.receive_data(data))
    assert happened.count(StreamEnded) == 2


async def test_flood_in_small_writes_is_read_slowly(rig):
    channel, _ = await request_without_reading(rig, "QueryRoute", requests.route("t"))
    for _ in range(10):
        await channel.stream.send_all(PingFrame(0).serialize() * 500)
        await trio.sleep(0.01)
    assert 30_000 < rig.app.stats.bytes_in < 60_000


async def test_last_bytes_of_a_client_that_closes_at_once_are_handled(rig, monkeypatch):
    """They may be the response to a PING, without which its messages would be delivered again."""
    channel, _ = await request_without_reading(rig, "QueryRoute", requests.route("t"))
    monkeypatch.setattr(turns, "SLICE_BYTES", 1)
    monkeypatch.setattr(turns, "SLICE_WORK", 1_000)  # A byte for each loop iteration.
    channel.send(channel.open("Heartbeat"), requests.heartbeat("g"), ends=True)
    await trio.sleep(0.1)
    (served,) = rig.app.server.connections
    await channel.stream.send_all(channel.h2.data_to_send())
    await channel.stream.send_eof()
    await trio.sleep(0.1)
    assert (served.is_closed, served.calls_opened) == (True, 2)

"""The server moves a connection's bytes whether its client is slow, hasty or wasteful."""

import pytest
import trio
from h2.settings import SettingCodes
from hyperframe.frame import PingFrame

from broker_trio.sim.scenarios.proxy import requests
from broker_trio.sim.scenarios.proxy.channel import GrpcChannel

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
    await (await rig.caller()).send("large", bytes(1_000_000))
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
    assert len(receive.messages[1].message.body) == 1_000_000
    assert [len(route.messages) for route in routes] == [1, 1, 1]
    assert rig.app.stats.buffered_bytes == 0


async def test_flood_in_small_writes_is_read_slowly(rig):
    channel, _ = await request_without_reading(rig, "QueryRoute", requests.route("t"))
    for _ in range(10):
        await channel.stream.send_all(PingFrame(0).serialize() * 500)
        await trio.sleep(0.01)
    assert 30_000 < rig.app.stats.bytes_in < 60_000

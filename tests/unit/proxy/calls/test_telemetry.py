"""A Telemetry stream that fails ends alone, and the proxy forgets it."""

import pytest
import trio

from tests.simulator.scenarios.proxy import requests
from tests.simulator.scenarios.proxy.channel import CallBroken

pytestmark = pytest.mark.rocketmq(proxies=1)


@pytest.mark.parametrize(
    ("prefix", "status"), [(b"\1\0\0\0\0", 13), (b"\0\0\1\0\0", 8)], ids=["compressed", "too large"]
)
async def test_unreadable_second_message_ends_only_its_stream(rig, prefix, status):
    caller = await rig.caller()
    stream, _ = await caller.telemetry(requests.producer_settings("t"))
    caller.channel.send(stream, prefix)
    with pytest.raises(CallBroken, match=f"grpc-status {status}"):
        await stream.next()
    await caller.channel.stream.aclose()
    await trio.sleep(0.1)
    assert rig.app._service.telemetry._streams == {}
    await (await rig.caller()).send("still served")

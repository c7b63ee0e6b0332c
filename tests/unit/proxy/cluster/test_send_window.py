"""A slow broker keeps the sends of heavy clients in the proxy, and lets those of others pass."""

import pytest
import trio

from broker_trio.proxy.cluster.send_window import OWN_SENDS, SHARED_SENDS, SendWindow
from broker_trio.proxy.status import CallRefused


async def test_a_full_window_holds_back_only_its_heavy_client(autojump_clock):
    window = SendWindow()
    for _ in range(OWN_SENDS + SHARED_SENDS):
        await window.enter("heavy", deadline=3)
    await window.enter("quiet", deadline=3)
    assert trio.current_time() == 0
    with pytest.raises(CallRefused, match="not stored"):
        await window.enter("heavy", deadline=3)
    assert 2 < trio.current_time() < 3
    window.leave("heavy", "shared")
    assert await window.enter("heavy", deadline=3) == "shared"

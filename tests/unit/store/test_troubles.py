"""Tests that the store logs once when it begins to refuse sends and once when that is over."""

import trio
from structlog.testing import capture_logs

from broker_trio.store.stats import StoreStats
from broker_trio.store.troubles import QUIET_S, Troubles


async def test_trouble_is_logged_at_its_start_and_end() -> None:
    """Breaks shorter than a minute do not end it."""
    stats = StoreStats()
    with capture_logs() as logs:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(Troubles(stats).run)
            await trio.sleep(1_000)
            for _ in range(2):
                for _ in range(30):
                    stats.refuse("busy", 3)
                    await trio.sleep(QUIET_S / 2)
                stats.flushed_late(2)
                await trio.sleep(3 * QUIET_S)
            stats.refuse("too_large")
            await trio.sleep(QUIET_S)
            nursery.cancel_scope.cancel()
    reported = [(one["event"], one["trouble"], one.get("messages")) for one in logs]
    assert reported == 2 * [
        ("store.trouble", "busy", None),
        ("store.trouble", "flush_timeout", None),
        ("store.trouble_over", "busy", 90),
        ("store.trouble_over", "flush_timeout", 2),
    ]

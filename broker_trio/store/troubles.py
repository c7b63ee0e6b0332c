"""Logs when the store begins to refuse or delay messages, and when that has ended.

The end is logged after a quiet minute, with the number of affected messages. Metrics count them as
they come, and each sender gets the reason in its response.
"""

from typing import Final, final

import structlog
import trio

from broker_trio.store.stats import StoreStats

POLL_S: Final = 1.0
QUIET_S: Final = 60.0  # A trouble is over when no message was affected for this time.
WHY: Final = {
    "busy": "the disk does not keep up: too much unflushed data (store.unflushed_bytes_max)",
    "disk_full": "no space is left for messages",
    "flush_timeout": "the disk took longer than store.flush_timeout_ms for a flush",
}

log = structlog.get_logger()


@final
class Troubles:
    """The current troubles, by their names in `WHY`."""

    def __init__(self, stats: StoreStats) -> None:
        self._stats = stats
        self._seen = dict.fromkeys(WHY, 0)
        # For each current trouble: its counter before it began, and when it last affected a
        # message.
        self._standing: dict[str, tuple[int, float]] = {}

    async def run(self) -> None:
        """Watch the counters until cancelled; sleeps while there is no trouble."""
        while True:
            await self._stats.trouble.wait()
            self._poll()
            while self._standing:
                await trio.sleep(POLL_S)
                self._poll()
            self._stats.trouble = trio.Event()

    def _poll(self) -> None:
        now = trio.current_time()
        stats = self._stats
        for name, why in WHY.items():
            count = stats.flush_timeouts if name == "flush_timeout" else stats.refused[name]
            before, last = self._standing.get(name, (self._seen[name], now))
            if count > self._seen[name]:
                if name not in self._standing:
                    log.warning("store.trouble", trouble=name, why=why)
                self._standing[name] = before, now
            elif name in self._standing and now - last > QUIET_S:
                del self._standing[name]
                log.info("store.trouble_over", trouble=name, messages=count - before)
            self._seen[name] = count

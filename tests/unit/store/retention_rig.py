"""Provides a store whose segments age, on a disk that can fill."""

import random

import msgspec
import trio

from broker_trio.sim.clock import SimClock
from broker_trio.sim.disk import SimDisk
from broker_trio.store.config import TINY, StoreConfig
from broker_trio.store.store import Store
from broker_trio.store.user import NoBroker
from tests.sim.store.store_workload import HOST, draft

NO_HOUR = msgspec.structs.replace(
    TINY, delete_when_hours=(), disk_used_ratio_delete=0.75, queue_flush_interval_ms=50
)


class SkippingClock:
    """A clock on which days can pass without the store's tasks running through them."""

    def __init__(self) -> None:
        self._clock = SimClock()
        self._skipped_s = 0.0
        self.wall_ms = self._clock.wall_ms
        self.step = self._clock.step

    def monotonic(self) -> float:
        return self._clock.monotonic() + self._skipped_s

    def skip(self, milliseconds: int) -> None:
        self._clock.step(milliseconds)
        self._skipped_s += milliseconds / 1_000


class Rig:
    """An open store with some segments, on a disk and a clock that a test can turn."""

    def __init__(self, config: StoreConfig) -> None:
        self.disk = SimDisk(random.Random(1))
        self.clock = SkippingClock()
        self.disk.clock = self.clock
        self.store = Store(self.disk, self.clock, random.Random(1), config, HOST)
        self.store.attach(NoBroker())

    async def fill(self, count: int = 100) -> None:
        for n in range(count):
            self.store.appender.append(draft(f"m{n:031d}", queue_id=n % 2))
            self.store.write_out()
        await self.store.wait_flushed(self.store.log.max_offset)
        await trio.sleep(0.5)

    def use(self, share: float) -> None:
        """Make the disk so large that what it holds is this share of it."""
        usage = self.disk.usage()
        self.disk.capacity_bytes = int((usage.total - usage.free) / share)

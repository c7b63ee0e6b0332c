"""A scrape at the cap of series: how long it takes, and how long it holds the event loop."""

import gc
import sys
import time
from collections.abc import Iterator

import pytest
import trio

from broker_trio.metrics.catalogue import SERIES_MAX
from broker_trio.metrics.collector import Identity, MetricsCollector, Sample, sample
from broker_trio.metrics.exposition import Exposition
from tests.speed import slowness

pytestmark = pytest.mark.bench
SCRAPE_S_MAX = 1.0
STALL_S_MAX = 0.100
LAG = (
    "rocketmq_consumer_lag_messages",
    "rocketmq_consumer_lag_latency_milliseconds",
    "rocketmq_consumer_inflight_messages",
    "rocketmq_consumer_ready_messages",
)
PAIRS = 13_000
"""Topic and group pairs; four series each are more than the cap holds."""


def lags() -> Iterator[Sample]:
    for number in range(PAIRS):
        labels = (f"orders-of-region-{number // 5}", f"billing-{number % 5}", "false", "false")
        for name in LAG:
            yield sample(name, 1_234_567 + number, *labels)


async def worst_stall(worst: list[float]) -> None:
    while True:
        before = time.thread_time()
        await trio.lowlevel.checkpoint()
        worst[0] = max(worst[0], time.thread_time() - before)


async def test_a_scrape_at_the_cap_is_quick_and_lets_others_run() -> None:
    """At 50,000 series a good machine makes the page within a second, and no step takes 100 ms.

    Both in CPU time of the loop's thread: it never waits, and this machine has other users.
    They lengthen even CPU time, and never shorten it, so the best of three scrapes counts.
    """
    collector = MetricsCollector(Identity("c", "broker", "broker-a"), [lags])
    exposition = Exposition(collector)
    worst, scrapes, stalls = [0.0], [], []
    async with trio.open_nursery() as nursery:
        nursery.start_soon(worst_stall, worst)
        for _ in range(3):
            gc.collect()
            await trio.lowlevel.checkpoint()
            worst[0], began = 0.0, time.thread_time()
            page = await exposition.page()
            scrapes.append(time.thread_time() - began)
            stalls.append(worst[0])
        nursery.cancel_scope.cancel()
    sys.stdout.write(f"\nat the cap: {min(scrapes):.3f} s, stall {min(stalls) * 1e3:.1f} ms\n")
    ours = [line for line in page.decode().splitlines() if line[0] in "rb"]
    assert collector.series == len(ours) == SERIES_MAX
    assert collector.dropped_series > 0
    assert min(scrapes) <= SCRAPE_S_MAX * slowness()
    assert min(stalls) <= STALL_S_MAX

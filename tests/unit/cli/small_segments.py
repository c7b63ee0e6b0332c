"""A broker whose few messages fill several segments, for commands that delete the oldest ones."""

from collections.abc import Iterator
from contextlib import contextmanager

from msgspec.structs import replace

from broker_trio.model.group import SubscriptionGroupConfig
from broker_trio.store.config import StoreConfig
from broker_trio.testing.options import Options
from broker_trio.testing.threaded import open_threaded
from tests.unit.cli.live import Live
from tests.unit.client.admin.cluster import Running
from tests.waiting import until

SEGMENT = 128 << 10


class SmallSegments(Options):
    def store_config(self) -> StoreConfig:
        return replace(
            super().store_config(),
            # With "refuse", a group's first unread message would cap what a setting can lose.
            when_disk_full="delete",
            commit_log_segment_bytes=SEGMENT,
            message_size_max=60 << 10,
            reserve_bytes=1 << 10,
            delete_when_hours=(),
            flush_interval_ms=10,
            queue_flush_interval_ms=10,
            index_flush_rounds=1,
            checkpoint_interval_ms=10,
        )


async def add_segment(cluster: Running) -> None:
    """Send two messages of orders, and wait until the store lets all full segments go."""
    for _ in range(2):
        await cluster.send("orders", bytes(SEGMENT * 2 // 5))
    store = cluster.brokers["broker-a"].parts.store
    active_base = store.log.max_offset - store.log.max_offset % SEGMENT
    await until(lambda: store.retention.find_store_begin() >= active_base, 10)


async def _fill(cluster: Running) -> None:
    await cluster.topic("orders")
    await cluster.admin.groups.put(SubscriptionGroupConfig("billing"))
    await cluster.commit(0)
    for _ in range(2):
        await add_segment(cluster)


@contextmanager
def live_with_small_segments() -> Iterator[Live]:
    """The full segment and the newest have two messages of orders each. billing has read none."""
    with open_threaded(SmallSegments()) as rocketmq:
        cluster = Live(rocketmq)
        cluster.do(_fill)
        yield cluster

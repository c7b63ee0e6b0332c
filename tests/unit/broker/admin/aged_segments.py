"""Fills a broker's log with segments of chosen ages."""

import trio
from msgspec.structs import replace

from broker_trio.model.topic import TopicConfig
from tests.unit.broker.fakes import SMALL

HOUR_MS = 3_600_000
STORE = replace(
    SMALL,
    commit_log_segment_bytes=128 << 10,
    message_size_max=60 << 10,
    delete_when_hours=tuple(range(24)),
)


async def fill(broker, ages_hours, topic="T"):
    """Write a segment of two messages for each age, and begin one more. Group G has read none."""
    broker.parts.topics.put(TopicConfig(topic, 1, 1))
    broker.parts.groups.find_or_create("G")
    broker.parts.offsets.commit("G", "T", 0, 0)
    for _ in range(2 * len(ages_hours) + 1):
        broker.put(topic, body=bytes(50_000))
        await trio.sleep(1)
    await trio.sleep(5)  # The watermarks have to pass the segments.
    for segment, hours in zip(broker.store.log.segments.all, ages_hours, strict=False):
        broker.disk.set_modified(segment.path, broker.clock.wall_ms() - hours * HOUR_MS)

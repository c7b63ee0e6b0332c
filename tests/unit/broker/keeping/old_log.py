"""Runs a broker that keeps what somebody waits for, and makes its log old or its disk full."""

import json
from contextlib import asynccontextmanager

import trio
from msgspec.structs import replace

from broker_trio.broker.metrics.samples import broker_samples
from broker_trio.model.topic import TopicConfig
from broker_trio.store.retention import HOUR_MS
from tests.unit.broker.fakes import SMALL, running, send_fields

SEGMENT = 1 << 17
KEEPING = replace(
    SMALL,
    when_disk_full="refuse",
    commit_log_segment_bytes=SEGMENT,
    delete_when_hours=tuple(range(24)),
    retention_interval_ms=1_000,
)


@asynccontextmanager
async def keeping(*services, disk=None, **settings):
    async with running(*services, disk=disk, store=replace(KEEPING, **settings)) as broker:
        broker.parts.topics.put(TopicConfig("T", 1, 1))
        broker.parts.topics.put(TopicConfig("other", 1, 1))
        yield broker


async def fill_segments(broker, count=2):
    """Let the log go on for some segments, with a topic that nobody reads."""
    log = broker.store.log
    end = (log.max_offset // SEGMENT + count) * SEGMENT
    while log.max_offset <= end:
        broker.put("other", body=bytes(SEGMENT // 4))
        await broker.store.wait_flushed(log.max_offset)
    await trio.sleep(7)  # The store needs a segment until the checkpoint has passed it.


async def age(broker):
    """Fill the present segment, and make all full ones four days old."""
    await fill_segments(broker)
    for segment in broker.store.log.segments.all:
        if segment.end <= broker.store.log.max_offset:
            broker.disk.set_modified(segment.path, broker.clock.wall_ms() - 96 * HOUR_MS)
    await trio.sleep(5)


async def fill_disk(broker):
    await fill_segments(broker, 8)
    broker.disk.capacity_bytes = int(broker.disk.used_bytes / 0.86)
    await trio.sleep(5)


def send(broker):
    return broker.ask(310, send_fields(), b"x")


async def create_group(broker, name, **settings):
    body = json.dumps({"groupName": name, **settings}).encode()
    assert (await broker.ask_later(200, body=body)).code == 0


def list_labels(broker, family):
    samples = broker_samples(broker.parts, broker.disk.usage(), broker.clock.wall_ms())
    return [one.labels for one in samples if one.name == family]

"""No series of a scrape names a deleted topic or group, on a master or on a slave."""

import pytest
import trio

from broker_trio.broker.lite.parents import ExpiredCounts
from broker_trio.broker.metrics.lite_samples import lite_index_samples
from broker_trio.broker.metrics.samples import broker_samples
from broker_trio.broker.metrics.timer_samples import timer_samples
from broker_trio.model.codes import RequestCode
from broker_trio.model.topic import TopicConfig
from tests.unit.broker.fakes import running
from tests.unit.broker.timers.rig import timer
from tests.unit.broker.transactions.shop import COMMIT, Shop


def list_families_naming(broker, name):
    parts = broker.parts
    samples = (
        *broker_samples(parts, broker.disk.usage(), broker.clock.wall_ms()),
        *parts.transactions.samples(),
        *parts.pop.samples(),
        *parts.lite.samples(),
        *timer_samples(parts.timers, 1),
        *lite_index_samples(
            broker.store.lite, parts.lite_parents, parts.send.waiting, 1, is_master=True
        ),
    )
    return {one.name for one in samples if name in one.labels}


async def use_topic(broker):
    """Let each part of the broker count something for topic T."""
    parts = broker.parts
    parts.topics.put(TopicConfig("chats", 1, 1, attributes={"message.type": "LITE"}))
    parts.topics.put(TopicConfig("T", 4, 4))
    shop = Shop(broker)
    await shop.end(await shop.half(), COMMIT)
    await shop.half("undecided")
    timer(broker, 1)
    timer(broker, 1_000)
    parts.lite_parents.expired["T"] = ExpiredCounts()
    parts.groups.find_or_create("G")
    parts.offsets.commit("G", "T", 0, 0)
    parts.stats.got("T", "G", 1, 1)
    await trio.sleep(3)


COUNTERS = {
    "rocketmq_timer_enqueue_total",
    "rocketmq_timer_dequeue_total",
    "rocketmq_commit_messages_total",
    "brokertrio_lite_topics_expired_total",
}


@pytest.mark.parametrize(
    ("name", "code", "fields"),
    [
        ("T", RequestCode.DELETE_TOPIC_IN_BROKER, {"topic": "T"}),
        ("G", RequestCode.DELETE_SUBSCRIPTIONGROUP, {"groupName": "G", "cleanOffset": "true"}),
    ],
)
async def test_no_series_outlives_its_topic_or_group(autojump_clock, name, code, fields):
    async with running("timers", "transactions") as broker:
        await use_topic(broker)
        assert list_families_naming(broker, name)
        assert (await broker.ask_later(code, fields)).code == 0
        await trio.sleep(3)
        assert list_families_naming(broker, name) == set()


async def test_counters_survive_a_change_but_not_a_deletion_by_the_master(autojump_clock):
    async with running("timers", "transactions") as broker:
        await use_topic(broker)
        topics = broker.parts.topics
        topics.adopt(topics.data_version, [TopicConfig("T", 8, 8)], delete=[])
        assert list_families_naming(broker, "T") >= COUNTERS
        topics.adopt(topics.data_version, [], delete=["T"])
        assert not list_families_naming(broker, "T") & COUNTERS

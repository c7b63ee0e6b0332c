"""The timeline says when retention has deleted messages that a group had not consumed."""

import random
from contextlib import asynccontextmanager

import pytest
import trio

from broker_trio.model.topic import TopicConfig
from broker_trio.sim.clock import SimClock
from broker_trio.sim.disk import SimDisk
from broker_trio.timeline.recorder import EventRecorder
from tests.unit.broker.admin.aged_segments import HOUR_MS, STORE, fill
from tests.unit.broker.fakes import running

DELETED = "retention deleted unconsumed messages: "


@asynccontextmanager
async def recording():
    """Yield a broker with seven messages in three full segments, and a function that expires one.

    The function returns the texts of the losses that were recorded meanwhile.
    """
    recorder = EventRecorder(SimClock(), SimDisk(random.Random(0)))

    async def expire_oldest():
        oldest = broker.store.log.segments.all[0]
        known = len(recorder.files.lines)
        broker.disk.set_modified(oldest.path, broker.clock.wall_ms() - 100 * HOUR_MS)
        await trio.sleep(30)
        assert broker.store.log.min_offset == oldest.end
        events = [line.decode_event() for line in list(recorder.files.lines)[known:]]
        return [event.text for event in events if event.kind == "loss"]

    with recorder.record_run():
        recorder.open("broker-a")
        async with running(store=STORE) as broker:
            await fill(broker, [0, 0, 0])
            yield broker, expire_oldest


async def test_each_expiry_counts_only_its_own_unconsumed_messages(autojump_clock):
    async with recording() as (broker, expire_oldest):
        broker.parts.offsets.commit("G", "T", 0, 1)
        assert await expire_oldest() == [DELETED + "about 1 of topic T for group G"]
        assert await expire_oldest() == [DELETED + "about 2 of topic T for group G"]


@pytest.mark.parametrize("offset", [2, 7])
async def test_expiry_of_consumed_messages_is_no_event(autojump_clock, offset):
    async with recording() as (broker, expire_oldest):
        broker.parts.offsets.commit("G", "T", 0, offset)
        assert await expire_oldest() == []


async def test_slave_records_no_loss(autojump_clock, monkeypatch):
    async with recording() as (broker, expire_oldest):
        monkeypatch.setattr(broker.parts.role, "is_master", lambda: False)
        assert await expire_oldest() == []


async def test_queue_without_a_commit_counts_from_its_start(autojump_clock):
    async with recording() as (broker, expire_oldest):
        broker.parts.topics.put(TopicConfig("T", 2, 2))
        broker.parts.offsets.delete_group("G")
        broker.parts.offsets.commit("G", "T", 1, 0)
        assert await expire_oldest() == [DELETED + "about 2 of topic T for group G"]


@pytest.mark.parametrize(
    ("groups", "end"),
    [("AB", "about 1 of topic T for group G"), ("ABC", "; more for other groups or topics")],
)
async def test_event_names_the_three_groups_that_lose_most(autojump_clock, groups, end):
    async with recording() as (broker, expire_oldest):
        broker.parts.offsets.commit("G", "T", 0, 1)
        for group in groups:
            broker.parts.groups.find_or_create(group)
            broker.parts.offsets.commit(group, "T", 0, 0)
        (text,) = await expire_oldest()
        assert text.startswith(DELETED + "about 2 of topic T for group A; about 2 of")
        assert text.endswith(end)
        assert text.count("about") == 3

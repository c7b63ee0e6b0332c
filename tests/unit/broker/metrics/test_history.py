"""A broker records the rates and the lag of each minute, and keeps an hour of them."""

from contextlib import asynccontextmanager

import trio

from broker_trio.broker.metrics.history import IDLE, LastHour
from broker_trio.model.codes import RequestCode, ResponseCode
from broker_trio.model.topic import TopicConfig
from broker_trio.runtime.slices import at_once
from broker_trio.wire.history import MinuteFigures, decode_history
from tests.unit.broker.fakes import running


@asynccontextmanager
async def recording():
    """Yields one second into the broker's first minute."""
    async with running("history") as broker:
        for topic in ("T", "%DLQ%billing"):
            broker.parts.topics.put(TopicConfig(topic, 1, 1))
        await trio.sleep(1)
        yield broker


def commit(broker, group, offset):
    broker.parts.groups.require(group)
    broker.parts.offsets.commit(group, "T", 0, offset)


def read(broker, kind, name=""):
    response = broker.ask(RequestCode.HISTORY, {"kind": kind, "name": name})
    return decode_history(response.body).minutes


async def test_minutes_have_the_rates_and_lag_of_users_topics_and_groups(autojump_clock):
    async with recording() as broker:
        assert read(broker, "cluster") == [None] * 60
        for topic in ["T"] * 120 + ["%DLQ%billing"] * 30:
            broker.put(topic)
        for group, offset in (("billing", 30), ("audit", 120), ("TOOLS_CONSUMER", 1)):
            commit(broker, group, offset)
        await trio.sleep(60)
        commit(broker, "billing", 90)
        await trio.sleep(60)
        billing = [MinuteFigures(0, 1, 30), MinuteFigures(2, 0.5, 90), None]
        both = [MinuteFigures(0, 1, 30), MinuteFigures(2, 2.5, 90), None]
        assert read(broker, "group", "billing")[:3] == billing
        assert read(broker, "topic", "T")[:3] == both
        assert read(broker, "cluster")[:3] == both


async def test_start_at_the_end_and_a_rewind_are_no_consumption(autojump_clock):
    async with recording() as broker:
        for _ in range(60):
            broker.put()
        await trio.sleep(60)
        commit(broker, "billing", 60)
        await trio.sleep(60)
        broker.parts.offsets.reset("billing", "T", 0, 0)
        await trio.sleep(60)
        assert read(broker, "group", "billing")[:3] == [MinuteFigures(0, 0, 60), IDLE, IDLE]


async def test_unknown_names_have_no_minutes_and_unknown_kinds_are_refused(autojump_clock):
    async with recording() as broker:
        assert (read(broker, "topic", "absent"), read(broker, "group", "absent")) == ([], [])
        refused = broker.ask(RequestCode.HISTORY, {"kind": "queue"})
        assert refused.code == ResponseCode.INVALID_PARAMETER


async def test_only_deleted_topics_and_groups_lose_their_hour(autojump_clock):
    async with recording() as broker:
        for topic in ["T", "%DLQ%billing"] * 60:
            broker.put(topic)
        for group in ("billing", "audit"):
            commit(broker, group, 60)
        await trio.sleep(60)
        broker.parts.topics.delete("%DLQ%billing")
        broker.parts.groups.delete("billing")
        await trio.sleep(60)
        broker.parts.topics.put(TopicConfig("%DLQ%billing", 1, 1))
        broker.parts.groups.require("billing")
        assert read(broker, "topic", "%DLQ%billing")[1] == IDLE
        assert read(broker, "group", "billing")[1] == IDLE
        assert read(broker, "group", "audit")[1] == MinuteFigures(1, 1, 0)
        assert read(broker, "topic", "T")[1] == read(broker, "cluster")[1] == MinuteFigures(1, 2, 0)


def test_subject_that_was_idle_for_an_hour_takes_no_memory():
    hour = LastHour()
    busy = MinuteFigures(1, 2, 3)
    at_once(hour.record(1, {("topic", "T"): busy, ("topic", "idle"): IDLE}))
    for minute in range(2, 61):
        at_once(hour.record(minute, {}))
    assert (len(hour), hour.read(("topic", "T"))) == (1, [IDLE] * 59 + [busy])
    at_once(hour.record(61, {}))
    assert (len(hour), hour.read(("topic", "T"))) == (0, [IDLE] * 60)


def test_minutes_of_a_suspended_process_do_not_show_those_of_the_hour_before():
    hour = LastHour()
    busy = MinuteFigures(1, 2, 3)
    for minute in (*range(1, 61), 63):
        at_once(hour.record(minute, {("topic", "T"): busy}))
    assert hour.read(("topic", "T"))[:4] == [busy, None, None, busy]

"""Pulls that wait: for the device, or for a message that they want."""

import json

import pytest
import trio

from broker_trio.broker.consume.pull import BACKLOG_READS_MAX
from broker_trio.model.topic import TopicConfig
from broker_trio.remoting.dispatch import Parked, Response
from broker_trio.store.log.read_plan import GetStatus
from broker_trio.store.log.reader import GetResult
from broker_trio.wire.records.record import decode_records
from tests.sim.store.store_workload import append_batch, draft
from tests.unit.broker.consume.pulls import pull_fields
from tests.unit.broker.fakes import FakeSession, ask_later, request, running


def make_cold(broker, meanwhile=lambda: None) -> None:
    """The next poll has to ask the device, which then has nothing."""
    reader = broker.store.reader
    hot, high = reader.get_nowait, broker.store.queues.max_offset("T", 0)

    def block(*_position, **_limits):
        raise trio.WouldBlock

    async def get(*_position, **_limits):
        await trio.lowlevel.checkpoint()
        meanwhile()
        reader.get_nowait = hot
        return GetResult(GetStatus.OFFSET_FOUND_NULL, high, 0, high, [])

    reader.get_nowait, reader.get = block, get


async def ask_cold(broker, session, **changes: str):
    """The result of the task that a cold pull becomes."""
    asked = request(11, pull_fields(**changes), session=session)
    later = broker.dispatcher.dispatch(asked)
    assert not isinstance(later, Parked)
    return await later()


async def test_a_cold_pull_that_finds_nothing_is_held(autojump_clock):
    """It waits for the next message like one that found nothing at once."""
    async with running("held") as broker:
        broker.parts.topics.put_many([TopicConfig("T")])
        broker.put()
        make_cold(broker)
        assert isinstance(await ask_cold(broker, FakeSession()), Parked)
        assert broker.parts.held.count == 1
        broker.put()
        assert (broker.parts.held.count, broker.parts.held.woken) == (0, 1)


async def test_cold_pull_is_answered_if_nothing_would_wake_it(autojump_clock):
    """Something arrived while the device was asked, the client will not wait, or it has gone."""
    async with running("held") as broker:
        broker.parts.topics.put_many([TopicConfig("T")])
        broker.put()
        make_cold(broker, broker.put)
        assert (await ask_cold(broker, FakeSession())).code == 19
        make_cold(broker)
        assert (await ask_cold(broker, FakeSession(), suspendTimeoutMillis="0")).code == 19
        make_cold(broker)
        assert (await ask_cold(broker, FakeSession(closed=True))).code == 19
        assert broker.parts.held.count == 0


async def test_cold_backlogs_take_turns_and_let_a_consumer_at_the_end_pass(autojump_clock, broker):
    """A task for each would make a loop iteration as long as there are queues to catch up."""
    broker.parts.topics.put_many([TopicConfig("T")])
    for _ in range(100):
        broker.put()
    reader = broker.store.reader
    hot, responses = reader.get_nowait, []

    async def slow_disk(*position, **limits):
        await trio.sleep(1)
        return hot(*position, **limits)

    async def pull(offset):
        response = await ask_cold(broker, FakeSession(), queueOffset=offset)
        responses.append(response.ext["nextBeginOffset"])

    make_cold(broker)
    reader.get = slow_disk
    async with trio.open_nursery() as nursery:
        for _ in range(3 * BACKLOG_READS_MAX):
            nursery.start_soon(pull, "0")
        await trio.sleep(0.1)
        await pull("99")
        assert responses == ["32"] * BACKLOG_READS_MAX + ["100"]
    assert responses.count("32") == 3 * BACKLOG_READS_MAX


async def test_no_pull_is_held_beyond_the_connection_s_limit(autojump_clock, broker):
    """2, naming the limits, whether the device was asked before or not."""
    broker.parts.topics.put_many([TopicConfig("T")])
    full = FakeSession(parked_full=True)
    hot = await ask_later(broker.dispatcher, 11, pull_fields(), session=full)
    assert (hot.code, "remoting.parked_max" in hot.remark) == (2, True)


@pytest.mark.parametrize(
    ("kind", "subscription", "woken"),
    [("TAG", "*", 1), ("TAG", "first", 1), ("TAG", "other", 0), ("SQL92", "TAGS = 'first'", 1)],
)
async def test_any_message_of_a_batch_wakes_its_pull(autojump_clock, kind, subscription, woken):
    async with running("held") as broker:
        broker.parts.topics.put_many([TopicConfig("T")])
        broker.put()
        fields = pull_fields(queueOffset="1", subscription=subscription, expressionType=kind)
        assert isinstance(broker.dispatcher.dispatch(request(11, fields)), Parked)
        items = [(0, b"x", b"TAGS\x01first\x02"), (0, b"y", b"TAGS\x01last\x02")]
        append_batch(broker.store.appender, draft("b"), items)
        broker.store.write_out()
        assert broker.parts.held.woken == woken


def subscribe(broker, session, expression, version, *, client_id="c", kind="SQL92"):
    wanted = {"topic": "T", "subString": expression, "subVersion": version, "expressionType": kind}
    group = {"groupName": "G", "subscriptionDataSet": [wanted]}
    body = json.dumps({"clientID": client_id, "consumerDataSet": [group]}).encode()
    assert broker.ask(34, body=body, session=session).code == 0


def hold(broker, session, **changes: str) -> list[Response]:
    """Hold a pull; the list gets its response."""
    asked, responses = request(11, pull_fields(**changes), session=session), []
    asked.watch(responses.append)
    assert isinstance(broker.dispatcher.dispatch(asked), Parked)
    return responses


EU, US = "region = 'eu'", "region = 'us'"


@pytest.mark.parametrize("sys_flag", ["2", "6"], ids=["filter of heartbeat", "filter of pull"])
async def test_held_pull_skips_nothing_after_its_filter_changed(autojump_clock, broker, sys_flag):
    """It is answered at once with its own offset, and the next pull uses the new filter."""
    broker.parts.topics.put_many([TopicConfig("T")])
    session, fields = FakeSession(), {"sysFlag": sys_flag, "expressionType": "SQL92"}
    subscribe(broker, session, EU, 1)
    responses = hold(broker, session, subscription=EU, **fields)
    subscribe(broker, session, US, 2)
    assert [(one.code, one.ext["nextBeginOffset"]) for one in responses] == [(20, "0")]
    for body in (b"us-1", b"eu-late", b"us-2"):
        broker.put(body=body, region=body[:2].decode())
    found = broker.ask(11, pull_fields(subscription=US, **fields), session=session)
    assert [one.body for one in decode_records(b"".join(found.body))] == [b"us-1", b"us-2"]


async def test_held_pull_skips_nothing_after_another_member_changed_the_filter(
    autojump_clock, broker
):
    broker.parts.topics.put_many([TopicConfig("T")])
    session = FakeSession()
    subscribe(broker, session, "eu", 1, kind="TAG")
    responses = hold(broker, session, sysFlag="2")
    subscribe(broker, FakeSession(), "us", 2, client_id="d", kind="TAG")
    broker.put(TAGS="us")
    broker.put(TAGS="eu")
    assert [(one.code, one.ext["nextBeginOffset"]) for one in responses] == [(20, "0")]


@pytest.mark.parametrize("tags", ["eu|us", "eu,us", "e*", "TAGS = 'eu'"])
async def test_pull_with_mistaken_tags_is_refused_and_skips_nothing(autojump_clock, broker, tags):
    """Java's push consumer names its filter in heartbeats, and other clients in each pull."""
    broker.parts.topics.put_many([TopicConfig("T")])
    session = FakeSession()
    subscribe(broker, session, tags, 1, kind="TAG")
    broker.put(TAGS="eu")
    for fields in (pull_fields(sysFlag="2", subVersion="1"), pull_fields(subscription=tags)):
        response = broker.ask(11, fields, session=session)
        assert (response.code, tags in response.remark) == (23, True)


@pytest.mark.parametrize("first", ["e", "eu", "eur"])
async def test_long_list_of_tags_is_no_mistake_wherever_it_is_cut(autojump_clock, broker, first):
    broker.parts.topics.put_many([TopicConfig("T")])
    broker.put(TAGS=first)
    assert broker.ask(11, pull_fields(subscription=first + "||x" * 1_000)).code == 0


async def test_pull_that_is_ahead_of_its_heartbeat_gets_all_tags(autojump_clock, broker):
    broker.parts.topics.put_many([TopicConfig("T")])
    session = FakeSession()
    subscribe(broker, session, "eu", 1, kind="TAG")
    for tag in ("eu", "us"):
        broker.put(body=tag.encode(), TAGS=tag)
    found = broker.ask(11, pull_fields(sysFlag="2", subVersion="2"), session=session)
    assert [one.body for one in decode_records(b"".join(found.body))] == [b"eu", b"us"]


@pytest.mark.parametrize(
    ("known", "pulled"), [("SQL92", "SQL92"), ("TAG", "SQL92"), ("SQL92", "TAG")]
)
async def test_pull_that_is_ahead_of_its_heartbeat_is_refused_with_sql(
    autojump_clock, broker, known, pulled
):
    """Only the broker evaluates SQL92."""
    broker.parts.topics.put_many([TopicConfig("T")])
    session = FakeSession()
    subscribe(broker, session, EU, 1, kind=known)
    fields = pull_fields(sysFlag="2", subVersion="2", expressionType=pulled)
    assert broker.ask(11, fields, session=session).code == 25


async def test_cold_pull_is_not_held_after_its_filter_changed(autojump_clock, broker):
    broker.parts.topics.put_many([TopicConfig("T")])
    session = FakeSession()
    broker.put()
    subscribe(broker, session, "eu", 1, kind="TAG")
    make_cold(broker, lambda: subscribe(broker, session, "us", 2, kind="TAG"))
    response = await ask_cold(broker, session, sysFlag="2")
    assert (response.code, response.ext["nextBeginOffset"]) == (20, "0")


async def test_new_version_of_the_same_filter_leaves_pulls_held(autojump_clock, broker):
    """Java's client raises the version at every rebalance."""
    broker.parts.topics.put_many([TopicConfig("T")])
    session = FakeSession()
    subscribe(broker, session, EU, 1)
    responses = hold(broker, session, sysFlag="2")
    subscribe(broker, session, EU, 2)
    broker.put(region="eu")
    assert [one.code for one in responses] == [0]


async def test_held_pull_is_refused_after_its_topic_became_unreadable(autojump_clock, broker):
    broker.parts.topics.put_many([TopicConfig("T")])
    responses = hold(broker, FakeSession())
    broker.parts.topics.put_many([TopicConfig("T", perm=2)])
    broker.put()
    assert [one.code for one in responses] == [16]


async def test_pulled_messages_count_as_in_flight(autojump_clock, broker):
    broker.parts.topics.put_many([TopicConfig("T")])
    broker.put()
    assert broker.ask(11, pull_fields(sysFlag="5")).code == 0
    stats = await broker.ask_later(317, {"isOrder": "false"})
    assert b'"totalInflightDiff":1' in stats.body


async def test_barred_group_gets_no_message_by_a_pull_with_its_own_subscription(autojump_clock):
    async with running("held") as broker:
        broker.parts.topics.put_many([TopicConfig("T")])
        broker.put()
        broker.parts.groups.set_may_read("G", "T", False)
        response = broker.ask(11, pull_fields())
        assert (response.code, response.ext) == (16, {"forbiddenType": "5"})


async def test_messages_that_the_first_pull_filters_out_do_not_move_the_start(
    autojump_clock, broker
):
    """Java's client commits only afterwards, and `group why` reported that the group began late."""
    broker.parts.topics.put_many([TopicConfig("T")])
    broker.put(TAGS="new")
    position = {"consumerGroup": "G", "topic": "T", "queueId": "0"}
    assert (await broker.ask_later(14, position)).ext["offset"] == "0"
    assert broker.ask(11, pull_fields(subscription="paid")).ext["nextBeginOffset"] == "1"
    assert (await broker.ask_later(15, {**position, "commitOffset": "1"})).code == 0
    assert broker.parts.offsets.start("G", "T", 0) == 0

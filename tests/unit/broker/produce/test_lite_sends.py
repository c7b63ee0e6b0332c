"""Tests sends to lite topics, their expiry, and the deletion of their parent."""

import errno
import random
from contextlib import asynccontextmanager
from unittest.mock import AsyncMock, Mock

import msgspec
import pytest
import trio

from broker_trio.broker.config import QuotasSection, TopicsSection
from broker_trio.broker.metrics.lite_samples import lite_index_samples
from broker_trio.broker.pair.acks import MustForward
from broker_trio.broker.produce import waiting_sends
from broker_trio.model.codes import RequestCode, ResponseCode
from broker_trio.model.errors import Refused
from broker_trio.model.lite import lite_position
from broker_trio.model.message import OUR_ORIGIN_STORED
from broker_trio.model.names import LITE_EVENTS_TOPIC
from broker_trio.model.topic import TopicConfig
from broker_trio.remoting.dispatch import PARKED, Request, Response
from broker_trio.sim.disk import SimDisk
from broker_trio.store.lite.file import LITE_INDEX_PATH
from broker_trio.store.lite.records import CursorChange
from broker_trio.wire.frames.command import Command
from broker_trio.wire.records.batch import BatchItem, encode_batch
from broker_trio.wire.records.properties import format_properties
from tests.sim.store.lite_workload import move_cursors, read_all
from tests.unit.broker.fakes import SMALL, FakeSession, Producer, running, send_fields
from tests.unit.broker.produce.bursts import frame
from tests.unit.broker.produce.ways import KEY, message

FORGED = {"INNER_MULTI_DISPATCH": "%LMQ%$chats$victim", "INNER_MULTI_QUEUE_OFFSET": "7"}


def parent(minutes: int = -1, name: str = "chats") -> TopicConfig:
    attributes = {"message.type": "LITE", "lite.topic.expiration": str(minutes)}
    return TopicConfig(name, 2, 2, attributes=attributes)


@asynccontextmanager
async def lite_broker(minutes: int = -1, **config):
    async with running("pop", "lite_parents", "persister", **config) as broker:
        broker.parts.topics.put(parent(minutes))
        async with trio.open_nursery() as nursery:
            await nursery.start(broker.parts.send.waiting.run)
            yield broker
            nursery.cancel_scope.cancel()


def start_send(broker, responses, name, body=b"x", *, topic="chats", code=310, **properties):
    """Dispatch a send, whose response is added to `responses` now or later."""
    properties = {"UNIQ_KEY": "K1", "__LITE_TOPIC": name, **properties}
    ext = send_fields(b=topic, i=format_properties(properties).decode(), m=str(code == 320))
    command = Command(code, ext=ext, body=body)
    request = Request(FakeSession(), command, 0.0, lambda _, response: responses.append(response))
    result = broker.dispatcher.dispatch(request)
    broker.store.write_out()
    if isinstance(result, Response):
        responses.append(result)


async def send(broker, name, body=b"x", **options) -> Response:
    responses = []
    start_send(broker, responses, name, body, **options)
    with trio.fail_after(10):
        while not responses:  # noqa: ASYNC110 -- a list has no event
            await trio.sleep(0.01)
    return responses[0]


def batch_of(*names: str) -> bytes:
    properties = [format_properties({"__LITE_TOPIC": name, "TAGS": "t"}) for name in names]
    return encode_batch([BatchItem(0, b"%d" % n, one) for n, one in enumerate(properties)])


async def test_each_name_counts_its_own_offsets_in_the_parent_s_records(autojump_clock):
    async with lite_broker() as broker:
        for name in ("a", "B", "a"):
            assert (await send(broker, name)).code == 0
        stored = broker.messages("chats")
        assert list(map(lite_position, stored)) == [("a", 0), ("B", 0), ("a", 1)]
        assert stored[2].properties["INNER_MULTI_DISPATCH"] == "%LMQ%$chats$a"
        assert broker.parts.stats.topic("chats").puts == 3


async def test_pipelined_sends_keep_their_order_while_their_name_is_loaded(autojump_clock):
    """A later send arrives when the name is in memory, and earlier ones still wait."""
    async with lite_broker() as broker:
        count = 4 * waiting_sends.HANDLED_AT_ONCE
        first_stored = trio.Event()
        broker.store.lite.on_message.append(lambda *_: first_stored.set())
        for number in range(count):
            start_send(broker, [], "a", b"%d" % number)
        await first_stored.wait()
        assert broker.parts.send.waiting.waiting_count > 0
        await send(broker, "a", b"%d" % count)
        assert await read_all(broker.store, "a") == {n: b"%d" % n for n in range(count + 1)}


async def test_sends_of_one_socket_read_are_not_stored_as_a_plain_burst(autojump_clock):
    async with lite_broker() as broker:
        producer = Producer(broker)
        broker.parts.topics.put(parent(name="T"))
        frames = [
            frame(n, properties="UNIQ_KEY\x01{key}\x02__LITE_TOPIC\x01a\x02") for n in range(8)
        ]
        for _ in range(3):
            producer.send(b"".join(frames))
            await trio.sleep(0.1)
        assert (await broker.store.lite.find("T", "a")).end == 24


@pytest.mark.parametrize(
    ("name", "options", "cause"),
    [
        ("a" * 65, {}, "65 characters, at most 64"),
        ("a$b", {}, "characters other than a-zA-Z0-9_-"),
        ("ä", {}, "characters other than"),
        (" ", {}, "blank"),
        ("a", {"topic": "plain"}, "topic plain has no lite topics"),
        ("a", {"DELAY": "3"}, "takes no delay"),
        ("a", {"TIMER_DELAY_SEC": "3"}, "no timer"),
        ("a", {"TRAN_MSG": "true"}, "takes no transaction"),
        ("a", {"__SHARDINGKEY": "k"}, "takes no message group"),
        ("a", {"_SYS_MSG_PRIORITY_": "1"}, "takes no priority"),
        ("a", {"big": "x" * 32_650}, "with those of its lite topic"),
        ("a", {"INNER_MULTI_DISPATCH": "%LMQ%light"}, "light queues are not supported"),
        ("", {"code": 320, "body": batch_of("a", "b")}, "the same lite topic"),
        ("", {}, "is a parent of lite topics"),
        ("", {"DELAY": "3"}, "is a parent of lite topics"),
        ("", {"TIMER_DELAY_SEC": "3"}, "is a parent of lite topics"),
        ("", {"TRAN_MSG": "true", "PGROUP": "P"}, "is a parent of lite topics"),
        ("", {"code": 320, "body": batch_of("", "b")}, "is a parent of lite topics"),
        ("", {"code": 320, "body": batch_of("a"), "topic": "plain"}, "has no lite topics"),
    ],
    ids=lambda value: value if isinstance(value, str) and len(value) < 40 else "",
)
async def test_illegal_send_is_refused_with_its_cause_and_stores_nothing(
    autojump_clock, name, options, cause
):
    async with lite_broker() as broker:
        for _ in range(2):  # the second one could come from a cache
            response = await send(broker, name, **options)
            assert response.code == ResponseCode.MESSAGE_ILLEGAL
            assert cause in response.remark
        assert broker.store.log.max_offset == 0


async def test_batch_gets_consecutive_lite_offsets(autojump_clock):
    async with lite_broker() as broker:
        await send(broker, "a", b"first")
        assert (await send(broker, "", batch_of("a", "a", "a"), code=320)).code == 0
        await send(broker, "a", b"last")
        bodies = await read_all(broker.store, "a")
        assert bodies == {0: b"first", 1: b"0", 2: b"1", 3: b"2", 4: b"last"}


async def test_forged_inner_properties_are_dropped(autojump_clock):
    async with lite_broker() as broker:
        for name in ("a", "", ""):  # Only a replay's copy needs no name.
            assert (await send(broker, name, **FORGED, **{OUR_ORIGIN_STORED: "1"})).code == 0
        assert list(map(lite_position, broker.messages("chats"))) == [("a", 0), None, None]
        assert await broker.store.lite.find("chats", "victim") is None


async def test_retries_and_dead_letters_keep_the_name_and_do_not_enter_the_lite_topic(
    autojump_clock,
):
    """A consumer sends the message back, or sends a copy with all its properties if that fails."""
    async with lite_broker() as broker:
        await send(broker, "a")
        (original,) = broker.messages("chats")
        back = {"offset": str(original.physical_offset), "group": "g", "delayLevel": "-1"}
        assert (await broker.ask_later(RequestCode.CONSUMER_SEND_MSG_BACK, back)).code == 0
        assert (await send(broker, "a", topic="%RETRY%g", **original.properties)).code == 0
        (dead,), (retry,) = broker.messages("%DLQ%g"), broker.messages("%RETRY%g")
        for copy in (dead, retry):
            assert copy.properties["__LITE_TOPIC"] == "a"
            assert FORGED.keys().isdisjoint(copy.properties)
        assert (broker.store.lite.count, broker.store.lite.totals("chats").stored) == (1, 1)


async def test_quota_counts_sends_that_have_waited_for_their_name(autojump_clock, way):
    async with lite_broker(quotas=QuotasSection(topic_messages_per_s={"chats": 10})) as broker:
        way.connect(broker)
        for number in range(30):
            assert way.send(message("chats", more=f"__LITE_TOPIC\x01n{number}\x02")) == 0
        await trio.sleep(1)
        assert [response.code for response in way.responses()] == [0] * 10 + [2] * 20


async def test_limit_of_lite_topics_refuses_only_new_names(autojump_clock, way):
    async with lite_broker(store=msgspec.structs.replace(SMALL, lite_topics_max=1)) as broker:
        way.connect(broker)
        for name in "aba":
            way.send(message("chats", more=f"__LITE_TOPIC\x01{name}\x02"), is_usual=False)
            await trio.sleep(0.1)
        assert [one.code for one in way.responses()] == [0, ResponseCode.LMQ_QUOTA_EXCEEDED, 0]


async def test_bytes_of_waiting_sends_are_limited_and_given_back(autojump_clock, way, monkeypatch):
    name = "__LITE_TOPIC\x01a\x02"
    monkeypatch.setattr(waiting_sends, "WAITING_BYTES_MAX", 2 * (100 + len(KEY + name)))
    async with lite_broker() as broker:
        way.connect(broker)
        queue, data = broker.parts.send.waiting, message("chats", bytes(100), more=name)
        assert way.send(data, 4) == 0
        assert (queue.waiting_count, queue.fill, queue.refused_full) == (3, 1.5, 1)
        await trio.sleep(0.1)
        assert (len(broker.messages("chats")), queue.fill) == (3, 0)
        assert way.send(data, is_usual=False) == 1


async def test_unreadable_index_refuses_all_waiting_sends(autojump_clock, way, monkeypatch):
    async with lite_broker() as broker:
        way.connect(broker)
        failing = AsyncMock(side_effect=OSError(errno.EIO, "broken"))
        monkeypatch.setattr(broker.store.lite, "load_keys", failing)
        assert way.send(message("chats", more="__LITE_TOPIC\x01a\x02"), 2) == 0
        await trio.sleep(0.1)
        assert [one.code for one in way.responses()] == [ResponseCode.SYSTEM_BUSY] * 2


async def test_waiting_send_is_forwarded_if_the_role_changes(autojump_clock, way):
    async with lite_broker() as broker:
        way.connect(broker)
        assert way.send(message("chats", more="__LITE_TOPIC\x01a\x02")) == 0
        role = broker.parts.role
        role.check_write = Mock(side_effect=MustForward(Refused(ResponseCode.SYSTEM_BUSY, "")))
        role.queue_for_forwarding = Mock(return_value=PARKED)
        await trio.sleep(0.1)
        assert (role.queue_for_forwarding.call_count, way.responses()) == (1, [])


async def test_waiting_sends_are_limited_and_refused_if_the_index_does_not_open(
    autojump_clock, monkeypatch
):
    monkeypatch.setattr(waiting_sends, "WAITING_MAX", 2)
    disk = SimDisk(random.Random(1))
    disk.faults.fail("write", path=LITE_INDEX_PATH, number=errno.ENOSPC, times=None)
    async with lite_broker(disk=disk) as broker:
        responses = []
        for name in "abc":
            start_send(broker, responses, name)
        await trio.sleep(4)
        assert [response.code for response in responses] == [ResponseCode.SYSTEM_BUSY] * 3
        assert "2 sends of" in responses[0].remark
        assert "behind the commit log" in responses[1].remark
        disk.faults.clear()
        assert (await send(broker, "a")).code == 0


async def test_clients_cannot_send_events(autojump_clock, way):
    async with lite_broker() as broker:
        way.connect(broker)
        assert (await way.refuse(message(LITE_EVENTS_TOPIC))).code == ResponseCode.NO_PERMISSION


async def test_broker_without_a_parent_never_starts_the_index(autojump_clock):
    async with running("lite_parents") as broker:
        assert broker.ask(310, send_fields(), b"x").code == 0
        await trio.sleep(20)
        assert not broker.store.lite.is_started
        assert not broker.disk.exists(LITE_INDEX_PATH)


async def test_idle_name_expires_with_a_count_of_its_unread_messages(autojump_clock):
    async with lite_broker(1, topics=TopicsSection(lite_expiration_minutes_min=1)) as broker:
        store = broker.store
        for name in ("idle", "idle", "idle", "busy"):
            await send(broker, name)
        move_cursors(store, CursorChange("chats", "idle", "bots", 1))
        await trio.sleep(55)
        assert store.lite.count == 2
        await send(broker, "busy")
        await trio.sleep(20)
        totals = store.lite.totals("chats")
        assert (totals.count, totals.expired_names, totals.expired_unread) == (1, 1, 2)
        parts = broker.parts
        samples = lite_index_samples(
            store.lite, parts.lite_parents, parts.send.waiting, 10, is_master=True
        )
        assert {one.name: one.value for one in samples if one.labels == ("chats",)} == {
            "brokertrio_lite_topics": 1,
            "brokertrio_lite_topics_expired_total": 1,
            "brokertrio_lite_expired_unread_messages_total": 2,
        }
        await send(broker, "idle", b"again")
        assert await read_all(store, "idle") == {0: b"again"}
        assert len(broker.messages("chats")) == 6


@pytest.mark.parametrize(("minutes", "least"), [(-1, 1), (1, 15)])
async def test_no_name_expires_without_the_attribute_or_before_the_minimum(
    autojump_clock, minutes, least
):
    topics = TopicsSection(lite_expiration_minutes_min=least)
    async with lite_broker(minutes, topics=topics) as broker:
        await send(broker, "a")
        await trio.sleep(80)
        assert broker.store.lite.count == 1


async def test_clock_that_is_set_forward_expires_nothing(autojump_clock):
    async with lite_broker(60) as broker:
        await send(broker, "a")
        await trio.sleep(2)
        broker.clock.step(86_400_000)
        await trio.sleep(70)
        assert broker.store.lite.count == 1


async def test_deleted_parent_takes_its_lite_topics_along_also_after_a_rebuild(autojump_clock):
    async with lite_broker() as broker:
        for name in "aab":
            await send(broker, name)
        deleted = await broker.ask_later(RequestCode.DELETE_TOPIC_IN_BROKER, {"topic": "chats"})
        assert (deleted.code, broker.store.lite.count) == (0, 0)
        broker.parts.topics.put(parent())
        await send(broker, "a", b"new")
        await trio.sleep(6)
    broker.disk.unlink(LITE_INDEX_PATH)
    async with lite_broker(disk=broker.disk) as broker:
        assert await read_all(broker.store, "a") == {0: b"new"}
        assert broker.store.lite.count == 1


async def test_connection_with_too_many_waiting_requests_adds_no_send(autojump_clock):
    async with lite_broker() as broker:
        fields = send_fields(b="chats", i="__LITE_TOPIC\x01a\x02")
        response = broker.ask(310, fields, b"x", session=FakeSession(parked_full=True))
        assert response.code == ResponseCode.SYSTEM_BUSY
        assert f"limits 20000, {64 << 20} and remoting.parked_max" in response.remark


async def test_name_that_is_gone_again_after_its_load_refuses_the_send(autojump_clock, way):
    async with lite_broker() as broker:
        way.connect(broker)
        broker.store.lite.find_nowait = Mock(side_effect=trio.WouldBlock)
        response = await way.refuse(message("chats", more="__LITE_TOPIC\x01a\x02"))
        assert response.code == ResponseCode.SYSTEM_BUSY

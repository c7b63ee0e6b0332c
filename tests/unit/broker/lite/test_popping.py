"""Tests lite pops, acks and changes at one broker."""

import random

import pytest
import trio

from broker_trio.broker.config import PopSection
from broker_trio.broker.lite import cursors, ready
from broker_trio.model.codes import RequestCode, ResponseCode
from broker_trio.model.message import MessageExt
from broker_trio.sim.clock import SimClock
from broker_trio.sim.disk import SimDisk
from broker_trio.store.store import Draft
from broker_trio.wire.pop.bodies import BatchAck, BatchAckRequest
from broker_trio.wire.pop.headers import DeadLetterRequestHeader, NotificationRequestHeader
from broker_trio.wire.records.properties import format_properties
from tests.unit.broker.lite.rig import WILDCARD, opened, seen
from tests.unit.broker.pop.rig import Popper


async def test_a_name_gives_nothing_while_a_batch_is_open_and_others_go_on(autojump_clock):
    async with opened() as rig:
        await rig.subscribe("a", "b")
        await rig.put("a", "a", "c")
        first = await rig.pop()
        assert seen(first) == [("a", 0, 1), ("a", 1, 1)]
        await rig.put("a", "b")
        assert seen(await rig.pop()) == [("b", 0, 1)]
        assert await rig.ack(first[0]) == {0}
        assert await rig.pop() == []
        assert await rig.ack(first[1]) == {0}
        assert seen(await rig.pop()) == [("a", 2, 1)]


@pytest.mark.parametrize("event", ["message", "ack", "subscription", "due reservation"])
async def test_a_waiting_pop_is_woken_at_once(autojump_clock, event):
    async with opened() as rig, trio.open_nursery() as nursery:
        await rig.subscribe("a")
        await rig.put("a", "b")
        (held,) = await rig.pop(invisible=2 if event == "due reservation" else 30)
        await rig.put("a")
        await rig.subscribe("c")
        works = {
            "message": lambda: rig.put("c"),
            "ack": lambda: rig.ack(held),
            "subscription": lambda: rig.subscribe("b"),
            "due reservation": trio.lowlevel.checkpoint,
        }

        async def work_later():
            await trio.sleep(2)
            await works[event]()

        nursery.start_soon(work_later)
        with trio.fail_after(2.3):
            assert len(await rig.pop(poll=20)) == 1


async def test_a_notification_waits_for_the_names_of_its_client(autojump_clock):
    header = NotificationRequestHeader(
        consumer_group="G", topic="T", queue_id=-1, poll_time=2_000, born_time=0,
        is_lite_consumer=True, client_id="c1",
    )  # fmt: skip
    async with opened() as rig:
        await rig.subscribe("a")
        await rig.put("b")
        assert (await rig.call(RequestCode.NOTIFICATION, header)).ext["hasMsg"] == "false"
        await rig.put("a")
        assert (await rig.call(RequestCode.NOTIFICATION, header)).ext["hasMsg"] == "true"
        assert seen(await rig.pop()) == [("a", 0, 1)]


async def test_each_message_of_a_shared_name_goes_to_one_member(autojump_clock):
    async with opened() as rig:
        second = rig.other("c2")
        await rig.subscribe("a")
        await second.subscribe("a")
        await rig.put("a", "a")
        (first,) = await rig.pop(1)
        assert await second.pop() == []
        await rig.ack(first)
        assert seen(await second.drain()) == [("a", 1, 1)]
        assert await rig.pop() == []


async def test_a_suspension_holds_its_name_and_counts_no_attempt(autojump_clock):
    async with opened() as rig:
        await rig.subscribe("a")
        await rig.put("a", "a")
        for _ in range(3):
            first, second = await rig.pop(poll=1)
            assert seen([first, second]) == [("a", 0, 1), ("a", 1, 1)]
            assert await rig.change(first, 5, suspend=True) == 0
            assert await rig.change(second, 0, suspend=True) == 0
            assert await rig.pop(poll=4.5) == []


async def test_a_lost_response_is_repeated_for_the_same_attempt_id(autojump_clock):
    async with opened() as rig:
        await rig.subscribe("a", "b")
        await rig.put("a", "b")
        first = await rig.pop(attempt_id="x")
        assert seen(await rig.pop(attempt_id="x")) == seen(first) == [("a", 0, 1), ("b", 0, 1)]
        assert await rig.pop(attempt_id="y") == []


async def test_one_batch_ack_serves_many_names(autojump_clock):
    async with opened(WILDCARD) as rig:
        await rig.put("a", "b")
        popped = await rig.pop(poll=1)
        acks = [BatchAck("G", "T", 0, one.offset, lite_topic=one.name) for one in popped]
        response = await rig.call(RequestCode.BATCH_ACK_MESSAGE, None, BatchAckRequest(acks=acks))
        assert (response.code, response.body, rig.balance()) == (0, b"", {"done": 2})


async def test_a_dead_letter_neither_jams_its_name_nor_reaches_another_group(autojump_clock):
    async with opened() as rig:
        audit = rig.other("c2", "audit")
        rig.bind("audit", WILDCARD)
        await rig.subscribe("a")
        await rig.put("a", "a")
        assert seen(await rig.pop(1, invisible=1)) == [("a", 0, 1)]
        assert seen(await rig.pop(1, invisible=1, poll=2)) == [("a", 0, 2)]
        assert seen(await rig.pop(1, poll=2)) == [("a", 1, 1)]
        (letter,) = rig.broker.messages("%DLQ%G")
        assert (letter.first_topic, letter.properties["__LITE_TOPIC"]) == ("T", "a")
        assert seen(await audit.drain()) == [("a", 0, 1), ("a", 1, 1)]


def send_back(rig, letter: MessageExt):
    names = ("__LITE_TOPIC", "RETRY_TOPIC")
    properties = format_properties({name: letter.properties[name] for name in names})
    rig.parts.topics.ensure_retry("G")
    rig.store.appender.append(Draft("%RETRY%G", 0, letter.body, properties, 0, 0, 7, bytes(8), 0))
    rig.store.write_out()


async def test_a_dead_letter_that_is_sent_back_reaches_only_its_subscriber(autojump_clock):
    async with opened(services=["retry_mover"]) as rig:
        audit, other = rig.other("c2", "audit"), rig.other("c3")
        rig.bind("audit", WILDCARD)
        await other.subscribe("b")
        await rig.subscribe("a")
        await rig.put("a", body=b"first")
        (one,) = await rig.pop()
        header = DeadLetterRequestHeader(
            consumer_group="G", topic="T", queue_id=0, offset=0, lite_topic="a",
            pop_time=one.pop_time,
        )  # fmt: skip
        assert (await rig.call(RequestCode.POP_DEAD_LETTER, header)).code == 0
        send_back(rig, *rig.broker.messages("%DLQ%G"))
        assert await other.pop(poll=3) == []
        await rig.put("a", body=b"second")
        again, second = await rig.pop()
        assert (again.name, again.message.topic, again.message.body) == ("a", "T", b"first")
        assert await rig.ack(again) == {0}
        assert [queue.topic for queue in rig.table.queues() if queue.count] == ["%LMQ%$T$a"]
        assert await rig.ack(second) == {0}
        assert [one.message.body for one in await audit.drain()] == [b"first", b"second"]


async def test_a_wildcard_group_gets_more_names_than_its_list_holds(autojump_clock, monkeypatch):
    monkeypatch.setattr(ready, "OFFERED_MAX", 4)
    monkeypatch.setattr(ready, "SEARCHED_A_STEP", 3)
    async with opened(WILDCARD) as rig:
        before, after = [f"b{n}" for n in range(20)], [f"a{n}" for n in range(20)]
        await rig.put(*before)
        assert sorted(one.name for one in await rig.drain()) == sorted(before)
        await rig.put(*after)
        assert len(rig.parts.lite.subscriptions.client("G", "c1").ready) < 11
        assert sorted(one.name for one in await rig.drain()) == sorted(after)


@pytest.mark.parametrize("limit", ["reservations", "names"])
async def test_at_a_limit_only_redeliveries_go_on(autojump_clock, monkeypatch, limit):
    if limit == "names":
        monkeypatch.setattr(cursors, "GROUP_IN_WORK_MAX", 2)
    section = PopSection(group_leases_max=2 if limit == "reservations" else 100)
    async with opened(WILDCARD, pop=section) as rig:
        await rig.put("a", "b", "c")
        assert seen(await rig.pop(invisible=3, poll=1)) == [("a", 0, 1), ("b", 0, 1)]
        again = await rig.pop(poll=5)
        assert seen(again) == [("a", 0, 2), ("b", 0, 2)]
        await rig.ack(again[0])
        assert seen(await rig.pop(poll=3)) == [("c", 0, 1)]


@pytest.mark.parametrize("missing", ["units", "messages"])
async def test_a_backlog_on_the_device_comes_in_full_batches(autojump_clock, missing):
    def would_block(*_):
        raise trio.WouldBlock

    disk = SimDisk(random.Random(1), clock=SimClock())
    names = [f"chat-{number:02}" for number in range(32)]
    async with opened(WILDCARD, disk) as rig:
        await rig.put(*names, *names)
        await rig.store.lite.save()
    async with opened(disk=disk) as rig:
        if missing == "messages":
            rig.store.log.read_nowait = would_block
        for batch in (names[:16], names[16:]):
            expected = [(name, offset, 1) for name in batch for offset in (0, 1)]
            assert seen(await rig.pop(poll=1)) == expected


async def test_a_paused_group_gets_nothing_until_it_is_resumed(autojump_clock):
    async with opened() as rig:
        rig.parts.groups.pause("G")
        await rig.subscribe("a")
        await rig.put("a")
        assert await rig.pop(poll=1) == []
        rig.parts.groups.resume("G")
        assert len(await rig.pop()) == 1


async def test_a_plain_consumer_in_a_lite_group_is_told_the_cause(autojump_clock):
    async with opened() as rig:
        response = await Popper(rig.broker).ask_pop()
        assert response.code == ResponseCode.INVALID_PARAMETER
        assert "serves only lite consumers" in response.remark


async def test_an_ack_cannot_reach_a_lite_topic_by_the_name_of_its_queue(autojump_clock):
    async with opened() as rig:
        await rig.subscribe("a")
        await rig.put("a")
        await rig.pop()
        fields = {"consumerGroup": "G", "topic": "%LMQ%$T$a", "queueId": "0", "offset": "0"}
        response = await rig.call(RequestCode.ACK_MESSAGE, fields | {"extraInfo": ""})
        assert (response.code, rig.table.count) == (ResponseCode.TOPIC_NOT_EXIST, 1)


async def test_forgotten_wildcard_group_finds_its_names_despite_an_old_member(autojump_clock):
    async with opened(WILDCARD) as rig:
        await rig.put("a")
        assert [one.name for one in await rig.drain()] == ["a"]
        await trio.sleep(10)
        rig.parts.lite.forget_group("G")
        await trio.sleep(1)
        assert [one.name for one in await rig.drain()] == ["a"]

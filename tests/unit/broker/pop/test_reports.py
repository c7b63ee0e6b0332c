"""Responses, lists and metrics say exactly what a group has popped."""

import pytest
import trio

from broker_trio.broker.config import PopSection
from broker_trio.broker.pop import acking, responses, taking
from broker_trio.model.codes import RequestCode, ResponseCode
from broker_trio.model.group import SubscriptionGroupConfig
from broker_trio.model.message import OUR_DLQ_CAUSE
from broker_trio.model.topic import TopicConfig
from broker_trio.wire.bodies.coding.codec import decode_body
from broker_trio.wire.frames.command import Serialize
from broker_trio.wire.pop.bodies import (
    BatchAck,
    BatchAckRequest,
    LeaseList,
    ListedLease,
    ack_bits,
)
from broker_trio.wire.records.record import decode_records
from tests.unit.broker.pop.rig import opened

GROUP = {"consumerGroup": "G", "topic": "T"}
QUEUE = GROUP | {"queueId": 0}


async def list_reservations(rig, **fields):
    response = await rig.call(RequestCode.LIST_LEASES, QUEUE | {"count": 9} | fields)
    return (
        response.remark if response.code else decode_body(response.body, Serialize.JSON, LeaseList)
    )


def read_samples(rig):
    return {
        (one.name.removeprefix("brokertrio_pop_"), *one.labels): one.value
        for one in rig.parts.pop.samples()
    }


def add_retry_topic(rig):
    name = rig.parts.topics.ensure_pop_retry("G", "T").topic_name
    rig.parts.offsets.commit("G", name, 0, 0)
    return name


async def test_list_has_each_unacknowledged_message_with_its_state(autojump_clock, monkeypatch):
    async with opened() as rig:
        assert "does not pop queue 0" in await list_reservations(rig)
        assert "no reservation in that lite topic" in await list_reservations(rig, liteTopic="a")
        rig.put(6)
        popped = [*await rig.pop(4), *await rig.pop(1, holder="c")]
        await rig.change(popped[1], 0)
        await rig.change(popped[2], 9)
        await rig.ack(popped[3], extra_info="0 0 0 999 0 b 0 3")  # It is early, in an ordered pop.
        await trio.sleep(2)
        reservations = [
            ListedLease(0, 1, False, 28_000),
            ListedLease(1, 1, True, 0),
            ListedLease(2, 1, True, 7_000),
            ListedLease(4, 1, False, 58_000, "c"),
        ]
        assert await list_reservations(rig) == LeaseList(5, reservations)
        assert (await list_reservations(rig, offset=1, count=2)).leases == reservations[1:3]
        assert (await list_reservations(rig, count=-1)).leases == []
        monkeypatch.setattr(acking, "LISTED_MAX", 1)
        assert (await list_reservations(rig)).leases == reservations[:1]


@pytest.mark.parametrize("setting", ["leases_max", "group_leases_max"])
async def test_list_names_the_limit_that_holds_a_group_up(autojump_clock, setting):
    async with opened(pop=PopSection(**{setting: 2})) as rig:
        rig.put(5)
        for rest, limit in (("1", ""), ("0", f"pop.{setting} = 2")):
            assert (await rig.ask_pop(1)).ext["restNum"] == rest
            assert (await list_reservations(rig)).limit == limit


async def test_only_a_master_reports_its_reservations(autojump_clock):
    async with opened(pop=PopSection(leases_max=10, group_leases_max=5)) as rig:
        rig.put(6)
        popped = await rig.pop(invisible=9)
        await rig.change(popped[0], 60)
        await rig.ack(popped[1], popped[1])
        table = rig.state.table
        lite = table.open("%LMQ%$P$a@G", 0, 0)
        table.lend(lite, [0], 10**12, 0)
        table.move(lite, 1)
        assert {key: value for key, value in read_samples(rig).items() if value} == {
            ("table_used_ratio",): 0.5,
            ("events_total", "acknowledged"): 1,
            ("leases", "T", "G", "in_flight"): 3,
            ("leases", "T", "G", "waiting"): 1,
            ("leases_used_ratio", "T", "G"): 0.8,
            ("leases", "P", "G", "in_flight"): 1,
            ("leases_used_ratio", "P", "G"): 0.2,
        }
        await trio.sleep(10)
        await rig.pop(2)
        events = {key[1]: n for key, n in read_samples(rig).items() if key[0] == "events_total"}
        assert events == {
            "acknowledged": 1,
            "redelivered": 2,
            "expired": 3,
            "released": 0,
            "deleted": 0,
        }
        rig.parts.role.is_master = lambda: False
        rig.parts.role.changed(leads=False)
        await trio.sleep(0.01)
        assert {key[0] for key, value in read_samples(rig).items() if value} == {"events_total"}
        assert read_samples(rig)["waiting_requests",] == 0


async def test_reservations_are_counted_by_topic_and_queue(autojump_clock):
    async with opened(queues=2) as rig:
        rig.put(1, 0), rig.put(2, 1)
        await rig.pop()
        asked = [("T", None), ("T", range(1, 2)), ("U", None)]
        assert [await rig.state.journal.count_of(*one) for one in asked] == [3, 2, 0]
        assert rig.state.journal.cancel("T") is False


async def peek(rig, count, queue_id=-1):
    fields = GROUP | {"queueId": queue_id, "maxMsgNums": count}
    response = await rig.call(RequestCode.PEEK_MESSAGE, fields)
    if response.code not in {0, 19}:
        return response.code
    found = decode_records(b"".join(response.body))
    assert (response.ext["popTime"], response.ext["reviveQid"]) == ("0", "0")
    return [(one.queue_id, one.queue_offset) for one in found], int(response.ext["restNum"])


async def test_peek_reads_behind_what_the_group_has_had(autojump_clock):
    async with opened(queues=3) as rig:
        for queue_id in range(3):
            rig.put(3, queue_id)
        rig.parts.offsets.commit("G", "T", 0, 2)
        await rig.pop(1, queue_id=1)
        assert await peek(rig, 2) == ([(0, 2), (1, 1)], 4)
        assert await peek(rig, 3) == ([(0, 2), (1, 1), (1, 2)], 3)
        assert await peek(rig, 9, 0) == ([(0, 2)], 0)
        assert [await peek(rig, *wrong) for wrong in ((0,), (33,), (1, 3))] == [29, 29, 29]


async def test_peek_stops_after_a_megabyte(autojump_clock):
    async with opened(queues=20) as rig:
        for queue_id in range(20):
            rig.broker.put("T", queue_id, bytes(60_000))
            await trio.sleep(0.6)
        found, rest = await peek(rig, 32)
        assert (len(found), rest) == (18, 2)


async def test_response_ends_with_the_message_that_reaches_its_size(autojump_clock, monkeypatch):
    async with opened(queues=3) as rig:
        for queue_id in range(3):
            rig.put(1, queue_id)
        monkeypatch.setattr(taking, "BYTES_MAX", 2 * rig.broker.messages()[0].size)
        for _ in range(2):
            assert [len(await rig.pop(invisible=5)) for _ in range(2)] == [2, 1]
            await trio.sleep(6)


async def test_response_lists_offsets_and_attempts_by_queue(autojump_clock):
    async with opened() as rig:
        rig.put(3)
        first = await rig.pop(2)
        await rig.change(first[1], 0)
        rig.broker.put(add_retry_topic(rig), times=4, TAGS="any")
        response = await rig.ask_pop(invisible=7)
        assert {name: response.ext[name] for name in response.ext.keys() - {"popTime"}} == {
            "startOffsetInfo": "0 0 2;2 0 0",
            "msgOffsetInfo": "0 0 1,2;2 0 0",
            "attempts": "2,5,1",
            "invisibleTime": "7000",
            "reviveQid": "0",
            "restNum": "0",
        }
        found = decode_records(b"".join(response.body))
        assert [(one.topic, one.reconsume_times) for one in found] == [("T", 1), ("T", 4), ("T", 0)]
        assert ["POP_CK" in one.properties for one in found] == [True, True, False]
        assert found[1].properties["POP_CK"].split()[2:] == ["7000", "0", "2", "broker-a", "0", "0"]


@pytest.mark.parametrize("order", [False, True])
async def test_old_handle_among_the_properties_is_replaced(autojump_clock, order):
    async with opened() as rig:
        rig.put(POP_CK="7 1 1 0 0 other 3 7")
        (one,) = await rig.pop(order=order)
        assert (one.handle.offset, one.handle.revive_qid) == (0, 999 * order)


async def test_ordered_response_counts_the_earlier_deliveries(autojump_clock):
    async with opened() as rig:
        rig.put(2)
        assert (await rig.ask_pop(invisible=1, order=True)).ext["orderCountInfo"] == "0 0 0"
        await trio.sleep(2)
        await rig.pop(1, invisible=1, order=True)
        await trio.sleep(2)
        response = await rig.ask_pop(order=True)
        assert response.ext["orderCountInfo"] == "0 qo0%0 2;0 qo0%1 1;0 0 1"
        assert [one.reconsume_times for one in decode_records(b"".join(response.body))] == [0, 0]


@pytest.mark.parametrize(("rest", "backlog_count"), [(1, 0), (2, 3)])
async def test_response_counts_as_a_backlog_only_if_much_is_left(
    autojump_clock, monkeypatch, rest, backlog_count
):
    monkeypatch.setattr(responses, "BACKLOG_MIN", 2)
    async with opened() as rig:
        rig.put(3 + rest)
        assert (await rig.ask_pop(3)).backlog_count == backlog_count


@pytest.mark.parametrize("finds_crashes", [False, True])
async def test_lapsed_messages_are_named_and_outlast_their_attempts(autojump_clock, finds_crashes):
    async with opened() as rig:
        rig.put(4)
        popped = await rig.pop(invisible=1)
        await trio.sleep(2)
        await rig.change(popped[0], 0)
        await rig.change(popped[2], 0, suspend=True)
        await rig.change(popped[3], 0, extend=True)
        response = await rig.ask_pop(max_attempts=1, finds_crashes=finds_crashes)
        expected = ("0,1,2", "2,1,2") if finds_crashes else (None, "1")
        assert (response.ext.get("lapsed"), response.ext["attempts"]) == expected


async def test_lapsed_message_becomes_a_dead_letter_after_its_extra_attempts(autojump_clock):
    async with opened() as rig:
        rig.broker.put(add_retry_topic(rig), times=1)
        attempts = []
        while popped := await rig.pop(invisible=1, poll=2, max_attempts=2, finds_crashes=True):
            attempts.append(popped[0].attempt)
        (dead,) = rig.broker.messages("%DLQ%G")
        assert (attempts, dead.first_topic, dead.reconsume_times) == (list(range(2, 43)), "T", 42)
        assert dead.properties[OUR_DLQ_CAUSE] == "not acknowledged in 41 attempts"


async def test_retry_topic_is_not_filtered(autojump_clock):
    async with opened() as rig:
        rig.broker.put(add_retry_topic(rig), TAGS="old")
        rig.put(TAGS="old")
        assert [one.handle.retry for one in await rig.drain(exp="new")] == ["2"]


async def test_retry_topic_of_a_group_with_a_similar_name_is_left_alone(autojump_clock):
    async with opened() as rig:
        rig.parts.groups.put(SubscriptionGroupConfig("G_T"))
        rig.parts.topics.put(TopicConfig("%RETRY%G_T", 1, 1))
        rig.parts.offsets.commit("G", "%RETRY%G_T", 0, 0)
        rig.broker.put("%RETRY%G_T")
        rig.broker.put(add_retry_topic(rig))
        assert [one.handle.retry for one in await rig.drain()] == ["2"]


@pytest.mark.parametrize(("asked_ms", "given_ms"), [(-5, 0), (1, 1), (2**40, 86_400_000)])
async def test_invisible_time_is_between_zero_and_a_day(autojump_clock, asked_ms, given_ms):
    async with opened() as rig:
        rig.put()
        (one,) = await rig.pop(invisible=asked_ms / 1_000)
        fields = QUEUE | {"offset": 0, "extraInfo": str(one.handle), "invisibleTime": asked_ms}
        response = await rig.call(RequestCode.CHANGE_MESSAGE_INVISIBLETIME, fields)
        assert one.handle.invisible_time == int(response.ext["invisibleTime"]) == given_ms


@pytest.mark.parametrize(("factor", "turns"), [("0", 0), ("50", 10), ("x", 20), ("0000", 20)])
async def test_priority_factor_is_the_share_of_pops_that_begin_at_the_top(
    autojump_clock, factor, turns
):
    async with opened() as rig:
        rig.parts.topics.put(TopicConfig("T", 21, 21, attributes={"message.type": "PRIORITY"}))
        rig.parts.groups.put(SubscriptionGroupConfig("G", attributes={"priority.factor": factor}))
        rig.put(20, 19), rig.put(20, 20)
        firsts = [(await rig.pop(1))[0].handle.queue_id for _ in range(19)]
        assert firsts.count(20) == pytest.approx(turns, abs=1)


async def test_dead_letter_has_its_cause_and_its_origin(autojump_clock):
    async with opened() as rig:
        rig.put(RETRY_TOPIC="first")
        (one,) = await rig.pop()
        fields = QUEUE | {"offset": 0, "cause": "two\nlines", "popTime": one.handle.pop_time}
        assert (await rig.call(RequestCode.POP_DEAD_LETTER, fields)).code == 0
        (dead,) = rig.broker.messages("%DLQ%G")
        assert dead.properties[OUR_DLQ_CAUSE] == "two lines"
        assert dead.properties["ORIGIN_MESSAGE_ID"] == one.message.offset_message_id
        assert not rig.state.table.dirty, "its reservation must not outlive it in the log"


async def test_batch_ack_has_a_limit_and_must_name_something(autojump_clock, monkeypatch):
    monkeypatch.setattr(acking, "ACKS_MAX", 3)
    async with opened() as rig:
        rig.put(4)
        await rig.pop()

        async def ack(*offsets):
            acks = [BatchAck("G", "T", 0, 0, ack_bits(0, one)) for one in offsets]
            response = await rig.call(
                RequestCode.BATCH_ACK_MESSAGE, None, BatchAckRequest("b", acks)
            )
            return response.code, response.body, rig.state.table.count

        assert await ack() == (ResponseCode.NO_MESSAGE, b"", 4)
        assert await ack([0, 1], [], [2]) == (ResponseCode.INVALID_PARAMETER, b"", 4)
        assert await ack([0, 1], []) == (0, b"", 2)
        assert rig.state.table.events["acknowledged"] == 2

"""Tests pop, ack, change and notification at one broker."""

import pytest
import trio
from msgspec.structs import replace

from broker_trio.broker.config import PopSection, PullSection
from broker_trio.model.codes import RequestCode, ResponseCode
from broker_trio.model.errors import Refused
from broker_trio.model.group import (
    ExponentialRetryPolicy,
    GroupRetryPolicy,
    SubscriptionGroupConfig,
)
from broker_trio.model.subscription import SubscriptionData
from broker_trio.model.topic import TopicConfig
from broker_trio.wire.bodies.coding.codec import decode_body
from broker_trio.wire.bodies.connection import ConsumerConnection
from broker_trio.wire.bodies.offsets import ConsumeStats
from broker_trio.wire.frames.command import Serialize
from broker_trio.wire.pop.bodies import BatchAck, BatchAckRequest, BatchAckResult, ack_bits
from broker_trio.wire.pop.headers import FROM_LAST
from broker_trio.wire.records.record import decode_records
from tests.unit.broker.fakes import SMALL, FakeSession
from tests.unit.broker.pop.rig import opened, seen

GROUP = {"consumerGroup": "G", "topic": "T"}


async def timed(work):
    began = trio.current_time()
    return await work, trio.current_time() - began


async def later(seconds, function, *arguments):
    await trio.sleep(seconds)
    if (result := function(*arguments)) is not None:
        await result


def never_in_memory(rig):
    """As on tmpfs, where no read is possible without a thread."""

    def would_block(*_, **__):
        raise trio.WouldBlock

    rig.broker.store.reader.get_nowait = rig.broker.store.reader.sift_nowait = would_block


@pytest.mark.parametrize("is_cold", [False, True], ids=["memory", "disk"])
async def test_only_unacknowledged_messages_come_again_and_on_time(autojump_clock, is_cold):
    async with opened() as rig:
        rig.put(3)
        if is_cold:
            never_in_memory(rig)
        first = await rig.pop(invisible=5)
        assert seen(first) == [(0, 1), (1, 1), (2, 1)]
        assert await rig.ack(first[0], first[2], first[2]) == {0}
        (again,), waited = await timed(rig.pop(poll=20))
        assert 5 <= waited <= 5.1
        assert (again.attempt, again.message.reconsume_times, again.handle.start) == (2, 1, 1)
        assert await rig.ack(first[1]) == {0}
        await trio.sleep(60)
        assert (await rig.pop(), rig.committed()) == ([], 3)


async def test_redelivery_precedes_new_messages_without_moving_their_start(autojump_clock):
    async with opened() as rig:
        rig.put(3)
        first = await rig.pop(2)
        await rig.change(first[0], 0)
        response = await rig.ask_pop()
        assert (response.ext["startOffsetInfo"], response.ext["msgOffsetInfo"]) == (
            "0 0 2",
            "0 0 0,2",
        )


async def test_pops_take_turns_at_the_queues(autojump_clock):
    async with opened(queues=3) as rig:
        for queue_id in range(3):
            rig.put(5, queue_id)
        assert {(await rig.pop(1))[0].handle.queue_id for _ in range(3)} == {0, 1, 2}
        assert (await rig.ask_pop(2)).ext["restNum"] == "10"


async def test_priority_topic_gives_its_highest_queue_first(autojump_clock):
    async with opened() as rig:
        rig.parts.topics.put(TopicConfig("T", 3, 3, attributes={"message.type": "PRIORITY"}))
        for queue_id in (1, 0, 2, 2, 1):
            rig.put(1, queue_id)
        assert [one.handle.queue_id for one in await rig.drain(count=1)] == [2, 2, 1, 1, 0]


async def test_arrival_is_given_to_one_waiting_pop_and_the_other_keeps_waiting(autojump_clock):
    async with opened() as rig, trio.open_nursery() as nursery:
        nursery.start_soon(later, 2, rig.put)
        nursery.start_soon(later, 4, rig.put)
        nursery.start_soon(lambda: rig.pop(poll=10))
        await trio.sleep(1)
        waiting = await rig.call(RequestCode.POLLING_INFO, GROUP | {"queueId": "-1"})
        assert waiting.ext == {"pollingNum": "1"}
        popped, waited = await timed(rig.pop(poll=10))
        assert (seen(popped), waited) == ([(1, 1)], pytest.approx(3, abs=0.01))
        assert await timed(rig.pop(poll=10)) == ([], pytest.approx(10, abs=0.01))


async def test_pop_of_a_closed_connection_takes_nothing(autojump_clock):
    async with opened() as rig:
        with trio.move_on_after(1):
            await rig.pop(poll=10)
        rig.parts.closed(rig.session)
        rig.put()
        await trio.sleep(1)
        assert (rig.state.table.count, rig.state.waiting.lines) == (0, {})


async def test_pop_beyond_the_limit_of_waiting_pops_gets_209(autojump_clock):
    async with opened(pull=PullSection(held_pulls_max=0)) as rig:
        response = await rig.ask_pop(poll=5)
        assert (response.code, response.ext["restNum"]) == (209, "0")


async def test_notification_waits_for_a_message_and_reserves_none(autojump_clock):
    async with opened() as rig, trio.open_nursery() as nursery:
        fields = GROUP | {"queueId": "-1", "pollTime": "5000", "bornTime": "0"}
        assert (await rig.call(RequestCode.NOTIFICATION, fields)).ext["hasMsg"] == "false"
        nursery.start_soon(later, 2, rig.put)
        response, waited = await timed(rig.call(RequestCode.NOTIFICATION, fields))
        assert (response.ext["hasMsg"], waited) == ("true", pytest.approx(2, abs=0.01))
        peeked = await rig.call(RequestCode.PEEK_MESSAGE, fields | {"maxMsgNums": "5"})
        assert len(decode_records(b"".join(peeked.body))) == 1
        assert seen(await rig.pop()) == [(0, 1)]
        assert (await rig.call(RequestCode.PEEK_MESSAGE, fields | {"maxMsgNums": "5"})).code == 19


@pytest.mark.parametrize("is_cold", [False, True], ids=["memory", "disk"])
@pytest.mark.parametrize(
    "fields", [{"exp": "Aa"}, {"exp": "TAGS = 'Aa'", "exp_type": "SQL92"}], ids=["tag", "sql"]
)
async def test_filter_skips_a_long_backlog_and_a_tag_with_the_same_hash(
    autojump_clock, fields, is_cold
):
    async with opened(store=replace(SMALL, pull_scan_units_max=4)) as rig:
        rig.put(200, TAGS="other")
        rig.put(TAGS="BB")
        rig.put(TAGS="Aa")
        if is_cold:
            never_in_memory(rig)
        assert seen(await rig.pop(**fields)) == [(201, 1)]
        await trio.sleep(1)
        assert rig.committed() == 201


@pytest.mark.parametrize(
    ("fields", "code"),
    [
        ({"count": 33}, 29), ({"count": 0}, 29), ({"queue_id": 1}, 29), ({"topic": "U"}, 17),
        ({"exp": "||"}, 23), ({"exp": "a >", "exp_type": "SQL92"}, 23), ({"holder": "x" * 256}, 29),
        ({"exp": "a|b"}, 23), ({"exp": "a LIKE 'x%'", "exp_type": "SQL92"}, 23),
        ({"consumer_group": "a b"}, 29), ({"consumer_group": "off"}, 16),
        ({"consumer_group": "barred"}, 16), ({"attempt_id": "\ud800"}, 29),
    ],
)  # fmt: skip
async def test_bad_pop_is_refused_and_reserves_nothing(autojump_clock, fields, code):
    async with opened() as rig:
        rig.parts.groups.put(SubscriptionGroupConfig("off", consume_enable=False))
        rig.parts.groups.set_may_read("barred", "T", False)
        rig.put()
        assert ((await rig.ask_pop(**fields)).code, rig.state.table.count) == (code, 0)


@pytest.mark.parametrize(("young_bytes", "count"), [(1 << 20, 3), (200, 0)])
async def test_new_group_from_last_gets_only_a_young_queue(autojump_clock, young_bytes, count):
    async with opened(pull=PullSection(young_queue_bytes=young_bytes)) as rig:
        rig.put(3)
        assert len(await rig.pop(init_mode=FROM_LAST)) == count


async def test_forged_ack_reaches_no_reservation(autojump_clock):
    async with opened() as rig:
        rig.put(2)
        (one,) = await rig.pop(1)
        for forged, code in [
            ({"offset": 1}, 208), ({"offset": -1}, 208), ({"consumer_group": "H"}, 208),
            ({"topic": "U"}, 17), ({"queue_id": 9}, 13),
        ]:  # fmt: skip
            assert await rig.ack(one, **forged) == {code}
        assert rig.state.table.count == 1
        assert await rig.ack(one, extra_info="² ² " + "9" * 9_000) == {0}


async def test_batch_ack_names_the_entries_that_it_refuses(autojump_clock):
    async with opened() as rig:
        rig.put(4)
        await rig.pop(3)
        acks = [BatchAck("G", "T", 0, 3), BatchAck("G", "T", 0, 0, ack_bits(0, [0, 2]))]
        response = await rig.call(RequestCode.BATCH_ACK_MESSAGE, None, BatchAckRequest("b", acks))
        (refused,) = decode_body(response.body, Serialize.JSON, BatchAckResult).refused
        assert (refused.index, refused.code) == (0, 208)
        await trio.sleep(31)
        assert seen(await rig.pop()) == [(1, 2), (3, 1)]


async def test_change_sets_the_time_and_refuses_an_earlier_attempt(autojump_clock):
    async with opened() as rig:
        rig.put()
        (first,) = await rig.pop(invisible=2)
        assert await rig.change(first, 7, attempt=1) == 0
        (second,), waited = await timed(rig.pop(poll=20))
        assert 7 <= waited <= 7.1
        assert await rig.change(first, 0, attempt=1) == 208
        assert [await rig.change(second, 0, attempt=2, suspend=True) for _ in range(2)] == [0, 0]
        assert seen(await rig.pop()) == [(0, 2)]
        await rig.ack(first)
        assert await rig.change(second, 1) == 208


async def test_retries_follow_the_groups_policy_and_end_in_a_dead_letter(autojump_clock):
    async with opened() as rig:
        policy = GroupRetryPolicy("EXPONENTIAL", ExponentialRetryPolicy(1_000, 3_000, 2))
        rig.parts.groups.put(
            SubscriptionGroupConfig("G", retry_max_times=3, group_retry_policy=policy)
        )
        rig.put(TAGS="t")
        popped, waits = await rig.pop(), []
        while popped:
            await rig.change(popped[0], 0, back_off=True)
            popped, waited = await timed(rig.pop(poll=10))
            waits.append(round(waited))
        assert waits == [1, 2, 3, 10]
        (dead,) = rig.broker.messages("%DLQ%G")
        assert (dead.first_topic, dead.tags, dead.reconsume_times) == ("T", "t", 4)
        assert dead.properties["DLQ_ORIGIN_MESSAGE_ID"] == rig.broker.messages()[0].message_id
        assert (rig.committed(), rig.parts.stats.group_topic("G", "T").dead_letters) == (1, 1)


async def test_dead_letter_request_stores_one_copy_however_often_it_comes(autojump_clock):
    async with opened() as rig:
        rig.put(2, FULL="x" * 32_700)
        (one,) = await rig.pop(1)
        fields = GROUP | {"queueId": "0", "offset": "0", "popTime": one.handle.pop_time}
        codes = [(await rig.call(RequestCode.POP_DEAD_LETTER, fields)).code for _ in range(2)]
        undelivered = await rig.call(RequestCode.POP_DEAD_LETTER, fields | {"offset": "1"})
        assert (codes, undelivered.code, rig.state.table.count) == ([0, 0], 208, 0)
        assert len(rig.broker.messages("%DLQ%G")) == 1


async def test_message_keeps_its_reservation_while_the_log_takes_no_dead_letter(autojump_clock):
    async with opened() as rig:
        rig.put(2)
        await rig.pop(1, invisible=1)
        await trio.sleep(2)
        rig.broker.store.log.refuse("derived", Refused(ResponseCode.SERVICE_NOT_AVAILABLE, "no"))
        assert seen(await rig.pop(max_attempts=1)) == [(1, 1)]
        assert (await rig.ask_pop(order=True, consumer_group="H")).code == 14
        rig.broker.store.log.refuse("derived", None)
        assert await rig.pop(poll=10, max_attempts=1) == []
        assert len(rig.broker.messages("%DLQ%G")) == 1
        assert seen(await rig.pop(order=True, consumer_group="H")) == [(0, 1), (1, 1)]


async def test_redelivery_with_full_properties_has_a_usable_handle(autojump_clock):
    async with opened() as rig:
        rig.put(2, FULL="x" * 32_710)
        await rig.change((await rig.pop(1))[0], 0)
        again, new = await rig.pop()
        assert (again.message.reconsume_times, again.handle.start, new.handle.start) == (1, 0, 0)


async def test_ordered_queue_waits_for_its_reservations_and_repeats_them_in_order(autojump_clock):
    async with opened() as rig, trio.open_nursery() as nursery:
        rig.put(5)
        first = await rig.pop(3, invisible=5, order=True)
        await rig.ack(first[0])
        await rig.change(first[2], 0)
        response, waited = await timed(rig.ask_pop(poll=20, order=True))
        assert 5 <= waited <= 5.1
        assert response.ext["orderCountInfo"] == "0 qo0%1 1;0 qo0%2 1;0 0 1"
        nursery.start_soon(later, 1, rig.ack, *first)
        popped, waited = await timed(rig.pop(poll=20, order=True))
        assert (seen(popped), waited) == ([(3, 1), (4, 1)], pytest.approx(1, abs=0.01))


@pytest.mark.parametrize("count", [1, 32])
async def test_ordered_retry_repeats_the_acknowledged_messages_behind_it(autojump_clock, count):
    async with opened() as rig:
        rig.put(3)
        first = await rig.pop(invisible=5, order=True)
        assert await rig.ack(*first[1:]) == {0}
        assert await rig.change(first[1], 0) == ResponseCode.NO_MESSAGE
        again = []
        while popped := await rig.pop(count, poll=10, order=True):
            again += seen(popped)
            await rig.ack(*popped)
        assert again == [(0, 2), (1, 1), (2, 1)]


async def test_early_acks_hold_if_the_first_message_becomes_a_dead_letter(autojump_clock):
    async with opened() as rig:
        rig.parts.groups.put(SubscriptionGroupConfig("G", retry_max_times=0))
        rig.put(4)
        first = await rig.pop(3, invisible=5, order=True)
        await rig.ack(*first[1:])
        assert seen(await rig.pop(poll=10, order=True)) == [(3, 1)]
        assert len(rig.broker.messages("%DLQ%G")) == 1


async def test_unordered_pop_of_an_ordered_group_repeats_no_acknowledged_message(autojump_clock):
    async with opened() as rig:
        rig.parts.groups.put(SubscriptionGroupConfig("G", consume_message_orderly=True))
        rig.put(3)
        first = await rig.pop(invisible=5)
        await rig.ack(*first[1:])
        assert seen(await rig.pop(poll=10)) == [(0, 2)]


@pytest.mark.parametrize("order", [False, True])
async def test_same_attempt_id_gets_the_same_messages_uncounted(autojump_clock, order):
    async with opened() as rig:
        rig.put(4)
        await rig.pop(2, attempt_id="a", order=order)
        never_in_memory(rig)
        again = await rig.pop(2, attempt_id="a", order=order)
        assert seen(again) == [(0, 1), (1, 1)]
        await rig.ack(*again)
        assert seen(await rig.pop(attempt_id="a", order=order)) == [(2, 1), (3, 1)]


@pytest.mark.parametrize("limits", [{"leases_max": 2}, {"group_leases_max": 2}])
async def test_at_the_limit_only_redeliveries_go_on_until_an_ack(autojump_clock, limits):
    async with opened(pop=PopSection(**limits)) as rig, trio.open_nursery() as nursery:
        rig.put(4)
        first = await rig.pop()
        await rig.change(first[0], 0)
        assert seen(await rig.drain()) == [(0, 2)]
        nursery.start_soon(later, 1, rig.ack, first[1])
        assert seen(await rig.pop(poll=5)) == [(2, 1)]


@pytest.mark.parametrize("limits", [{"leases_max": 3}, {"group_leases_max": 3}])
async def test_batch_ack_wakes_a_pop_that_waits_at_the_limit(autojump_clock, limits):
    async with opened(pop=PopSection(**limits)) as rig, trio.open_nursery() as nursery:
        rig.put(5)
        await rig.pop()
        acks = BatchAckRequest("b", [BatchAck("G", "T", 0, 0, ack_bits(0, [0, 1]))])
        nursery.start_soon(later, 1, rig.call, RequestCode.BATCH_ACK_MESSAGE, None, acks)
        with trio.fail_after(2):
            assert seen(await rig.pop(poll=5)) == [(3, 1), (4, 1)]


@pytest.mark.parametrize("limits", [{"leases_max": 3}, {"group_leases_max": 3}])
async def test_dead_letter_before_early_acks_wakes_a_pop_at_the_limit(autojump_clock, limits):
    async with opened(queues=2, pop=PopSection(**limits)) as rig, trio.open_nursery() as nursery:
        rig.put(3)
        first = await rig.pop(order=True)
        await rig.ack(*first[1:])
        rig.put(queue_id=1)
        fields = GROUP | {"queueId": "0", "offset": "0", "popTime": first[0].handle.pop_time}
        nursery.start_soon(later, 1, rig.call, RequestCode.POP_DEAD_LETTER, fields)
        popped, seconds = await timed(rig.pop(poll=5, order=True))
        assert [one.handle.queue_id for one in popped] == [1]
        assert 1 <= seconds < 2


@pytest.mark.parametrize("limits", [{"leases_max": 1}, {"group_leases_max": 1}])
async def test_pop_that_makes_a_dead_letter_wakes_a_pop_at_the_limit(autojump_clock, limits):
    async with opened(queues=2, pop=PopSection(**limits)) as rig, trio.open_nursery() as nursery:
        rig.put()
        [first] = await rig.pop()
        await rig.change(first, 0)
        rig.put(queue_id=1)
        nursery.start_soon(later, 1, lambda: rig.pop(queue_id=0, max_attempts=1))
        popped, seconds = await timed(rig.pop(poll=5, queue_id=1))
        assert seen(popped) == [(0, 1)]
        assert 1 <= seconds < 2


async def test_reset_wakes_the_pop_of_another_group_at_the_limit(autojump_clock):
    async with opened(pop=PopSection(leases_max=2)) as rig, trio.open_nursery() as nursery:

        async def reset_later():
            await trio.sleep(1)
            rig.parts.offsets.reset("G", "T", 0, 2)

        rig.put(2)
        await rig.pop()
        nursery.start_soon(reset_later)
        popped, seconds = await timed(rig.pop(poll=5, consumer_group="other"))
        assert seen(popped) == [(0, 1), (1, 1)]
        assert 1 <= seconds < 2


async def test_waiting_pop_does_not_bring_forgotten_offsets_back(autojump_clock):
    async with opened() as rig, trio.open_nursery() as nursery:
        forget = RequestCode.FORGET_CONSUMER_OFFSET, {"group": "G", "topic": "T"}
        nursery.start_soon(later, 1, rig.call, *forget)
        response = await rig.ask_pop(poll=5)
        await trio.sleep(1)
        assert rig.parts.offsets.queues("G", "T") == {}
        assert response.code == ResponseCode.SYSTEM_BUSY


async def test_apaches_retry_topic_is_popped_as_the_topic_itself(autojump_clock):
    async with opened() as rig:
        rig.parts.topics.put(TopicConfig("%RETRY%G_T", 1, 1))
        rig.broker.put("%RETRY%G_T", times=3)
        assert await rig.pop() == []  # without an offset it may be that of another group
        rig.parts.offsets.commit("G", "%RETRY%G_T", 0, 0)
        (one,) = await rig.pop()
        assert (one.message.topic, one.handle.retry, one.attempt) == ("T", "1", 4)
        assert (await rig.ack(one), rig.state.table.count) == ({0}, 0)


@pytest.mark.parametrize(
    ("code", "fields", "first"),
    [
        (15, GROUP | {"queueId": "0", "commitOffset": "1"}, 1),
        (222, {"group": "G", "topic": "T", "timestamp": "0", "isForce": "true"}, 0),
        (207, {"groupName": "G"}, 0),
    ],
    ids=["commit", "reset", "delete group"],
)
async def test_change_from_outside_drops_cursor_and_reservations(
    autojump_clock, code, fields, first
):
    async with opened() as rig:
        rig.put(3)
        await rig.pop()
        assert (await rig.call(code, fields)).code == 0
        popped = await rig.pop()
        assert seen(popped) == [(offset, 1) for offset in range(first, 3)]
        await rig.ack(*popped)
        await trio.sleep(1)
        assert rig.committed() == 3


async def test_lag_counts_reservations_and_not_the_acknowledged_messages_behind_them(
    autojump_clock,
):
    async with opened() as rig:
        rig.put(10)
        popped = await rig.pop(8)
        await rig.change(popped[0], 60)
        await rig.change(popped[1], 60, extend=True)
        await rig.ack(*popped[3:])
        response = await rig.call(RequestCode.GET_CONSUME_STATS, GROUP, serialize=Serialize.CBOR)
        (one,) = decode_body(response.body, Serialize.CBOR, ConsumeStats).offset_table.values()
        assert (one.broker_offset, one.consumer_offset, one.pull_offset) == (10, 5, 8)
        assert (one.in_flight, one.waiting) == (2, 1)
        assert [(one.kind, one.messages) for one in rig.parts.pending.counts()] == [("lease", 3)]


async def keep_naming(rig, *clients):
    while True:
        await rig.name(*clients)
        await trio.sleep(5)


@pytest.mark.parametrize(("end", "lasts_s"), [("unnamed", 10), ("closed", 10), ("silent", 30)])
async def test_reservations_last_as_long_as_their_holder(autojump_clock, end, lasts_s):
    async with opened() as rig:
        rig.put()
        await rig.pop(invisible=1, holder="c")
        with trio.move_on_after(200):
            await keep_naming(rig, "c")
        await rig.name("c")
        assert await rig.pop() == []
        if end == "unnamed":
            await rig.name("other")
        elif end == "closed":
            rig.parts.closed(rig.session)
        await trio.sleep(lasts_s - 1)
        assert await rig.pop() == []
        assert seen(await rig.pop(poll=2.1)) == [(0, 2)]


async def test_response_that_died_with_its_proxy_is_not_held_by_the_living_client(autojump_clock):
    async with opened() as rig, trio.open_nursery() as nursery:
        rig.put()
        await rig.pop(holder="c", order=True)
        rig.parts.closed(rig.session)
        rig.session = FakeSession()
        nursery.start_soon(keep_naming, rig, "c")
        await trio.sleep(59)
        assert await rig.pop(order=True) == []
        assert seen(await rig.pop(poll=2, order=True)) == [(0, 2)]
        nursery.cancel_scope.cancel()


async def test_proxys_clients_are_listed_and_checked_but_get_no_queues(autojump_clock):
    async with opened() as rig:
        await rig.name("c", subscriptions=[SubscriptionData("T", "a")], topics=["T"])
        response = await rig.call(RequestCode.GET_CONSUMER_CONNECTION_LIST, GROUP)
        (one,) = decode_body(response.body, Serialize.JSON, ConsumerConnection).connection_set
        assert (one.client_id, one.client_addr) == ("c", "10.1.1.1:7")
        assert [one.session for one in rig.parts.sessions.producer_channels("T")] == [rig.session]
        assert (await rig.call(RequestCode.GET_CONSUMER_LIST_BY_GROUP, GROUP)).code == 1
        await rig.name()
        assert (rig.parts.sessions.channels, rig.session.sent) == (0, [])


async def test_deleted_topic_takes_its_reservations_along(autojump_clock):
    async with opened() as rig:
        rig.put(2)
        await rig.pop()
        assert (await rig.call(RequestCode.DELETE_TOPIC_IN_BROKER, {"topic": "T"})).code == 0
        rig.parts.topics.put(TopicConfig("T", 1, 1))
        await trio.sleep(31)
        assert (rig.parts.pending.counts(), rig.state.table.groups) == ((), {})
        rig.put()
        assert seen(await rig.pop()) == [(2, 1)]

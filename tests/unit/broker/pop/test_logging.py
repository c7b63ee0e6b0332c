"""Reservations reach the log in time, and nothing succeeds or is committed before they have."""

from unittest.mock import AsyncMock, Mock

import pytest
import trio
from msgspec.structs import replace
from structlog.testing import capture_logs

from broker_trio.broker.config import PullSection
from broker_trio.broker.pair.acks import AckOutcome
from broker_trio.broker.pop import follower, journal, records
from broker_trio.broker.pop.journal import SNAPSHOT_S
from broker_trio.model.codes import RequestCode, ResponseCode
from broker_trio.model.errors import Refused
from broker_trio.model.group import PAUSED_SINCE, SubscriptionGroupConfig
from broker_trio.model.names import RESERVATIONS_TOPIC
from broker_trio.store.replica import NO_BOUND
from broker_trio.wire.access.rights import SUB, on_group, on_topic
from broker_trio.wire.bodies.coding.codec import encode_body
from broker_trio.wire.frames.command import Serialize
from broker_trio.wire.pop.bodies import BatchAck, BatchAckRequest
from broker_trio.wire.pop.headers import FROM_LAST
from broker_trio.wire.sends.reply import read_code
from tests.unit.broker.fakes import SMALL, request
from tests.unit.broker.pop.rig import opened, seen

FULL = Refused(ResponseCode.SERVICE_NOT_AVAILABLE, "full")
SYNC = replace(SMALL, flush_disk_type="SYNC_FLUSH")
QUEUE = {"consumerGroup": "G", "topic": "T", "queueId": 0}
NOTIFY = QUEUE | {"pollTime": 0, "bornTime": 0}


def list_bases(rig):
    return [records.decode(one.stored_body).base for one in rig.broker.messages(RESERVATIONS_TOPIC)]


def name_first(popped):
    return QUEUE | {"offset": 0, "popTime": popped.handle.pop_time}


async def change_role(rig, *, is_master):
    rig.parts.role.is_master = lambda: is_master
    rig.parts.role.changed(leads=is_master)
    await trio.sleep(0.05)


async def test_refused_record_is_logged_once_and_written_later(autojump_clock):
    async with opened() as rig:
        rig.put(2)
        popped = await rig.pop()
        await rig.ack(popped[0])
        with capture_logs() as logs:
            rig.broker.store.log.refuse("derived", FULL)
            rig.parts.role.prepare_pause()
            await trio.sleep(3)
        assert [line["event"] for line in logs].count("pop.not_logged") == 1
        assert (rig.state.journal.is_stalled, list_bases(rig)) == (True, [])
        assert rig.parts.offsets.table["T@G"] == {0: 0}
        rig.broker.store.log.refuse("derived", None)
        await trio.sleep(0.3)
        assert (rig.state.journal.is_stalled, rig.committed()) == (False, 1)
        assert rig.parts.topics.get(RESERVATIONS_TOPIC).perm == 4


async def test_switchover_gets_the_changes_without_a_wait(autojump_clock):
    async with opened() as rig:
        rig.put()
        await rig.pop()
        rig.parts.role.prepare_pause()
        assert list_bases(rig) == [0]


async def test_offset_is_committed_only_once_its_record_is_confirmed(autojump_clock):
    async with opened(store=SYNC) as rig:
        rig.put()
        await trio.sleep(1)
        popped = await rig.pop()
        rig.broker.disk.hang()
        await rig.ack(*popped)
        await trio.sleep(1)
        committed = rig.committed()
        rig.broker.disk.resume()
        await trio.sleep(0.3)
        assert (committed, rig.committed()) == (0, 1)


@pytest.mark.parametrize("obstacle", ["refused", "not flushed"])
@pytest.mark.parametrize("request_kind", ["ack", "change", "dead letter"])
async def test_ordered_request_fails_unless_its_record_is_durable(
    autojump_clock, request_kind, obstacle
):
    async with opened(store=SYNC) as rig:
        rig.put()
        await trio.sleep(1)
        (one,) = await rig.pop(order=True)
        if obstacle == "refused":
            rig.broker.store.log.refuse("derived", FULL)
        else:
            reader = rig.broker.store.reader
            reader.get = AsyncMock(side_effect=reader.get_nowait)  # Only the fsync hangs.
            rig.broker.disk.hang()
        if request_kind == "ack":
            (code,) = await rig.ack(one)
        elif request_kind == "change":
            code = await rig.change(one, 5)
        else:
            code = (await rig.call(RequestCode.POP_DEAD_LETTER, name_first(one))).code
        rig.broker.disk.resume()
        of_dead_letter = 14 if obstacle == "refused" else ResponseCode.SYSTEM_ERROR
        assert code == (of_dead_letter if request_kind == "dead letter" else 2)


@pytest.mark.parametrize("obstacle", ["not flushed", "closed"])
async def test_ordered_pop_that_nobody_gets_costs_no_attempt(autojump_clock, obstacle):
    async with opened(store=SYNC) as rig:
        rig.put(2)
        rig.parts.offsets.commit("G", "T", 0, 0)
        await trio.sleep(1)
        confirmed = rig.parts.role.confirmed
        if obstacle == "closed":
            rig.session.closed = True
        else:
            rig.parts.role.confirmed = AsyncMock(return_value=AckOutcome.NOT_FLUSHED)
        response = await rig.ask_pop(order=True, holder="c")
        rig.parts.role.confirmed = confirmed
        rig.session.closed = False
        if obstacle == "closed":
            assert response.code == ResponseCode.SUCCESS
        else:
            assert response.code == ResponseCode.SYSTEM_ERROR
            assert read_code(response) == ResponseCode.FLUSH_DISK_TIMEOUT
        assert seen(await rig.pop(order=True)) == [(0, 1), (1, 1)]


async def test_slave_follows_and_a_new_master_waits_for_the_last_record(autojump_clock):
    async with opened() as rig:
        store, table = rig.broker.store, rig.state.table
        rig.put(3)
        popped = await rig.pop(2)
        await trio.sleep(0.2)
        store.bound = store.log.max_offset
        await rig.ack(popped[0])
        await trio.sleep(0.2)
        await rig.ack(popped[1])  # No record has this.
        await change_role(rig, is_master=False)
        assert (table.count, table.is_logged) == (2, False)

        await change_role(rig, is_master=True)
        assert (await rig.ack(popped[1]), await rig.change(popped[1], 1)) == ({2}, 2)
        assert await rig.pop() == []
        assert (await rig.call(RequestCode.NOTIFICATION, NOTIFY)).ext["hasMsg"] == "false"
        async with trio.open_nursery() as nursery:
            nursery.start_soon(raise_bound_soon, store)
            with trio.fail_after(0.6):
                assert seen(await rig.pop(poll=5)) == [(2, 1)]
        assert [one.offset for one in table.find("T@G", 0).reservations_from(0)] == [1, 2]


async def raise_bound_soon(store):
    await trio.sleep(0.5)
    store.raise_bound(1 << 60)


async def test_slave_forgets_the_records_that_were_cut_off(autojump_clock):
    async with opened() as rig:
        store = rig.broker.store
        rig.put(2)
        await rig.pop(1)
        await trio.sleep(1)
        common = store.log.max_offset
        await rig.pop(1)
        await trio.sleep(1)
        await change_role(rig, is_master=False)
        assert rig.state.table.count == 2
        await store.replica().cut(common)
        rig.state.journal.check_soon()
        await trio.sleep(0.05)
        assert rig.state.table.count == 1


async def test_slave_reports_the_progress_and_reservations_of_each_queue(autojump_clock):
    async with opened() as rig:
        rig.put(3)
        await rig.change((await rig.pop(2))[1], 9)
        await trio.sleep(1)
        await change_role(rig, is_master=False)
        offsets = rig.parts.offsets
        offsets.adopt("T@G", {0: 2}, 0)
        popped = offsets.popped
        assert (popped.progress("T@G", 0), popped.progress("T@G", 1)) == ((2, 1, 1), None)
        assert [list(popped.list_reserved("T@G", *one)) for one in ((0, 1), (0, 9), (1, 9))] == [
            [0],
            [0, 1],
            [],
        ]


async def test_reset_of_one_queue_leaves_the_reservations_of_the_others(autojump_clock):
    async with opened(queues=2) as rig:
        rig.put(1, 0), rig.put(1, 1)
        await rig.pop()
        rig.parts.offsets.reset("G", "T", 1, 0)
        assert [one.handle.queue_id for one in await rig.pop()] == [1]


@pytest.mark.parametrize(
    ("has_reservation", "has_traffic", "is_written"),
    [(True, False, True), (False, True, True), (False, False, False)],
)
async def test_snapshot_is_renewed_each_hour_unless_it_keeps_nothing(
    autojump_clock, monkeypatch, has_reservation, has_traffic, is_written
):
    monkeypatch.setattr(journal, "SNAPSHOT_S", 9.0)
    async with opened() as rig:
        rig.put()
        popped = await rig.pop(invisible=SNAPSHOT_S)
        if not has_reservation:
            await rig.ack(*popped)
        await trio.sleep(1)
        if has_traffic:
            rig.put(topic="other")
        await trio.sleep(7)
        assert list_bases(rig) == [0]
        await trio.sleep(9)
        assert list_bases(rig) == ([0, 1] if is_written else [0])


async def test_snapshot_follows_the_log_so_that_retention_can_go_on(autojump_clock):
    store = replace(SMALL, commit_log_segment_bytes=128 << 10, reserve_bytes=1 << 10)
    async with opened(store=store) as rig:
        needed_from = rig.state.journal.needed_from
        assert await needed_from() == NO_BOUND
        rig.put()
        await rig.pop(invisible=500)
        for count in (1, 1, 1, 2):
            await trio.sleep(2)
            assert len(list_bases(rig)) == count
            assert (
                await needed_from() == rig.broker.messages(RESERVATIONS_TOPIC)[-1].physical_offset
            )
            rig.broker.put("filling", body=bytes(60_000))

        await change_role(rig, is_master=False)  # Its master writes no snapshot.
        for count, is_held in ((6, True), (3, False)):
            for _ in range(count):
                rig.broker.put("filling", body=bytes(60_000))
            assert (await needed_from() != NO_BOUND) is is_held


async def test_empty_table_keeps_no_record_and_the_next_one_begins_anew(autojump_clock):
    async with opened() as rig:
        rig.put()
        await rig.pop()
        await trio.sleep(1)
        rig.parts.offsets.reset("G", "T", 0, 0)
        await trio.sleep(1)
        assert await rig.state.journal.needed_from() == NO_BOUND
        await rig.pop()
        await trio.sleep(1)
        assert list_bases(rig) == [0, 1, 2]


@pytest.mark.parametrize("cause", ["retention", "damaged"])
async def test_reservation_of_a_message_that_cannot_be_read_ends_and_is_counted(
    autojump_clock, cause
):
    async with opened() as rig:
        reader = rig.broker.store.reader
        rig.put(2)
        await rig.pop(invisible=1)
        await trio.sleep(2)
        get = reader.get_nowait

        def lose_the_first(*arguments, **options):
            got = get(*arguments, **options)
            lost = {"damaged": 1} if cause == "damaged" else {}
            return replace(got, records=got.records[1:], count=got.count - 1, **lost)

        reader.get_nowait = lose_the_first
        with capture_logs() as logs:
            assert seen(await rig.pop()) == [(1, 2)]
        assert (rig.state.table.count, rig.state.table.events["deleted"]) == (1, 1)
        assert [line["event"] for line in logs] == ["pop.leased_messages_deleted"]


async def test_paused_group_starts_but_gets_nothing_until_it_is_resumed(autojump_clock):
    async with opened() as rig:
        rig.parts.groups.put(
            SubscriptionGroupConfig("G", consume_enable=False, attributes={PAUSED_SINCE: "1"})
        )
        assert await rig.pop(init_mode=FROM_LAST) == []
        rig.put()
        assert await rig.pop() == []
        assert (await rig.call(RequestCode.NOTIFICATION, NOTIFY)).ext["hasMsg"] == "false"
        rig.parts.groups.put(SubscriptionGroupConfig("G"))
        assert (await rig.call(RequestCode.NOTIFICATION, NOTIFY)).ext["hasMsg"] == "true"


@pytest.mark.parametrize("count", [1, 2], ids=["the last", "before another"])
async def test_no_other_message_becomes_the_dead_letter_of_a_lost_one(autojump_clock, count):
    async with opened() as rig:
        rig.put(count)
        (one,) = await rig.pop(1)
        reader = rig.broker.store.reader

        async def skip_one(topic, queue_id, offset, **limits):
            return reader.get_nowait(topic, queue_id, offset + 1, **limits)

        reader.get = skip_one
        response = await rig.call(RequestCode.POP_DEAD_LETTER, name_first(one))
        assert (response.code, rig.state.table.count) == (ResponseCode.NO_MESSAGE, 1)


async def test_slave_changes_no_reservation(autojump_clock):
    def refuse():
        raise Refused(ResponseCode.NO_PERMISSION, "a slave")

    async with opened() as rig:
        rig.put(2)
        (one,) = await rig.pop(1)
        rig.parts.role.check_master = refuse
        batch = BatchAckRequest("b", [BatchAck("G", "T", 0, 0)])
        responses = [
            await rig.ask_pop(),
            await rig.call(RequestCode.BATCH_ACK_MESSAGE, None, batch),
            await rig.call(RequestCode.POP_DEAD_LETTER, name_first(one)),
        ]
        codes = {*await rig.ack(one), await rig.change(one, 0), *(one.code for one in responses)}
        assert (codes, rig.state.table.count) == ({ResponseCode.NO_PERMISSION}, 1)


@pytest.mark.parametrize(("order", "expected"), [(False, [(1, 1)]), (True, [])])
async def test_only_an_ordered_queue_waits_for_a_dead_letter_that_is_refused(
    autojump_clock, order, expected
):
    async with opened() as rig:
        rig.put(2)
        first, second = await rig.pop(order=order)
        await rig.change(first, 0)
        await rig.change(second, 0, suspend=True)
        rig.broker.store.log.refuse("derived", FULL)
        assert seen(await rig.pop(max_attempts=1, order=order)) == expected


async def test_many_dead_letters_let_other_tasks_run_and_delay_no_message(autojump_clock):
    async with opened() as rig, trio.open_nursery() as nursery:
        rig.put(21)
        await rig.pop(20, invisible=1)
        await trio.sleep(2)
        nursery.start_soon(lambda: rig.pop(1, max_attempts=1))
        counts = set()
        while not counts or rig.state.table.find("T@G", 0).cursor < 21:
            await trio.lowlevel.checkpoint()
            counts.add(rig.state.table.count)
        assert {1} < counts <= {20, 16, 12, 8, 4, 1}
        assert len(counts - {20}) >= 3


async def test_snapshot_ends_when_the_role_is_lost(autojump_clock, monkeypatch):
    monkeypatch.setattr(journal, "SNAPSHOT_S", 2.0)
    async with opened() as rig:
        rig.put(9)
        await rig.pop(invisible=500)
        await trio.sleep(1)
        monkeypatch.setattr(records, "RECORD_BYTES", 40)
        snapshot = records.snapshot

        def lose_the_table_after_one_slice(*arguments):
            for one in snapshot(*arguments):
                rig.parts.role.is_master = lambda: False
                rig.state.table.is_logged = False
                yield one

        monkeypatch.setattr(records, "snapshot", lose_the_table_after_one_slice)
        await trio.sleep(5)
        assert list_bases(rig) == [0, 0]


@pytest.mark.parametrize("queues", [2, 3])
async def test_notification_uses_up_no_turn_of_a_queue(autojump_clock, queues):
    async with opened(queues=queues) as rig:
        for queue_id in range(queues):
            rig.put(5, queue_id)
        firsts = []
        for _ in range(queues + 1):
            await rig.call(RequestCode.NOTIFICATION, NOTIFY | {"queueId": -1, "initMode": 0})
            firsts.append((await rig.pop(1))[0].handle.queue_id)
        assert firsts == [turn % queues for turn in range(1, queues + 2)]


async def test_slave_keeps_its_reservations_until_its_masters_record_drops_them(autojump_clock):
    async with opened() as rig:
        rig.put()
        await rig.pop()
        await trio.sleep(1)
        await change_role(rig, is_master=False)
        rig.parts.offsets.popped.drop("T@G", None)
        assert rig.state.table.count == 1


async def test_slave_applies_no_record_that_is_not_confirmed(autojump_clock, monkeypatch):
    monkeypatch.setattr(follower, "READ_AT_ONCE", 2)
    async with opened() as rig:
        rig.put(5)
        for count in range(5):
            if count == 3:
                rig.broker.store.bound = rig.broker.store.log.max_offset
            await rig.pop(1)
            await trio.sleep(0.2)
        await change_role(rig, is_master=False)
        assert rig.state.table.count == 3
        rig.broker.store.raise_bound(1 << 60)
        await trio.sleep(0.05)
        assert rig.state.table.count == 5


async def test_group_without_members_loses_its_deleted_reservations_within_seconds(autojump_clock):
    async with opened() as rig:
        rig.put(3)
        await rig.pop(2, invisible=500)
        await trio.sleep(journal.DELETED_S + 2)
        queues = rig.broker.store.queues
        first = queues.min_offset
        queues.min_offset = lambda topic, queue_id: 3 if topic == "T" else first(topic, queue_id)
        await trio.sleep(journal.DELETED_S / 2)
        assert rig.state.table.count == 2
        await trio.sleep(journal.DELETED_S / 2)
        table = rig.state.table
        assert (table.count, table.events["deleted"], table.find("T@G", 0).cursor) == (0, 2, 3)


@pytest.mark.parametrize(("younger_by", "first"), [(0, 0), (1, 2)])
async def test_queue_is_young_by_the_distance_of_its_first_message_from_the_logs_end(
    autojump_clock, younger_by, first
):
    async with opened() as rig:
        rig.put()
        size = rig.broker.store.log.max_offset
    async with opened(pull=PullSection(young_queue_bytes=2 * size - younger_by)) as rig:
        rig.put(9, topic="U")
        rig.put(2)
        await rig.pop(init_mode=FROM_LAST)
        assert rig.committed() == first


async def test_blocked_ordered_queue_does_not_hide_the_next_from_a_notification(autojump_clock):
    async with opened(queues=2) as rig:
        for blocked in (0, 1):
            rig.put(2, blocked)
            popped = await rig.pop(1, order=True, queue_id=blocked)
            fields = NOTIFY | {"queueId": -1, "order": "true"}
            assert (await rig.call(RequestCode.NOTIFICATION, fields)).ext["hasMsg"] == "false"
            rig.put(1, 1 - blocked)
            assert (await rig.call(RequestCode.NOTIFICATION, fields)).ext["hasMsg"] == "true"
            await rig.ack(*popped)
            await rig.ack(*await rig.pop(order=True))


async def test_batch_ack_needs_the_rights_on_each_of_its_topics_and_groups(autojump_clock):
    async with opened() as rig:
        acks = [BatchAck("G", "T", 0, 0), BatchAck("H", "%RETRY%H+U", 0, 0)]
        asked = request(0, body=encode_body(BatchAckRequest("b", acks), Serialize.JSON))
        asked.caller = Mock()
        rig.parts.pop.acks.ack_batch(asked, None)
        assert [one.args for one in asked.caller.require.call_args_list] == [
            (on_topic(SUB, topic), on_group(SUB, group)) for group, topic in ("GT", "HU")
        ]

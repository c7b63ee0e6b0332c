"""A waiting dead letter outlives its segment, is shown once, and does not keep the log."""

import pytest
import trio
from msgspec.structs import replace

from broker_trio.broker.balance.dismissals import DismissalRecord, Dismissals
from broker_trio.model.codes import ResponseCode
from broker_trio.model.dead_letters import find_death_ms, find_newest_death_ms
from broker_trio.model.errors import Refused
from tests.unit.broker.keeping.old_log import SEGMENT, age, fill_disk, keeping, send

pytestmark = pytest.mark.medium
DLQ = "%DLQ%G"


async def store_letters(broker, count=10, size=1):
    broker.parts.groups.require("G")
    broker.parts.topics.ensure_dlq("G")
    for number in range(count):
        broker.put(DLQ, body=b"%d" % number * size, times=16, RETRY_TOPIC="T", DLQ_CAUSE="bad")
        await trio.sleep(0.1)
    await trio.sleep(1)
    return broker.messages(DLQ)


def list_facts(letters):
    return [
        (one.body, one.message_id, one.reconsume_times, one.born_timestamp_ms, find_death_ms(one))
        for one in letters
    ]


@pytest.mark.parametrize("pressure", [age, fill_disk])
async def test_waiting_letters_are_copied_forward_with_their_facts(autojump_clock, pressure):
    async with keeping() as broker:
        letters = await store_letters(broker, 100)
        await pressure(broker)
        assert broker.store.log.min_offset > 0
        assert list_facts(broker.messages(DLQ)) == list_facts(letters)
        assert (broker.parts.balances.dead_waiting("G"), send(broker).code) == (100, 0)


async def test_letters_count_once_after_many_moves_and_a_restart(autojump_clock):
    async with keeping() as broker:
        letters = await store_letters(broker)
        for _ in range(3):
            await age(broker)
        await broker.parts.persister.persist_all()
    async with keeping(disk=broker.disk) as broker:
        copies = broker.messages(DLQ)
        assert (copies[0].queue_offset, list_facts(copies)) == (30, list_facts(letters))
        assert find_newest_death_ms(copies[-1]) == letters[-1].store_timestamp_ms
        await broker.parts.balances.catch_up("G")
        total = broker.parts.balances.of_group("G", [])["T"].total
        assert (total.dead, total.dead_deleted) == (10, 0)


async def test_letters_that_were_sent_back_or_dismissed_expire(autojump_clock):
    async with keeping() as broker:
        await store_letters(broker, 5)
        broker.parts.offsets.commit("TOOLS_CONSUMER", DLQ, 0, 1)
        broker.parts.returned.add(DLQ, 0, 2, 3)
        broker.parts.dismissals.append(DismissalRecord(DLQ, 0, [(3, 4)]))
        await age(broker)
        assert [one.body for one in broker.messages(DLQ)] == [b"1", b"4"]
        assert broker.parts.balances.dead_waiting("G") == 2


async def test_move_that_was_cut_off_before_its_record_makes_no_second_copy(
    autojump_clock, monkeypatch
):
    def refuse(*_):
        raise Refused(ResponseCode.SERVICE_NOT_AVAILABLE, "cut off")

    async with keeping() as broker:
        letters = await store_letters(broker)
        with monkeypatch.context() as patch:
            patch.setattr(Dismissals, "append", refuse)
            await age(broker)
        assert (broker.store.log.min_offset, len(broker.messages(DLQ))) == (0, 20)
        await trio.sleep(15)
        assert list_facts(broker.messages(DLQ)) == list_facts(letters)


async def test_message_that_only_claims_to_be_a_copy_replaces_no_letter(autojump_clock):
    async with keeping() as broker:
        await store_letters(broker, 1)
        broker.put(DLQ, body=b"other", DLQ_MOVED_FROM="0")
        await age(broker)
        assert [one.body for one in broker.messages(DLQ)] == [b"0", b"other"]


async def test_group_that_consumes_the_letters_gets_none_twice_and_none_is_lost(autojump_clock):
    async with keeping() as broker:
        letters = await store_letters(broker)
        broker.parts.groups.require("reader")
        broker.parts.offsets.commit("reader", DLQ, 0, 10)
        await age(broker)
        assert broker.messages(DLQ) == letters
        assert [one.topic for one in await broker.parts.overdue.search()] == [DLQ]


async def test_disk_full_of_letters_refuses_sends_and_is_not_rewritten_for_ever(autojump_clock):
    async with keeping() as broker:
        await store_letters(broker, 160, size=10_000)
        before = broker.store.log.max_offset
        await trio.sleep(7)
        broker.disk.capacity_bytes = int(broker.disk.used_bytes / 0.895)
        broker.store.retention.configure(
            replace(broker.store.retention.config, disk_used_ratio_force=0.7)
        )
        await trio.sleep(300)
        assert before + SEGMENT < broker.store.log.max_offset < 2.2 * before
        assert broker.parts.balances.dead_waiting("G") == 160
        assert "group [G] has dead letters" in send(broker).remark
        assert send(broker).remark.endswith("broker-trio dlq peek G")

"""A transaction waits for its producer group however long that is away, at a bounded cost."""

import random
from unittest.mock import Mock

import pytest
import trio
from msgspec.structs import replace

from broker_trio.broker.transactions.loader import TransactionLoader
from broker_trio.broker.transactions.records import GIVEN_UP, HALVES, OpenFrom
from broker_trio.model.codes import RequestCode, ResponseCode
from broker_trio.model.errors import Refused
from broker_trio.sim.disk import SimDisk
from broker_trio.wire.bodies.coding.codec import decode_body
from broker_trio.wire.frames.command import Serialize
from broker_trio.wire.headers.base import from_ext
from broker_trio.wire.headers.transaction import EndTransactionRequestHeader, UndecidedTransactions
from tests.unit.broker.fakes import SMALL, FakeSession, request
from tests.unit.broker.transactions.shop import COMMIT, QUICK, ROLLBACK, UNKNOWN, ending, opened

SEGMENT_BYTES = 128 << 10
STORE = replace(SMALL, commit_log_segment_bytes=SEGMENT_BYTES, reserve_bytes=1 << 10)
FULL = Refused(ResponseCode.SERVICE_NOT_AVAILABLE, "full")


@pytest.fixture
def disk():
    return SimDisk(random.Random(1))


async def list_only(shop):
    response = await shop.broker.ask_later(RequestCode.LIST_TRANSACTIONS, {})
    (one,) = decode_body(response.body, Serialize.JSON, UndecidedTransactions).transactions
    return one


def table_of(shop):
    return shop.broker.parts.transactions.writer.table


@pytest.mark.parametrize("producer", ["gone", "takes nothing", "silent"])
async def test_check_without_a_response_does_not_count(autojump_clock, producer):
    """A dead connection, a frozen process and a proxy without its client are all silent."""
    async with opened(is_silent=True) as shop:
        await shop.half()
        if producer == "gone":
            shop.broker.parts.closed(shop.session)
        elif producer == "takes nothing":
            shop.session.send_oneway = lambda _command: False
        end = shop.broker.store.log.max_offset
        await trio.sleep(20.5)
        shop.broker.clock.step(30 * 86_400_000)
        await trio.sleep(2)
        one = await list_only(shop)
        assert (one.state, one.checks, one.unanswered) == ("orphaned", 0, 11)
        assert shop.samples()["brokertrio_transactions_unanswered", "P"] == 1
        assert shop.broker.store.log.max_offset == end
        assert table_of(shop)._draft_bytes == 0

        shop.join(successor := FakeSession("10.8.8.8:1"))
        await trio.sleep(4)
        assert await shop.end(successor.sent[0].ext, COMMIT) == 0
        assert shop.bodies() == [b"x"]


async def test_restarts_use_up_no_check(autojump_clock, disk):
    async with opened(disk, is_silent=True) as shop:
        await shop.half()
    for _ in range(QUICK.checks_max + 2):
        async with opened(disk, is_silent=True) as shop:
            await trio.sleep(4.5)
            assert (len(shop.session.sent), (await list_only(shop)).checks) == (2, 0)


async def test_stored_count_alone_gives_nothing_up(autojump_clock, disk):
    """In a store of Apache's broker or of 0.13.0, it includes checks that reached nobody."""
    async with opened(disk, is_silent=True) as shop:
        await shop.half()
        await trio.sleep(0.1)
        shop.broker.parts.transactions.writer.renew(shop.broker.messages(HALVES)[0], 15)
        await trio.sleep(0.5)
    async with opened(disk, is_silent=True) as shop:
        await trio.sleep(9)
        assert shop.broker.messages(GIVEN_UP) == []
        shop.is_silent = False
        await trio.sleep(4)
        assert len(shop.broker.messages(GIVEN_UP)) == 1


async def test_only_one_response_to_a_check_counts_and_needs_the_right_to_send(autojump_clock):
    async with opened(is_silent=True) as shop:
        half = await shop.half()
        await shop.end(half, UNKNOWN)  # Java sends it for a local transaction without a result.
        await trio.sleep(6.5)
        asked = request(37, ending(half, UNKNOWN))
        asked.caller = Mock(**{"require.side_effect": Refused(ResponseCode.NO_PERMISSION, "no")})
        header = from_ext(asked.command.ext, EndTransactionRequestHeader)
        with pytest.raises(Refused):
            shop.broker.parts.transactions.requests._end(asked, header)
        assert (await list_only(shop)).checks == 0
        for _ in range(2):
            await shop.end(half, UNKNOWN)
        one = await list_only(shop)
        assert (one.state, one.checks, one.unanswered) == ("open", 1, 0)


async def test_silent_producers_take_turns_when_the_sender_is_gone(autojump_clock):
    async with opened(is_silent=True) as shop:
        await shop.half()
        shop.broker.parts.closed(shop.session)
        others = [FakeSession(f"10.8.8.{number}:1") for number in (1, 2)]
        for other in others:
            shop.join(other)
        await trio.sleep(8.5)
        assert [len(other.sent) for other in others] == [2, 2]


@pytest.mark.parametrize("first", [COMMIT, ROLLBACK])
async def test_operator_decides_an_orphaned_transaction_once(autojump_clock, disk, first):
    second = COMMIT + ROLLBACK - first
    async with opened(disk, is_silent=True) as shop:
        half = await shop.half()
        await trio.sleep(4.5)
        (stored,) = shop.broker.messages(HALVES)
        assert await shop.decide(stored, first) == 604
        await trio.sleep(2)
        assert [await shop.decide(stored, one) for one in (first, first, second)] == [0, 0, 604]
    async with opened(disk) as shop:
        assert [await shop.end(half, one) for one in (first, second)] == [0, 604]
        assert shop.bodies() == ([b"x"] if first == COMMIT else [])


@pytest.mark.parametrize("decision", [COMMIT, ROLLBACK])
async def test_waiting_transaction_follows_the_log_and_its_memory_does_not_grow(
    autojump_clock, disk, decision
):
    async with opened(disk, store=STORE) as shop:
        half = await shop.half()
        shop.broker.parts.closed(shop.session)
        for _ in range(6):
            shop.fill_segment()
            await trio.sleep(6)
        copies = shop.broker.messages(HALVES)
        assert len(copies) == 7
        assert await shop.broker.parts.transactions.needed_from() == copies[-1].physical_offset
        assert [one.earlier for one in table_of(shop).by_key.values()] == [[]]
        assert await shop.end(half, decision) == 0
    async with opened(disk, store=STORE) as shop:
        await trio.sleep(4.5)
        assert (table_of(shop).by_key, shop.session.sent) == ({}, [])
        assert shop.bodies() == ([b"x"] if decision == COMMIT else [])


async def test_slaves_memory_of_a_waiting_transaction_does_not_grow(autojump_clock):
    async with opened(store=STORE, is_silent=True) as shop:
        loader = TransactionLoader(shop.broker.store)
        await shop.half()
        for number in range(4):
            shop.fill_segment()
            await trio.sleep(2.5)
            await loader.read(shop.broker.store.queues.max_offset(HALVES, 0), OpenFrom(0, 0))
            await shop.end(await shop.half(f"K{number}"), ROLLBACK)
            await trio.sleep(0.1)
            await loader.read(shop.broker.store.queues.max_offset(HALVES, 0), OpenFrom(0, 0))
        (one,) = loader.table.by_key.values()
        assert len(one.earlier) == 1


async def test_copy_that_a_load_would_read_is_closed_with_its_transaction(autojump_clock, disk):
    """An older transaction makes a load begin before the first copy."""
    async with opened(disk, store=STORE, is_silent=True) as shop:
        await shop.half("older", CHECK_IMMUNITY_TIME_IN_SECONDS="999")
        await shop.half("moved")
        await trio.sleep(0.1)
        checks = shop.broker.parts.transactions.checks
        checks._move(table_of(shop).by_offset[1], shop.broker.messages(HALVES)[1])
        assert table_of(shop).by_offset[2].earlier == [1]


async def test_copies_that_fill_segments_cause_no_further_copies(autojump_clock):
    async with opened(store=STORE, is_silent=True) as shop:
        for number in range(12):
            await shop.half(f"K{number}", bytes(SEGMENT_BYTES // 5))
        await trio.sleep(3)
        end = shop.broker.store.log.max_offset
        await trio.sleep(10)
        assert shop.broker.store.log.max_offset == end


async def test_only_an_orphan_is_moved_on_a_nearly_full_disk(autojump_clock):
    """Else it would hold its segment, and the disk would stay full until its group returns."""
    async with opened(store=STORE, is_silent=True) as shop:
        await shop.half()
        shop.fill_segment()
        shop.broker.disk.capacity_bytes = int(shop.broker.disk.used_bytes / 0.6)
        limits = {"disk_used_ratio_force": 0.1, "disk_used_ratio_refuse": 0.2}
        shop.broker.store.retention.config = replace(STORE, **limits)
        shop.broker.store.log.refuse("disk_used", FULL)
        for wait_s, count in ((6.5, 1), (2, 2)):
            await trio.sleep(wait_s)
            assert shop.broker.store.queues.next_offset(HALVES, 0) == count

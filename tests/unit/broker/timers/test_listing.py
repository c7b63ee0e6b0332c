"""A broker lists and counts exactly its pending timers."""

from unittest import mock

import msgspec
import pytest
import trio

from broker_trio.broker.timers import apache_files, listing, pending, service, tracker
from broker_trio.broker.timers.progress import DoneBefore
from broker_trio.model.codes import RequestCode, ResponseCode
from broker_trio.model.names import TIMER_TOPIC
from broker_trio.sim.clock import START_MS
from broker_trio.store.log.reader import StoreReader
from broker_trio.wire.bodies.coding.codec import decode_body
from broker_trio.wire.frames.command import Serialize
from broker_trio.wire.timers import PendingTimer, TimerList
from tests.unit.broker.fakes import running
from tests.unit.broker.timers.rig import START_S, recall, set_clock_to_the_start, stored, timer


async def ask_list(broker, **fields):
    response = await broker.ask_later(RequestCode.LIST_TIMERS, fields)
    return decode_body(response.body, Serialize.JSON, TimerList)


async def list_ids(broker, **fields):
    return "".join(one.message_id for one in (await ask_list(broker, **fields)).timers)


async def test_listed_timer_has_its_message_and_a_handle_that_recalls_it(autojump_clock):
    async with running("timers") as broker:
        set_clock_to_the_start(broker)
        timer(broker, 9)
        handle = timer(broker, 5, b"abc", UNIQ_KEY="A", TAGS="red", KEYS="k1 k2")
        found = await ask_list(broker, count=1)
        expected = PendingTimer(
            "broker-a", "T", "A", START_MS + 5_000, 7, "red", "k1 k2", 3, 1, handle
        )
        assert found == TimerList([expected], {"T": 2}, 0)
        await recall(broker, handle)
        assert await ask_list(broker, count=0) == TimerList([], {"T": 1}, 0)


@pytest.mark.parametrize("topics_max", [3, 100], ids=["one named topic", "all named"])
async def test_pages_follow_the_order_of_delivery(autojump_clock, monkeypatch, topics_max):
    monkeypatch.setattr(listing, "LISTED_MAX", 4)
    monkeypatch.setattr(listing, "SCANNED_AT_ONCE", 2)
    monkeypatch.setattr(pending, "TOPICS_MAX", topics_max)
    async with running("timers") as broker:
        for key, seconds, topic in zip("eabcdf", (9, 5, 5, 5, 7, 9), "TTUTVT", strict=True):
            timer(broker, seconds, topic=topic, UNIQ_KEY=key)
        await recall(broker, timer(broker, 6))
        assert [await list_ids(broker, count=n) for n in (-1, 1, 3, 9)] == ["", "a", "abc", "abcd"]
        last = (await ask_list(broker, count=2)).timers[-1]
        after = {"afterDueMs": last.due_ms, "afterOffset": last.offset}
        assert await list_ids(broker, count=9, **after) == "cdef"
        assert [await list_ids(broker, count=9, topic=one) for one in "TUW"] == ["acef", "b", ""]
        assert (await ask_list(broker, topic="T")).pending == {"T": 4}
        others = {"(other)": 2} if topics_max == 3 else {"U": 1, "V": 1}
        assert (await ask_list(broker)).pending == {"T": 4, **others}


async def test_timers_that_were_sent_in_a_row_are_read_together(autojump_clock):
    async with running("timers") as broker:
        for key in "abcdef":
            timer(broker, 50, UNIQ_KEY=key)
        await broker.parts.timers.catch_up()
        with mock.patch.object(
            StoreReader, "get_nowait", autospec=True, side_effect=StoreReader.get_nowait
        ) as read:
            assert await list_ids(broker, count=5) == "abcde"
        assert [call.kwargs["count_max"] for call in read.call_args_list] == [5]


async def test_large_timers_that_need_several_reads_are_all_listed(autojump_clock, monkeypatch):
    monkeypatch.setattr(tracker, "BYTES_AT_ONCE", 1)
    async with running("timers") as broker:
        for key, seconds in zip("cab", (9, 5, 7), strict=True):
            timer(broker, seconds, UNIQ_KEY=key)
        assert await list_ids(broker, count=9) == "abc"


async def test_key_finds_only_timers_that_will_be_delivered(autojump_clock):
    async with running("timers") as broker:
        timer(broker, 1, UNIQ_KEY="delivered", KEYS="k")
        await recall(broker, timer(broker, 50, UNIQ_KEY="recalled", KEYS="k"))
        timer(broker, 50, UNIQ_KEY="a", KEYS="k")
        timer(broker, 50, topic="U", UNIQ_KEY="b", KEYS="k")
        timer(broker, 50, UNIQ_KEY="c", KEYS="other")
        await trio.sleep(3)
        assert sorted(await list_ids(broker, count=9, key="k")) == ["a", "b"]
        assert len(await list_ids(broker, count=1, key="k")) == 1
        assert await list_ids(broker, count=9, key="k", topic="U") == "b"
        for key in ("recalled", "delivered"):
            assert await list_ids(broker, count=9, key=key) == ""
        assert await list_ids(broker, count=-1, key="k") == ""


async def test_list_is_refused_while_the_newest_timers_are_not_confirmed(autojump_clock):
    async with running("timers") as broker:
        broker.store.bound = broker.store.log.max_offset
        timer(broker, 50)
        began = trio.current_time()
        response = await broker.ask_later(RequestCode.LIST_TIMERS, {"count": 1})
        assert response.code == ResponseCode.SYSTEM_BUSY
        assert trio.current_time() - began == service.CATCH_UP_S


async def test_apaches_slave_learns_the_first_second_that_is_not_done(autojump_clock):
    async with running("timers") as broker:
        set_clock_to_the_start(broker)

        async def ask_progress():
            await broker.parts.timers.catch_up()
            return apache_files.reached_of(broker.ask(RequestCode.GET_TIMER_CHECK_POINT).body)

        timer(broker, 1)
        await trio.sleep(3.5)
        assert await ask_progress() == DoneBefore(START_S + 3, 0, 1)
        timer(broker, 50)
        assert await ask_progress() == DoneBefore(START_S + 3, 0, 2)
        broker.parts.role.is_master = lambda: False
        stored(broker, b"late", -9)
        assert await ask_progress() == DoneBefore(START_S - 9, 0, 3)
        assert (await ask_list(broker)).late_ms == pytest.approx(11_500, abs=1)

        now_ms = broker.clock.wall_ms()
        assert msgspec.json.decode(broker.ask(RequestCode.GET_TIMER_METRICS).body) == {
            "dataVersion": {"counter": now_ms, "stateVersion": 0, "timestamp": now_ms},
            "timingCount": {"T": {"count": 2, "timeStamp": now_ms}},
        }


@pytest.mark.parametrize("topics_max", [2, 100], ids=["no named topic", "all named"])
async def test_timers_are_counted_by_topic_and_queue(autojump_clock, monkeypatch, topics_max):
    monkeypatch.setattr(pending, "TOPICS_MAX", topics_max)
    monkeypatch.setattr(pending, "PAGE_CELLS", 2)
    async with running("timers") as broker:
        timers = broker.parts.timers
        assert (await timers.count_of("T", None), timers.cancel("T")) == (0, False)
        for number, (topic, queue_id) in enumerate(["T0", "U0", "T3", "T3", "T1"]):
            stored(broker, b"%d" % number, 50, REAL_TOPIC=topic, REAL_QID=queue_id)
        assert [one.messages for one in timers.counts()] == [5], "none is read yet"
        assert timers.cancel("V")
        await recall(broker, timer(broker, 50))
        asked = [("T", None), ("U", None), ("V", None), ("T", range(1, 4)), ("T", range(1))]
        assert [await timers.count_of(*one) for one in asked] == [4, 1, 0, 3, 1]
        assert [one.messages for one in timers.counts()] == [5]
        assert (timers.cancel("U"), timers.cancel("V")) == (True, topics_max == 2)


async def test_deleted_topic_loses_its_timers_and_a_new_one_of_its_name_keeps_its_own(
    autojump_clock, disk
):
    async with running("persister", "timers", disk=disk) as broker:
        for topic in "TUT":
            timer(broker, 20, b"old", topic=topic)
        await trio.sleep(1)
        timer(broker, 20, b"not read yet")
        deleted = await broker.ask_later(RequestCode.DELETE_TOPIC_IN_BROKER, {"topic": "T"})
        assert deleted.code == 0
        timer(broker, 20, b"new")
        assert (await ask_list(broker)).pending == {"T": 1, "U": 1}
        await trio.sleep(6)
    async with running("persister", "timers", disk=disk) as broker:
        await trio.sleep(25)
        delivered = [[one.body for one in broker.messages(topic)] for topic in "TU"]
        assert (delivered, len(broker.messages(TIMER_TOPIC))) == ([[b"new"], [b"old"]], 5)

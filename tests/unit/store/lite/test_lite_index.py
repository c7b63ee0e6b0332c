"""Tests the index of lite topics: offsets, lists, limits, damage and the logs of other brokers."""

import errno
import random

import msgspec
import pytest
import trio

from broker_trio.model.codes import ResponseCode
from broker_trio.model.errors import Refused
from broker_trio.store.lite.file import LITE_INDEX_PATH
from broker_trio.store.lite.records import (
    CursorChange,
    NamesExpired,
    event_draft,
)
from broker_trio.store.lite.table import LiteLimits
from broker_trio.store.log.read_plan import GetStatus
from tests.sim.store.lite_workload import (
    SMALL_LIMITS,
    LiteWorkload,
    append_foreign,
    expire,
    move_cursors,
    read_all,
    running_lite,
    send,
)
from tests.sim.store.store_workload import ASYNC, SYNC, draft, running

EXPIRING = msgspec.structs.replace(
    ASYNC, retention_hours=0, delete_when_hours=tuple(range(24)), retention_interval_ms=10**9
)


async def list_names(store, after="", count=100, **wanted):
    topics = await store.lite_reader.names_after("chats", after, count, **wanted)
    return [topic.name for topic in topics]


async def count_rows(store, table):
    ((count,),) = await store.lite.follower.file._query(f"SELECT count(*) FROM {table}", {})
    return count


async def fill_and_delete_segments(store):
    for _ in range(8):
        store.appender.append(draft("k", "other", body=bytes(1_500)))
    store.write_out()
    await trio.sleep(0.3)
    assert await store.retention.sweep() > 0
    await trio.sleep(2.5)


async def test_store_without_lite_topics_has_no_file_and_no_listener(disk):
    async with running(disk, ASYNC, stop=True) as store:
        store.appender.append(draft("k"))
        store.write_out()
        assert store.lite.find_nowait("T", "a") is None
        assert await store.lite_reader.names_after("T", "", 10) == []
        assert store.arrivals == []
    assert not disk.exists(LITE_INDEX_PATH)


async def test_offset_is_taken_at_the_append_and_the_message_is_visible_once_confirmed(disk):
    async with running_lite(disk, SYNC) as store:
        announced = []
        store.lite.on_message.append(lambda *key: announced.append(key))
        await store.lite.load("chats", ["a"])
        for body in (b"0", b"1", b"2"):
            store.lite_writer.append(store.appender, draft("k", "chats", body=body), "a")
        store.write_out()
        assert (store.lite.find_nowait("chats", "a"), announced) == (None, [])
        await store.wait_flushed(store.log.max_offset)
        assert announced == [("chats", "a")] * 3
        assert store.lite_reader.get_nowait("chats", "a", 1, count_max=9).count == 2
        assert await read_all(store, "a") == {0: b"0", 1: b"1", 2: b"2"}


async def test_evicted_name_must_be_loaded_and_goes_on_at_its_offset(disk):
    async with running_lite(disk) as store:
        for name in "abcdefghij":
            await send(store, name)
            await trio.sleep(0.1)
        assert store.lite.follower.table.cached_count <= SMALL_LIMITS.names_cached
        with pytest.raises(trio.WouldBlock):
            store.lite.find_nowait("chats", "a")
        await send(store, "a", b"again")
        assert await read_all(store, "a") == {0: b"hello", 1: b"again"}


async def test_load_of_more_names_than_the_cache_holds_keeps_them_all(disk):
    async with running_lite(disk) as store:
        await send(store, "a")
        await store.lite.load("chats", "abcdefghij")
        found = [store.lite.find_nowait("chats", name) is not None for name in "abcdefghij"]
        assert found == [True] + [False] * 9


async def test_expired_name_is_gone_at_the_append_and_begins_again_at_0(disk):
    async with running_lite(disk, SYNC) as store:
        for name in "aaab":
            await send(store, name)
        move_cursors(store, CursorChange("chats", "a", "bots", 1))
        await store.wait_flushed(store.log.max_offset)
        await store.lite.load("chats", "ab")
        reported = []
        store.lite.before_expiry.append(lambda *what: reported.append(what))
        expire(store, ["a", "b"])
        assert (reported, store.lite.find_nowait("chats", "a")) == ([("chats", ["a", "b"])], None)
        store.lite_writer.append(store.appender, draft("k", "chats", body=b"new"), "a")
        store.write_out()
        await store.wait_flushed(store.log.max_offset)
        assert await read_all(store, "a") == {0: b"new"}
        assert (await store.lite.find("chats", "a")).cursors == {}
        totals = store.lite.totals("chats")
        assert (totals.stored, totals.live, totals.expired, totals.expired_unread) == (5, 1, 4, 3)
        bots = totals.of_group("bots")
        assert (bots.stored, bots.passed, bots.expired_unread, bots.expired_passed) == (3, 1, 2, 1)


async def test_skipped_counts_replace_those_of_the_name_and_add_up(disk):
    async with running_lite(disk, stop=True) as store:
        for name in "aaabb":
            await send(store, name)
        for name, count in (("a", 1), ("b", 2), ("a", 3)):
            move_cursors(store, CursorChange("chats", name, "bots", count, {"reset": count}))
    disk.restart()
    async with running_lite(disk) as store:
        assert (await store.lite.find("chats", "a")).skipped_of("bots") == {"reset": 3}
        assert store.lite.totals("chats").of_group("bots").skipped == {"reset": 5}


async def test_many_cursors_are_split_into_records_that_fit_a_segment(disk):
    async with running_lite(disk) as store:
        await send(store, "n299")
        changes = [CursorChange("chats", f"n{number}", "bots", 1) for number in range(300)]
        assert len(store.lite_writer.cursor_drafts(changes)) > 5
        move_cursors(store, *changes)
        assert (await store.lite.find("chats", "n299")).cursors == {"bots": 1}
        assert store.lite.count == 1


async def test_lists_select_by_page_text_and_cursor(disk):
    async with running_lite(disk) as store:
        for name in ("b_1", "a-2", "a-1", "a-1", "a-1", "B", "a-2"):
            await send(store, name)
        move_cursors(
            store, CursorChange("chats", "a-1", "bots", 1), CursorChange("chats", "B", "bots", 1)
        )
        assert await list_names(store, "B", 2) == ["a-1", "a-2"]
        assert await list_names(store, prefix="a-") == ["a-1", "a-2"]
        assert await list_names(store, contains="_") == ["b_1"]
        assert await list_names(store, contains="' OR 1 --\ud800") == []
        assert await list_names(store, group="bots", with_cursor=True) == ["B", "a-1"]
        assert await list_names(store, group="bots", unread_only=True) == ["a-1", "a-2", "b_1"]
        assert await list_names(store, group="nobody", with_cursor=True) == []
        backlog = await store.lite_reader.backlog("chats", "bots", 2, with_cursor=False)
        assert (backlog.messages, backlog.names) == (5, 3)
        assert [topic.name for topic in backlog.largest] == ["a-1", "a-2"]
        assert [topic.name for topic in backlog.oldest] == ["b_1", "a-2"]
        backlog = await store.lite_reader.backlog("chats", "bots", 2, with_cursor=True)
        assert (backlog.messages, backlog.names) == (2, 1)


async def test_offset_by_time_finds_the_first_message_at_or_after_it(disk):
    async with running_lite(disk) as store:
        times = []
        for _ in range(5):
            times.append((await send(store, "a")).store_timestamp_ms)
            await trio.sleep(0.1)
        find = store.lite_reader.offset_by_time
        assert [await find("chats", "a", ms) for ms in times] == [0, 1, 2, 3, 4]
        assert [await find("chats", "a", ms + 1) for ms in times] == [1, 2, 3, 4, 5]
        assert await find("chats", "unknown", 0) == 0
        assert await store.lite_reader.store_time_at("chats", "a", 3) == times[3]
        assert await store.lite_reader.store_time_at("chats", "a", 5) == -1


async def test_new_name_beyond_the_limit_is_refused_even_if_others_are_unconfirmed(disk):
    async with running_lite(disk, msgspec.structs.replace(SYNC, lite_topics_max=2)) as store:
        await store.lite.load("chats", "abc")
        for name in "aba":
            store.lite_writer.append(store.appender, draft("k", "chats"), name)
        end = store.log.max_offset
        with pytest.raises(Refused, match=r"limit of 2 \(store.lite_topics_max\)") as caught:
            store.lite_writer.append(store.appender, draft("k", "chats"), "c")
        assert (caught.value.code, store.log.max_offset) == (ResponseCode.LMQ_QUOTA_EXCEEDED, end)


async def test_apache_s_log_with_dead_letters_and_expired_names_is_indexed(disk):
    """Its dead letter uses up a lite offset, and its expiry leaves no record."""
    async with running(disk, ASYNC, stop=True) as store:
        append_foreign(store, "hole", 0, body=b"0")
        append_foreign(store, "hole", 1, topic="%DLQ%bots")
        append_foreign(store, "hole", 2, body=b"2")
        for offset, body in ((7, b"old"), (8, b"old"), (0, b"new")):
            append_foreign(store, "again", offset, body=body)
        light = draft("k", "chats")
        light.properties += b"INNER_MULTI_DISPATCH\x01%LMQ%x\x02INNER_MULTI_QUEUE_OFFSET\x010\x02"
        store.appender.append(light)
    disk.restart()
    async with running_lite(disk) as store:
        assert await read_all(store, "hole") == {0: b"0", 2: b"2"}
        assert await read_all(store, "again") == {0: b"new"}
        assert await list_names(store) == ["again", "hole"]


async def test_new_index_does_not_read_the_log_before_its_parents_first_message(disk):
    async with running(disk, ASYNC) as store:
        store.appender.append(draft("k", "other"))
        first = append_foreign(store, "a", 0)
        store.lite.start(lambda: ["chats"])
        follower = await store.lite.catch_up()
        assert (follower.saved_offset, store.lite.count) == (first.physical_offset, 1)


async def test_parent_that_was_deleted_without_an_event_loses_its_names(disk):
    async with running_lite(disk, stop=True) as store:
        await send(store, "a")
        await send(store, "a", parent="jobs")
    disk.restart()
    async with running(disk, ASYNC, stop=True) as store:  # as a release without the index
        await store.queues.delete_topic("chats", store.log.max_offset)
    disk.restart()
    async with running_lite(disk) as store:
        await send(store, "a", b"new")
        assert await read_all(store, "a") == {0: b"new"}
        assert await read_all(store, "a", "jobs") == {0: b"hello"}


async def test_retention_deletes_units_and_the_rows_of_deleted_parents(disk):
    async with running_lite(disk, EXPIRING) as store:
        for name in "abcabc":
            await send(store, name)
            await send(store, name, parent="jobs")
        await trio.sleep(0.1)
        store.lite_writer.append_parent_deletion(store.appender, "jobs")
        assert (await count_rows(store, "names"), await count_rows(store, "units")) == (6, 12)
        await fill_and_delete_segments(store)
        assert (await count_rows(store, "names"), await count_rows(store, "units")) == (3, 0)
        got = await store.lite_reader.get("chats", "a", 0, count_max=1)
        assert (got.status, got.next_begin_offset) == (GetStatus.OFFSET_TOO_SMALL, 2)
        await send(store, "a", b"third")
        assert await read_all(store, "a") == {2: b"third"}


async def test_index_that_retention_has_overtaken_keeps_its_offsets(disk):
    async with running_lite(disk, EXPIRING, stop=True) as store:
        await send(store, "a")
    disk.restart()
    async with running(disk, EXPIRING, stop=True) as store:
        await fill_and_delete_segments(store)
    disk.restart()
    async with running_lite(disk, EXPIRING) as store:
        await send(store, "a", b"second")
        assert (await read_all(store, "a"), store.lite.rebuild_count) == ({1: b"second"}, 0)


async def test_cut_below_all_commits_that_can_be_undone_rebuilds_the_index(disk):
    workload = LiteWorkload(random.Random(1))
    limits = msgspec.structs.replace(SMALL_LIMITS, undo_bytes=1)
    async with running_lite(disk, limits=limits) as store:
        await workload.run(store, 10)
        common = store.log.max_offset
        await workload.run(store, 20)
        await trio.sleep(0.1)
        await store.replica().cut(common)
        workload.cut(common)
        await workload.check(store)
        assert (store.lite.rebuild_count, await count_rows(store, "commits")) == (1, 1)


async def test_hidden_records_leave_the_index_until_they_are_confirmed(disk):
    async with running_lite(disk) as store:
        first = await send(store, "a")
        await trio.sleep(0.1)
        await send(store, "a")
        await trio.sleep(0.1)
        await store.replica().hide_from(first.next_physical_offset)
        assert (await store.lite.find("chats", "a")).end == 1
        with pytest.raises(Refused, match="behind the commit log"):
            await send(store, "a")  # it would take the offset of the hidden message
        store.raise_bound(1 << 40)
        await send(store, "a")
        assert list(await read_all(store, "a")) == [0, 1, 2]


@pytest.mark.parametrize("damaged", [b"SQLite format 3", b'{"1":2}', b'"stored":3'])
async def test_damaged_file_is_rebuilt_from_the_log(disk, damaged):
    """The header, a cursor and the totals."""
    async with running_lite(disk, limits=LiteLimits(), stop=True) as store:
        for _ in range(3):
            await send(store, "a")
        move_cursors(store, CursorChange("chats", "a", "bots", 2))
    at = disk.read(LITE_INDEX_PATH).index(damaged) + len(damaged.rstrip(b"}")) - 1
    disk.flip_bit(LITE_INDEX_PATH, at * 8)
    disk.restart()
    async with running_lite(disk) as store:
        topic = await store.lite.find("chats", "a")
        assert (topic.end, topic.cursors, store.lite.totals("chats").stored) == (3, {"bots": 2}, 3)
        assert store.lite.rebuild_count == 1


async def test_unit_that_names_another_message_is_never_delivered(disk):
    async with running_lite(disk, stop=True) as store:
        await send(store, "a", b"for a")
        other = await send(store, "b", b"for b")
        await trio.sleep(0.1)
        update = "UPDATE units SET position = :at"
        await store.lite.follower.file._commit([update], {"at": other.physical_offset})
    disk.restart()
    async with running_lite(disk) as store:
        with pytest.raises(Refused, match="being rebuilt"):
            await read_all(store, "a")
        assert await read_all(store, "a") == {0: b"for a"}


async def test_damaged_records_are_counted_and_do_not_stop_a_rebuild(disk):
    async with running_lite(disk) as store:
        sent = [await send(store, "a", b"%d" % number) for number in range(5)]
        event = store.appender.append(event_draft(NamesExpired("chats", ["zzz"]), 0))
        await send(store, "a", b"5")
        await trio.sleep(0.2)
    segment = "commitlog/" + "0" * 20
    disk.flip_bit(segment, (sent[1].physical_offset + 88) * 8)  # a body
    disk.flip_bit(segment, (sent[3].physical_offset + 4) * 8)  # a magic number
    disk.flip_bit(segment, (event.next_physical_offset - 6) * 8)
    disk.restart()
    disk.unlink(LITE_INDEX_PATH)
    async with running_lite(disk) as store:
        assert await read_all(store, "a") == {0: b"0", 2: b"2", 4: b"4", 5: b"5"}
        assert (store.stats.corrupt_records, store.lite.unreadable_count) == (2, 3)


async def test_full_disk_holds_sends_back_within_the_limits_and_loses_none(disk):
    limits = msgspec.structs.replace(SMALL_LIMITS, appends_waiting=8)
    async with running_lite(disk, limits=limits) as store:
        await send(store, "a")
        disk.faults.fail("write", path=LITE_INDEX_PATH, number=errno.ENOSPC, times=None)
        await trio.sleep(0.2)  # its commit has failed, and the next one comes in a second
        for _ in range(limits.units_unsaved + limits.appends_waiting - 1):
            await send(store, "a")
        with pytest.raises(Refused, match="8 messages behind"):
            await send(store, "a")
        await trio.sleep(2)
        disk.faults.clear()
        assert list(await read_all(store, "a")) == list(range(18))


async def test_failed_write_of_the_file_rebuilds_it_and_does_not_stop_the_store(disk):
    async with running_lite(disk) as store:
        await send(store, "a")
        disk.faults.fail("flush", path=LITE_INDEX_PATH)
        await trio.sleep(0.2)
        await send(store, "a")
        assert (list(await read_all(store, "a")), store.lite.rebuild_count) == ([0, 1], 1)


async def test_log_that_another_release_has_cut_and_written_over_is_recognised(disk):
    """The other record has the offset and the size of the one that the index knows."""
    async with running_lite(disk, stop=True) as store:
        kept = await send(store, "a")
        await trio.sleep(0.1)
        lost = await send(store, "a")
    disk.restart()
    async with running(disk, ASYNC, stop=True) as store:
        await store.replica().cut(kept.next_physical_offset)
        other = append_foreign(store, "b", 0, body=b"other")
        assert other.next_physical_offset == lost.next_physical_offset
    disk.restart()
    async with running_lite(disk) as store:
        assert await read_all(store, "a") == {0: b"hello"}
        assert (await read_all(store, "b"), store.lite.rebuild_count) == ({0: b"other"}, 0)


async def test_undone_commit_leaves_no_unit_that_a_later_message_could_be_read_by(disk):
    async with running_lite(disk) as store:
        kept = await send(store, "a")
        await trio.sleep(0.1)
        await send(store, "a")
        await send(store, "b")
        await trio.sleep(0.1)
        assert await count_rows(store, "units") == 3
        await store.replica().cut(kept.next_physical_offset)
        await store.lite.catch_up()
        assert (await count_rows(store, "units"), store.lite.rebuild_count) == (1, 0)

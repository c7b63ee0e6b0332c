"""Tests that damage to the lite index or to its records skips no message that the log has."""

import pytest
import trio

from broker_trio.model.errors import Refused
from broker_trio.store.lite.file import LITE_INDEX_PATH
from broker_trio.store.lite.log_scan import is_lost
from broker_trio.store.lite.records import CursorChange
from broker_trio.store.lite.scrub import LiteScrub
from broker_trio.store.log.placeholders import LostRecord, encode_placeholder
from tests.sim.store.lite_workload import (
    append_foreign,
    expire,
    move_cursors,
    read_all,
    running_lite,
    send,
)
from tests.unit.store.index_damage import CONFIG, bring_back, delete_old_segments, scrub

BODIES = {number: b"%d" % number * 700 for number in range(5)}
UNIT_DAMAGE = [
    "position = position + 8",
    "position = position + 1000000",
    "position = -1",
    "size = size + 8",
    "size = size - 8",
    "lite_offset = 66",
    "topic = 66",
]
FILE_DAMAGE = {
    "name": lambda disk, path: disk.flip_bit(
        path, disk.read(path).index(b"alice") * 8, hidden=True
    ),
    "zeros": lambda disk, path: disk.zero_range(path, 1024, 512, hidden=True),
    "bad sector": lambda disk, path: disk.break_sectors(path, 0, 1, hidden=True),
    "truncated": lambda disk, path: disk.truncate_file(path, 0),
    "deleted": lambda disk, path: disk.delete_file(path),
}


async def fill(store, name="alice"):
    sent = [await send(store, name, body) for body in BODIES.values()]
    await trio.sleep(0.7)
    return sent


async def damage_unit(store, change):
    await store.lite.follower.file._commit([f"UPDATE units SET {change} WHERE lite_offset = 2"], {})
    store.lite.reopen()
    await store.lite.catch_up()


@pytest.mark.parametrize("kind", FILE_DAMAGE)
async def test_pass_has_a_damaged_file_rebuilt(disk, kind):
    async with running_lite(disk, CONFIG) as store:
        await fill(store)
        assert await scrub(store) == []
        FILE_DAMAGE[kind](disk, LITE_INDEX_PATH)
        assert await scrub(store) == [LITE_INDEX_PATH]
        assert await read_all(store, "alice") == BODIES


async def test_start_has_an_unreadable_file_rebuilt(disk):
    async with running_lite(disk, CONFIG, stop=True) as store:
        await fill(store)
    disk.restart()
    disk.break_sectors(LITE_INDEX_PATH, 0, 1)
    async with running_lite(disk, CONFIG) as store:
        assert await read_all(store, "alice") == BODIES
        assert await scrub(store) == [LITE_INDEX_PATH]


@pytest.mark.parametrize("change", UNIT_DAMAGE)
async def test_flipped_unit_is_found_by_a_reader_and_by_a_pass(disk, change):
    async with running_lite(disk, CONFIG) as store:
        await fill(store)
        await damage_unit(store, change)
        with pytest.raises(Refused, match="being rebuilt"):
            await read_all(store, "alice")
        assert await read_all(store, "alice") == BODIES
        await trio.sleep(0.2)
        await damage_unit(store, change)
        assert await scrub(store) == [LITE_INDEX_PATH] * 2
        assert (store.stats.corrupt_records, store.findings.state.lost_count) == (0, 0)


async def test_lost_message_counts_as_damaged_before_and_after_a_rebuild(disk):
    async with running_lite(disk, CONFIG) as store:
        sent = await fill(store)
        disk.flip_bit(store.log.segments.all[0].path, (sent[1].physical_offset + 300) * 8)
        for rebuild_count in (0, 1):
            await scrub(store)
            got = await store.lite_reader.get("chats", "alice", 1, count_max=9)
            assert (got.count, got.damaged, got.next_begin_offset) == (0, 1, 2)
            assert list(await read_all(store, "alice")) == [0, 2, 3, 4]
            assert store.lite.rebuild_count == rebuild_count
            disk.delete_file(LITE_INDEX_PATH)


async def lose(store, disk, messages):
    for one in messages:
        segment = store.log.segments.find(one.physical_offset)
        disk.flip_bit(segment.path, (one.physical_offset - segment.base + 300) * 8)
    await scrub(store)


async def rebuild(store):
    store.lite.follower.file.report_outdated("as on a new slave")
    await store.lite.catch_up()


@pytest.mark.parametrize("kept_count", [3, 4])
@pytest.mark.parametrize("has_turned_up", [False, True])
async def test_reuse_of_a_lost_offset_keeps_the_earlier_messages(disk, kept_count, has_turned_up):
    async with running_lite(disk, CONFIG) as store:
        sent = await fill(store)
        move_cursors(store, CursorChange("chats", "alice", "slow", 1))
        move_cursors(store, CursorChange("chats", "alice", "fast", 5))
        if not has_turned_up:
            await lose(store, disk, sent[kept_count:])
        append_foreign(store, "alice", kept_count, body=b"new")
        expected = {offset: BODIES[offset] for offset in range(kept_count)} | {kept_count: b"new"}
        for _ in ("as followed", "as rebuilt"):
            assert await read_all(store, "alice") == expected
            topic = await store.lite.find("chats", "alice")
            assert topic.cursors == {"slow": 1, "fast": kept_count}
            totals = store.lite.totals("chats")
            assert (totals.stored, totals.live, totals.expired) == (len(expected), len(expected), 0)
            assert totals.of_group("slow").waiting == kept_count
            assert totals.of_group("fast").waiting == 1
            await trio.sleep(0.7)
            assert LITE_INDEX_PATH not in await scrub(store)
            await rebuild(store)


async def test_cached_unit_of_a_lost_message_does_not_hide_the_new_one(disk):
    async with running_lite(disk, CONFIG) as store:
        sent = await fill(store)
        await lose(store, disk, sent[4:])
        store.lite.reopen()
        assert list(await read_all(store, "alice")) == [0, 1, 2, 3]
        append_foreign(store, "alice", 4, body=b"new")
        await fill(store, "bob")
        await fill(store, "carol")
        assert await read_all(store, "alice") == BODIES | {4: b"new"}


async def test_sweep_that_began_before_a_reuse_does_not_trim_the_new_message(disk):
    async with running_lite(disk, CONFIG) as store:
        await fill(store)
        log_min = store.log.max_offset
        append_foreign(store, "alice", 4, body=b"new")
        topic = await store.lite.find("chats", "alice")
        store.lite.follower.table.trim(("chats", "alice"), topic.id, 5, log_min)
        assert (await read_all(store, "alice")).get(4) == b"new"


async def test_rebuild_learns_of_a_lost_last_message_from_a_cursor(disk):
    async with running_lite(disk, CONFIG) as store:
        sent = await fill(store)
        move_cursors(store, CursorChange("chats", "alice", "bots", 5, {"damaged": 1}))
        await lose(store, disk, sent[4:])
        totals = store.lite.totals("chats")
        await rebuild(store)
        assert store.lite.totals("chats").groups == totals.groups
        got = await store.lite_reader.get("chats", "alice", 4, count_max=9)
        assert (got.damaged, got.next_begin_offset) == (1, 5)
        await send(store, "alice", b"new")
        assert list(await read_all(store, "alice")) == [0, 1, 2, 3, 5]


async def test_record_inside_a_placeholder_is_known_to_be_lost(disk):
    async with running_lite(disk, CONFIG) as store:
        await send(store, "alice", bytes(300))
        begin = store.log.place(1000)
        store.log.stage([encode_placeholder(LostRecord(begin, 1000), 0)], 1000)
        await send(store, "alice")
        found = [await is_lost(store.log, begin + at) for at in (-200, -1, 0, 999, 1000)]
        assert found == [False, False, True, True, False]


@pytest.mark.parametrize("has_seen_them", [True, False])
async def test_segments_that_came_back_have_their_lite_messages(disk, has_seen_them):
    async with running_lite(disk, CONFIG) as store:
        await fill(store)
        await fill(store, "bob")
        move_cursors(store, CursorChange("chats", "alice", "bots", 2))
        expire(store, ["bob"])
        await send(store, "bob", b"new")
        await fill(store, "carol")
        segments = await delete_old_segments(store, disk)
        if not has_seen_them:
            store.lite.follower.file.report_outdated("as on a new slave")
        assert await read_all(store, "alice") == {}
        await bring_back(store, disk, segments, LiteScrub(store.lite, store.log).extend_back)
        assert await read_all(store, "alice") == await read_all(store, "carol") == BODIES
        assert await read_all(store, "bob") == {0: b"new"}
        totals = store.lite.totals("chats")
        assert (totals.live, totals.of_group("bots").waiting) == (11, 3)
        assert store.lite.rebuild_count == (0 if has_seen_them else 2)
        assert store.findings.state.repairs == []

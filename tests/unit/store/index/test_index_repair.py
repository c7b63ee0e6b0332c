"""Tests that damage to the key index is found and repaired, and never makes a query miss."""

import errno
import random

import pytest
import trio

from broker_trio.sim.disk import SimDisk
from broker_trio.sim.disk_faults import Dead
from broker_trio.store.index import index as index_module
from broker_trio.store.index.file_check import find_index_damage
from broker_trio.store.index.journal import INDEX_JOURNAL_PATH
from broker_trio.store.index.rows import rows_of
from broker_trio.store.integrity.checks import ScrubPace
from tests.sim.store.store_workload import arm, draft, reboot, running
from tests.unit.store.index.filled_index import check_found, fill
from tests.unit.store.index_damage import CONFIG, bring_back, delete_old_segments, scrub

ITEMS_AT = 40 + 4 * CONFIG.index_slots
KEY_AT = ITEMS_AT + 5 * 20
TAGS_AT = KEY_AT + 20


def flip(position):
    return lambda disk, path: disk.flip_bit(path, position * 8 + 4, hidden=True)


DAMAGE = {
    "begin time": flip(7),
    "item count": flip(37),
    "slot": flip(43),
    "hash": flip(KEY_AT + 1),
    "hash of tags": flip(TAGS_AT + 1),
    "position": flip(KEY_AT + 11),
    "position of tags": flip(TAGS_AT + 6),
    "seconds": flip(KEY_AT + 15),
    "previous": flip(KEY_AT + 19),
    "zeros": lambda disk, path: disk.zero_range(path, KEY_AT, 512),
    "bad sector": lambda disk, path: disk.break_sectors(path, 0, 1),
    "truncated": lambda disk, path: disk.truncate_file(path, 50),
    "deleted": lambda disk, path: disk.delete_file(path),
}
COARSE = ["zeros", "bad sector", "truncated", "deleted"]


def read_files(disk):
    return {f"index/{name}": disk.read(f"index/{name}") for name in disk.list("index")}


@pytest.mark.parametrize("kind", DAMAGE)
async def test_pass_finds_damage_and_brings_back_the_same_bytes(disk, kind):
    async with running(disk, CONFIG) as store:
        await fill(store)
        files = read_files(disk)
        oldest, _, newest = files
        DAMAGE[kind](disk, oldest)
        assert await scrub(store) == [oldest]
        await trio.sleep(0.5)
        DAMAGE[kind](disk, newest)
        assert await scrub(store) == [oldest, newest]
        await trio.sleep(0.5)
        disk.evict()
        assert read_files(disk) == files


@pytest.mark.parametrize("kind", ["begin time", "item count", *COARSE])
@pytest.mark.parametrize("number", [0, -1])
async def test_start_finds_damage_before_a_query_misses(disk, kind, number):
    async with running(disk, CONFIG, stop=True) as store:
        sent = await fill(store)
    disk.restart()
    path = list(read_files(disk))[number]
    DAMAGE[kind](disk, path)
    disk.evict()
    async with running(disk, CONFIG) as store:
        await check_found(store, sent)
        assert await scrub(store) == [path]


@pytest.mark.parametrize("kind", COARSE)
@pytest.mark.parametrize("action", ["put", "flush", "cut", "query"])
async def test_running_store_survives_damage_to_its_newest_file(disk, kind, action):
    async with running(disk, CONFIG) as store:
        sent = await fill(store)
        path = store.index.files[-1].path
        if action == "flush":
            sent["last"] = store.appender.append(draft("last")).physical_offset
            store.write_out()
            store.index.catch_up()
        DAMAGE[kind](disk, path)
        if action == "put":
            sent |= await fill(store, range(40, 43))
        elif action == "flush":
            await store.index.flush()
        elif action == "cut":
            await store.replica().cut(sent.pop("k39"))
        else:
            await check_found(store, sent)
        assert await scrub(store) == [path]
        await check_found(store, sent)


@pytest.mark.parametrize("kind", ["slot", "bad sector", "truncated", "deleted"])
async def test_start_survives_a_damaged_journal(disk, kind):
    async with running(disk, CONFIG, stop=True) as store:
        sent = await fill(store)
    disk.restart()
    DAMAGE[kind](disk, INDEX_JOURNAL_PATH)
    disk.evict()
    async with running(disk, CONFIG) as store:
        await check_found(store, sent)


async def test_query_says_that_the_index_is_incomplete_while_a_rebuild_lacks_space(disk):
    async with running(disk, CONFIG) as store:
        sent = await fill(store)
        DAMAGE["truncated"](disk, store.index.files[0].path)
        disk.faults.fail("create", path="index/", number=errno.ENOSPC, times=None)
        with pytest.raises(OSError, match="the key index is incomplete"):
            await check_found(store, sent)
        disk.faults.clear()
        await trio.sleep(1)
        await check_found(store, sent)


@pytest.mark.slow
@pytest.mark.parametrize("operation", range(1, 90, 3))
async def test_rebuild_survives_a_power_loss_at_any_operation(operation):
    disk = SimDisk(random.Random(operation))
    try:
        async with running(disk, CONFIG) as store:
            sent = await fill(store)
            DAMAGE["zeros"](disk, store.index.files[0].path)
            arm(disk, operation, power=True)
            await check_found(store, {"k9": sent["k9"]})
            await fill(store, range(40, 50))
    except* Dead:
        pass
    disk.faults.clear()
    reboot(disk, power=True)
    async with running(disk, CONFIG) as store:
        await check_found(store, sent)
        generation = store.index.generation
        await scrub(store)
        assert store.index.generation == generation


async def test_missing_tags_and_repeated_records_are_no_damage(disk, monkeypatch):
    def make_foreign_rows(entries):
        untagged = [
            one._replace(properties=one.properties.partition(b"TAGS")[0]) for one in entries
        ]
        return rows_of(untagged + untagged[-1:])

    monkeypatch.setattr(index_module, "rows_of", make_foreign_rows)
    async with running(disk, CONFIG) as store:
        await fill(store)
        assert (await scrub(store), store.index.key_count) == ([], 41)


async def test_keys_of_lost_records_are_no_damage(disk):
    async with running(disk, CONFIG) as store:
        sent = await fill(store)
        disk.zero_range(store.log.segments.all[0].path, sent["k3"], 600)
        assert (await scrub(store), store.index.key_count) == ([], 80)
        assert store.findings.state.lost_count > 0


async def test_segments_that_came_back_have_their_keys_without_a_finding(disk):
    async with running(disk, CONFIG) as store:
        sent = await fill(store, range(60))
        segments = await delete_old_segments(store, disk)
        assert await store.index.query("T", "k0", 8, 0, 1 << 60) == []
        await bring_back(store, disk, segments, store._index_repair.extend_back)
        await check_found(store, sent)
        assert store.findings.state.repairs == []


async def test_check_of_a_stopped_store_names_the_damaged_file_and_changes_nothing(disk):
    async with running(disk, CONFIG, stop=True) as store:
        await fill(store)
    files = read_files(disk)
    _, middle, _ = files
    DAMAGE["slot"](disk, middle)
    findings = await find_index_damage(disk, CONFIG, ScrubPace(1 << 30))
    assert ([finding.path for finding in findings], read_files(disk)) == ([middle], files)

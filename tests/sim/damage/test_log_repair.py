"""Tests that damage in the commit log is repaired, or costs only the records that it has hit."""

import random
from itertools import count

import msgspec
import pytest
import trio

from broker_trio.model.errors import Refused, StoreCorrupt
from broker_trio.sim.disk_faults import Dead
from broker_trio.store.integrity import findings
from broker_trio.store.integrity.peer import PeerUnavailableError
from broker_trio.store.integrity.scrubber import choose_rate
from broker_trio.store.log.suspects import REQUEST_WAIT_S, repair_wait_s
from tests.sim.damage.repair_rig import (
    CONFIG,
    SEGMENT,
    copy_disk,
    fill_store,
    flip,
    forget_checksums,
    list_lost,
    locate,
    read_log,
    run_pair,
    serve_copy,
    verify,
)
from tests.sim.store.store_workload import (
    arm,
    draft,
    files,
    live,
    new_store,
    nothing,
    reboot,
    running,
)

pytestmark = pytest.mark.medium


AWAY = PeerUnavailableError("the other replica, b:10911, does not respond")
KINDS = ("bit", "zeros", "garbage", "bad sector", "truncate", "delete")
SEEDS = [0, *(pytest.param(seed, marks=pytest.mark.slow) for seed in range(1, 12))]


def damage(filled, kind, rng):
    disk = filled.disk
    near_end = len(filled.log) - 1 - rng.randrange(600)
    near_roll = 2 * SEGMENT - rng.randrange(-600, 3_000)
    offset = rng.choice((rng.randrange(SEGMENT, len(filled.log)), near_end, near_roll))
    path, position = locate(offset)
    if kind == "bit":
        flip(disk, offset)
    elif kind == "zeros":
        disk.zero_range(path, position, min(rng.choice((200, 4_096)), SEGMENT - position))
    elif kind == "garbage":
        disk.open(path).write_at(position - position % 512, rng.randbytes(512))
    elif kind == "bad sector":
        disk.break_sectors(path, position, 1)
    elif kind == "truncate":
        disk.truncate_file(path, position)
    else:
        disk.delete_file(path)


async def read_message(store, span):
    return await store.log.read(span.start, len(span))


@pytest.mark.parametrize("seed", SEEDS)
@pytest.mark.parametrize("kind", KINDS)
async def test_damage_is_repaired_from_the_other_replica(autojump_clock, kind, seed):
    filled = await fill_store(seed)
    async with serve_copy(filled.disk) as peer:
        if seed % 3 == 2:
            await forget_checksums(filled.disk)
        damage(filled, kind, random.Random(f"{kind} {seed}"))
        async with running(filled.disk, CONFIG, peer=peer, stop=True) as store:
            report = await verify(store)
    assert (0, len(filled.log)) == (report.lost_count, report.last.compared_bytes)
    assert report.verified_ms
    assert filled.list_changed(filled.disk) == []


@pytest.mark.parametrize("seed", SEEDS)
@pytest.mark.parametrize("kind", KINDS)
async def test_single_store_loses_and_lists_only_the_damaged_records(autojump_clock, kind, seed):
    filled = await fill_store(seed)
    damage(filled, kind, random.Random(f"{kind} {seed}"))
    if kind == "garbage":
        for path in filled.disk.list_files("commitlog/"):
            await filled.disk.open(path).flush()
    hit = filled.list_changed(filled.disk)
    for lacks_files in (kind in {"truncate", "delete"}, False):
        async with running(filled.disk, CONFIG, accept_damage=lacks_files, stop=True) as store:
            report = await verify(store)
            assert store.log.max_offset == len(filled.log)
        filled.disk.restart()
        assert hit == list_lost(report.findings) == filled.list_changed(filled.disk)
        assert (len(hit), False) == (report.lost_count, report.last.left_damage)


@pytest.mark.slow
async def test_flipped_bit_in_any_byte_of_a_record_costs_that_record_alone(autojump_clock):
    filled = await fill_store(count=12)
    number = min(range(2, 10), key=lambda n: len(filled.spans[n]))
    for offset in filled.spans[number]:
        disk = await copy_disk(filled.disk)
        flip(disk, offset)
        async with running(disk, CONFIG) as store:
            assert [number] == list_lost((await verify(store)).findings), offset
        assert [number] == filled.list_changed(disk), offset


async def test_neighbours_in_one_sector_are_repaired_from_each_other(autojump_clock):
    filled = await fill_store()
    other = await copy_disk(filled.disk)
    border = next(span.stop for span in filled.spans if 100 < span.stop % 512 < 400)
    flip(filled.disk, border - 5)
    flip(other, border + 45)
    async with run_pair(filled.disk, other) as stores:
        for store in stores:
            assert (await verify(store)).lost_count == 0
    assert filled.log == read_log(filled.disk) == read_log(other)


async def test_record_that_both_replicas_have_lost_is_not_called_repaired(autojump_clock):
    filled = await fill_store()
    flip(filled.disk, filled.spans[50].start + 45)
    other = await copy_disk(filled.disk)
    async with run_pair(filled.disk, other) as stores:
        for store in stores:
            report = await verify(store)
            assert (list_lost(report.findings), report.repaired_count) == ([50], 0)
    assert read_log(filled.disk) == read_log(other)


async def test_comparison_corrects_a_property_that_was_damaged_before_it_had_a_checksum(
    autojump_clock,
):
    filled = await fill_store()
    older = await copy_disk(filled.disk)
    await forget_checksums(older)
    flip(older, filled.spans[50].stop - 12)
    async with run_pair(filled.disk, older) as (_, store):
        assert (await verify(store)).last.different_bytes == 0
    assert filled.log == read_log(older)


async def test_difference_that_nothing_decides_is_not_called_verified(autojump_clock):
    filled = await fill_store()
    await forget_checksums(filled.disk)
    other = await copy_disk(filled.disk)
    flip(other, filled.spans[50].start + 45)
    async with run_pair(filled.disk, other) as (one, store):
        await verify(one)
        report = await verify(store)
    assert (report.last.different_bytes, report.verified_ms) == (512, 0)
    assert filled.log == read_log(filled.disk)


async def test_rot_behind_the_page_cache_is_found_and_repaired_from_it(autojump_clock):
    filled = await fill_store()
    async with running(filled.disk, CONFIG) as store:
        flip(filled.disk, 1_000, hidden=True)
        report = await verify(store)
    assert (report.repaired_count, report.lost_count) == (1, 0)
    assert filled.log == read_log(filled.disk)
    (kept,) = files(filled.disk, "damaged").values()
    assert kept[1_000 - 512] == filled.log[1_000] ^ 2


async def test_repair_does_not_prolong_the_retention(autojump_clock):
    filled = await fill_store()
    filled.disk.set_modified(locate(0)[0], 123)
    async with running(filled.disk, CONFIG) as store:
        flip(filled.disk, 1_000, hidden=True)
        await verify(store)
    assert filled.disk.stat(locate(0)[0]).modified_ms == 123


@pytest.mark.parametrize("is_replaced", [True, False])
async def test_deleted_segment_that_is_open_loses_nothing(autojump_clock, is_replaced):
    filled = await fill_store()
    async with running(filled.disk, CONFIG, stop=True) as store:
        path, _ = locate(len(filled.log))
        filled.disk.delete_file(path)
        if is_replaced:
            await filled.disk.replace(path, bytes(SEGMENT))
        at = store.appender.append(draft("n" * 32))
    reboot(filled.disk, power=True)
    assert filled.list_changed(filled.disk) == []
    async with running(filled.disk, CONFIG) as store:
        assert await store.reader.record_at(at.physical_offset)


async def test_request_is_refused_and_nothing_is_lost_while_the_other_replica_is_away(
    autojump_clock,
):
    filled = await fill_store()
    span = filled.spans[50]
    async with serve_copy(filled.disk) as peer, running(filled.disk, CONFIG, peer=peer) as store:
        flip(filled.disk, span.start + 45)
        peer.error = AWAY
        repair_wait_s.set(REQUEST_WAIT_S)
        with pytest.raises(Refused, match="b:10911, does not respond: broker-trio verify"):
            await read_message(store, span)
        report = await verify(store)
        assert (report.verified_ms, report.lost_count) == (0, 0)
        assert 50 in list_lost(report.damaged)
        peer.error = None
        assert filled.log[span.start : span.stop] == await read_message(store, span)
        await trio.sleep(10)
        assert store.integrity.report().verified_ms


async def test_record_that_was_given_up_returns_with_the_other_replica(autojump_clock):
    filled = await fill_store()
    async with serve_copy(filled.disk) as peer, running(filled.disk, CONFIG, peer=peer) as store:
        flip(filled.disk, filled.spans[50].start + 45)
        peer.error = AWAY
        await verify(store)
        report = await verify(store, gives_up=True)
        assert (list_lost(report.findings), report.damaged) == ([50], ())
        peer.error = None
        await trio.sleep(10)
    assert filled.log == read_log(filled.disk)


async def test_segment_that_a_person_puts_back_replaces_its_placeholders(autojump_clock):
    filled = await fill_store()
    path, _ = locate(SEGMENT)
    content = filled.disk.read(path)
    async with running(filled.disk, CONFIG) as store:
        filled.disk.truncate_file(path, 0)
        assert (await verify(store)).lost_count
        await filled.disk.replace(path, content)
        assert not (await verify(store)).last.left_damage
    assert filled.list_changed(filled.disk) == []


async def test_read_of_a_missing_segment_without_checksums_waits_for_it(autojump_clock):
    filled = await fill_store()
    span = filled.spans[250]
    async with serve_copy(filled.disk) as peer:
        await forget_checksums(filled.disk)
        filled.disk.delete_file(locate(span.start)[0])
        async with running(filled.disk, CONFIG, peer=peer) as store:
            assert filled.log[span.start : span.stop] == await read_message(store, span)


async def test_read_behind_the_end_of_a_truncated_file_does_not_look_expired(autojump_clock):
    filled = await fill_store()
    async with running(filled.disk, CONFIG) as store:
        filled.disk.truncate_file(*locate(1_000))
        with pytest.raises(trio.WouldBlock):
            store.log.read_nowait(5_000, 100)


async def test_pass_lists_no_damage_that_it_has_repaired_under_another_range(autojump_clock):
    filled = await fill_store()
    span = filled.spans[50]
    async with serve_copy(filled.disk) as peer, running(filled.disk, CONFIG, peer=peer) as store:
        peer.error = PeerUnavailableError("it does not respond")
        flip(filled.disk, span.start + 45)
        await verify(store)
        with trio.move_on_after(1):
            await store.log.suspects.wait(span.start, span.start + 1, "a bad record")
        assert len(store.log.suspects.list_damaged()) == 2
        peer.error = None
        assert (await verify(store)).damaged == ()
    assert filled.log == read_log(filled.disk)


async def test_records_of_a_diverged_replica_are_not_taken(autojump_clock):
    filled = await fill_store()
    diverged = await fill_store(seed=1)
    flip(filled.disk, 90)
    async with serve_copy(diverged.disk) as peer, running(filled.disk, CONFIG, peer=peer) as store:
        peer.common_end = 0
        assert list_lost((await verify(store)).findings) == [0]
    assert filled.list_changed(filled.disk) == [0]


async def test_start_waits_for_the_other_replica_and_names_it(autojump_clock, nursery):
    filled = await fill_store()
    async with serve_copy(filled.disk) as peer:
        filled.disk.truncate_file(*locate(filled.spans[-5].start))
        peer.error = AWAY
        store = new_store(filled.disk, CONFIG, peer=peer)
        nursery.start_soon(store.run)
        await trio.sleep(30)
        assert store.recovered is None
        assert "b:10911, does not respond" in store.progress.obstacle
        peer.error = None
        await trio.sleep(3)
        assert store.recovered.truncated_to == len(filled.log)
    assert (filled.log, False) == (read_log(filled.disk), peer.has_resigned)


async def test_start_that_gives_up_without_the_other_replica_is_no_longer_in_sync(autojump_clock):
    filled = await fill_store()
    async with serve_copy(filled.disk) as peer:
        filled.disk.truncate_file(*locate(filled.spans[-5].start))
        peer.error = AWAY
        async with running(filled.disk, CONFIG, peer=peer, accept_damage=True) as store:
            assert (store.log.max_offset, peer.has_resigned) == (len(filled.log), True)
            assert list_lost(store.integrity.report().findings) == list(range(395, 400))


async def crash_after_three_more(disk, *, power):
    """Return the first and last of three records that are on disk, and behind the watermarks."""
    async with running(disk, CONFIG) as store:
        await trio.sleep(0.5)
        first, _, last = (store.appender.append(draft(name * 32)) for name in "xyz")
        await store.wait_flushed(last.next_physical_offset)
    reboot(disk, power=power)
    return first, last


async def test_killed_single_store_keeps_the_records_behind_a_damaged_one(autojump_clock):
    disk = (await fill_store()).disk
    first, last = await crash_after_three_more(disk, power=False)
    flip(disk, first.physical_offset + 90)
    async with running(disk, CONFIG) as store:
        assert store.log.max_offset == last.next_physical_offset
        assert list_lost(store.integrity.report().findings) == [400]


@pytest.mark.parametrize("power", [True, False])
@pytest.mark.parametrize("kind", ["bit", "zeros", "truncate", "delete"])
async def test_damage_behind_the_watermarks_is_not_cut_off(autojump_clock, kind, power):
    disk = (await fill_store()).disk
    first, last = await crash_after_three_more(disk, power=power)
    async with serve_copy(disk) as peer:
        if kind == "bit":
            flip(disk, first.physical_offset + 90)
        elif kind == "zeros":
            disk.zero_range(*locate(first.physical_offset), first.size)
        elif kind == "delete":
            disk.delete_file(locate(first.physical_offset)[0])
        else:
            disk.truncate_file(*locate(first.physical_offset))
        recovered = await live(disk, CONFIG, nothing, peer=peer)
    assert recovered.truncated_to == last.next_physical_offset


async def test_single_store_says_how_much_a_missing_segment_holds(autojump_clock):
    filled = await fill_store()
    filled.disk.delete_file(locate(SEGMENT)[0])
    held = sum(span.start // SEGMENT == 1 for span in filled.spans)
    with pytest.raises(StoreCorrupt, match=f"131072 bytes .* {held} known messages"):
        await new_store(filled.disk, CONFIG).run()


@pytest.mark.parametrize("is_old_store", [True, False])
async def test_checksums_of_another_log_are_not_taken_for_damage(autojump_clock, is_old_store):
    """An older release has cut the log and written it again, or a person has replaced it."""
    stale = await fill_store()
    filled = await fill_store(seed=1)
    paths = list(files(stale.disk, "broker_trio/checksums"))
    if is_old_store:
        await forget_checksums(filled.disk)
    else:
        paths.append("broker_trio/watermarks.cbor")
    for path in paths:
        await filled.disk.replace(path, stale.disk.read(path))
    async with running(filled.disk, CONFIG) as store:
        assert (await verify(store)).findings == ()
    assert filled.log == read_log(filled.disk)


async def test_older_store_gets_its_checksums_in_the_background(autojump_clock):
    filled = await fill_store()
    await forget_checksums(filled.disk)
    async with running(filled.disk, CONFIG, stop=True) as store:
        await trio.sleep(10)
    filled.disk.restart()
    flip(filled.disk, filled.spans[50].start + 45)
    async with running(filled.disk, CONFIG) as store:
        assert list_lost((await verify(store)).findings) == [50]


@pytest.mark.parametrize("kind", ["bit", "bad sector", "delete"])
async def test_damaged_checksums_are_rebuilt_and_cost_no_message(autojump_clock, kind):
    filled = await fill_store()
    path = f"broker_trio/checksums/{0:020d}"
    async with running(filled.disk, CONFIG) as store:
        if kind == "bit":
            filled.disk.flip_bit(path, 400)
        elif kind == "bad sector":
            filled.disk.break_sectors(path, 0, 1)
        else:
            filled.disk.delete_file(path)
        await verify(store)
        (finding,) = (await verify(store)).findings
        assert (finding.outcome, finding.path) == ("rebuilt", path)
        flip(filled.disk, 45)
        assert list_lost((await verify(store)).findings) == [0]


async def test_pass_keeps_its_rate_and_resumes_after_a_restart(autojump_clock):
    filled = await fill_store()
    config = msgspec.structs.replace(CONFIG, scrub_interval_s=1, scrub_bytes_per_s=SEGMENT // 10)
    async with running(filled.disk, config, stop=True) as store:
        await trio.sleep(21)
        assert store.integrity.report().last is None
    filled.disk.restart()
    flip(filled.disk, 45)
    flip(filled.disk, filled.spans[-9].start + 45)
    async with running(filled.disk, CONFIG) as store:
        await trio.sleep(10)
        report = store.integrity.report()
    assert (report.last.number, list_lost(report.findings)) == (1, [391])


@pytest.mark.parametrize(("log_gb", "mib_per_s"), [(0, 4), (180, 4), (400, 8), (5_000, 16)])
def test_daily_pass_is_only_as_fast_as_the_log_requires(log_gb, mib_per_s):
    assert mib_per_s == choose_rate(CONFIG, log_gb * 10**9) >> 20


async def test_kept_bytes_stay_within_their_limit(autojump_clock, monkeypatch):
    monkeypatch.setattr(findings, "KEPT_BYTES_MAX", 1_200)
    filled = await fill_store(count=40)
    async with running(filled.disk, CONFIG) as store:
        for sector in range(5):
            flip(filled.disk, sector * 512, hidden=True)
            await verify(store)
    assert [path[-4:] for path in files(filled.disk, "damaged")] == ["1536", "2048"]


@pytest.mark.slow
@pytest.mark.parametrize("power", [True, False])
@pytest.mark.parametrize("has_peer", [True, False])
async def test_crash_at_any_operation_of_a_repair_loses_nothing_more(
    autojump_clock, has_peer, power
):
    filled = await fill_store(count=250)
    async with serve_copy(filled.disk) as other:
        peer = other if has_peer else None
        flip(filled.disk, filled.spans[-20].start + 45)
        filled.disk.zero_range(*locate(60_000), 3_000)
        lost = [] if has_peer else filled.list_changed(filled.disk)
        if has_peer:
            filled.disk.delete_file(locate(0)[0])
        for operation in count(1):
            disk = await copy_disk(filled.disk, operation)
            arm(disk, operation, power=power)
            has_crashed = False
            try:
                await live(disk, CONFIG, verify, peer=peer)
            except* Dead:
                has_crashed = True
            disk.faults.clear()
            disk.restart()
            async with running(disk, CONFIG, peer=peer, stop=True) as store:
                report = await verify(store)
            assert lost == list_lost(report.findings), operation
            reboot(disk, power=True)
            assert lost == filled.list_changed(disk), operation
            if not has_crashed:
                break
    assert operation > 20

"""Checksums of tables and of the checkpoint, and the repair of small files from memory."""

import random

import pytest
import trio

from broker_trio.broker.integrity.inspection import check_small_files
from broker_trio.broker.integrity.remembering_disk import RememberingDisk
from broker_trio.broker.tables.table_checksum import HEAD_BYTES, add_checksum, check_text
from broker_trio.runtime.disk import RealDisk
from broker_trio.runtime.slices import at_once
from broker_trio.sim.disk import SimDisk
from broker_trio.store.recovery.checkpoint import Checkpoint, decode_checkpoint, encode_checkpoint
from broker_trio.wire.tables import decode_consumer_offsets_file

SECOND = 1_800_000_000
WRITTEN_MS = SECOND * 1000
EDITED_MS = WRITTEN_MS + 300
TEXT = b"".join(at_once(add_checksum([b'{"offsetTable":', b'{"T@G":{0:126}}}'], SECOND)))


def flip(data, bit):
    changed = bytearray(data)
    changed[bit // 8] ^= 1 << bit % 8
    return bytes(changed)


def test_no_flipped_bit_changes_a_table():
    for bit in range(len(TEXT) * 8):
        content = check_text(flip(TEXT, bit), modified_ms=WRITTEN_MS, has_offsets=False)
        assert decode_consumer_offsets_file(content.data).offset_table == {"T@G": {0: 126}}
        assert content.problem or bit < HEAD_BYTES * 8


def test_wider_damage_that_leaves_valid_json_is_rejected():
    damaged = TEXT.replace(b":126", b":999")
    assert check_text(damaged, modified_ms=WRITTEN_MS, has_offsets=True).data is None


@pytest.mark.parametrize("edited", [b"{}", TEXT, TEXT.replace(b":126", b":999"), TEXT + b"\n"])
def test_an_edit_or_a_copy_is_no_damage(edited):
    content = check_text(edited, modified_ms=EDITED_MS, has_offsets=True)
    assert (content.data, content.problem) == (edited, "")


def test_one_bit_in_a_file_with_another_time_is_damage_only_in_offsets():
    changed = TEXT.replace(b":126", b":124")
    assert check_text(changed, modified_ms=EDITED_MS, has_offsets=False).data == changed
    assert check_text(changed, modified_ms=EDITED_MS, has_offsets=True).data == TEXT


def test_no_flipped_bit_changes_the_times_of_a_checkpoint():
    checkpoint = Checkpoint(WRITTEN_MS, WRITTEN_MS - 5, WRITTEN_MS - 9)
    for bit in [*range(24 * 8), *range(4060 * 8, 4096 * 8)]:
        assert decode_checkpoint(flip(encode_checkpoint(checkpoint), bit)) == checkpoint


def test_a_checkpoint_that_apache_changed_in_place_is_believed():
    ours = encode_checkpoint(Checkpoint(1000, 1000, 1000))
    theirs = Checkpoint(1001, 1001, 1000)
    assert decode_checkpoint(encode_checkpoint(theirs)[:40] + ours[40:]) == theirs


async def test_a_stopped_store_is_checked_without_a_change(autojump_clock):
    disk = SimDisk(random.Random(1))
    files = {
        "broker_trio/pair.cbor": b"torn",
        "config/consumerOffset.json": TEXT.replace(b":126", b":124"),
        "config/topics.json.bak": b"{}",
    }
    for path, data in files.items():
        await disk.replace(path, data)
    found = {finding.path for finding in check_small_files(disk)}
    assert found == {path.removesuffix(".bak") for path in files}
    assert {path: disk.read(path) for path in disk.list_files()} == files


@pytest.mark.parametrize("is_repair_first", [True, False])
async def test_a_repair_never_undoes_a_save(autojump_clock, is_repair_first):
    disk = RememberingDisk(SimDisk(random.Random(1)))
    await disk.replace("abort", b"old")
    calls = [(disk.rewrite, disk.files["abort"]), (disk.replace, b"new")]
    async with trio.open_nursery() as nursery:
        for call, argument in calls if is_repair_first else reversed(calls):
            nursery.start_soon(call, "abort", argument)
            await trio.testing.wait_all_tasks_blocked()
    assert disk.read("abort") == b"new"
    assert disk.files["abort"].matches(b"new")


async def test_a_repair_never_undoes_a_removal(autojump_clock):
    device = SimDisk(random.Random(1))
    disk = RememberingDisk(device)
    await disk.replace("abort", b"1")
    async with trio.open_nursery() as nursery:
        nursery.start_soon(disk.rewrite, "abort", disk.files["abort"])
        await trio.testing.wait_all_tasks_blocked()
        disk.unlink("abort")
        await disk.sync_directory("")
    assert device.durable("abort") is None


async def test_repairing_a_backup_leaves_its_table_alone_after_a_killed_save(tmp_path):
    disk = RememberingDisk(RealDisk(str(tmp_path)))
    for data in (b"1", b"2"):
        await disk.replace("config/t", data, keep="config/t.bak")
    (tmp_path / "config/t.bak.tmp").hardlink_to(tmp_path / "config/t")
    assert await disk.rewrite("config/t.bak", disk.files["config/t.bak"])
    assert (disk.read("config/t"), disk.read("config/t.bak")) == (b"2", b"1")


async def test_two_tasks_that_see_one_damage_repair_it_once(autojump_clock):
    """The scrubber and the watch for deleted files would each report it."""
    device = SimDisk(random.Random(1))
    disk = RememberingDisk(device)
    await disk.replace("checkpoint", b"content")
    seen = disk.files["checkpoint"]
    device.unlink("checkpoint")
    assert [await disk.rewrite("checkpoint", seen) for _ in range(2)] == [True, False]
    assert await disk.rewrite("checkpoint", disk.files["checkpoint"])
    assert device.read("checkpoint") == b"content"

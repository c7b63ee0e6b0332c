"""A backup in a directory is private, durable and complete, and shares only unchanged pieces."""

import errno
import os
from pathlib import Path
from unittest.mock import Mock

import pytest

from broker_trio.ops.backup.copying import ConfirmedEnd
from broker_trio.ops.backup.directory import pieces, writing
from broker_trio.ops.backup.directory.origins import StoreFamily
from broker_trio.ops.backup.directory.writing import BaseBackup, CopyOptions, DirectoryCopy
from broker_trio.ops.backup.manifest import ManifestFile
from broker_trio.ops.errors import Failure, SafetyRefusal
from broker_trio.store.checksums.files import checksum_path
from broker_trio.store.checksums.pages import ChecksumPage, encode_page
from tests.unit.ops.backup.store_files import LOG, STORE_ID, write


def name_backup(copied, number):
    return copied.root.parent / f"backups/b-20270101T00000{number}Z"


def find_base(copied, **options):
    parent = name_backup(copied, 0).parent
    return writing.find_base(parent, "c", "b", copied.warnings.append, **options)


def take(copied, number=0, base=None, **options):
    copied.verified_from.clear()
    copied.synced.clear()
    options = CopyOptions(base or find_base(copied), piece_bytes=60, **options)
    directory = name_backup(copied, number)
    copy = DirectoryCopy(copied.source, copied, directory, options, copied.warnings.append)
    copy.manifest = copy.run()
    copy.log = b"".join(path.read_bytes() for path in sorted(directory.glob("log/*")))
    return copy


def test_all_is_private_and_on_disk_before_the_manifest(copied, monkeypatch):
    monkeypatch.setattr(pieces, "BLOCK_BYTES", 25)
    directory = name_backup(copied, 0)
    write(directory / "log/left-over", b"!")
    assert take(copied).log == LOG[:150]
    *before, (manifest, _), (last, _) = copied.synced
    parts = [path for path in directory.rglob("*") if path.name != "manifest.json"]
    assert sorted(before) == sorted((path.name, path.stat().st_size) for path in parts)
    assert (manifest, last) == ("manifest.json.part", directory.name)
    take(copied, 1)
    modes = {path.stat().st_mode & 0o777 for path in directory.parent.rglob("*") if path.is_dir()}
    assert (modes, copied.warnings) == ({0o700}, [])
    assert not (directory / "about/scheduled_by").exists()


@pytest.mark.parametrize(
    ("change", "repairs", "copied_bytes", "verified_from"),
    [
        ({}, 0, 0, []),
        ({"end": 255}, 0, 55, [200]),
        ({"epoch": (2, STORE_ID)}, 0, 40, [160]),
        ({"epoch": (2, STORE_ID)}, 1, 40, [160]),
        ({}, 1, 40, [160]),
        ({}, None, 40, []),
    ],
)
def test_bytes_are_compared_only_if_they_may_have_changed(
    copied, change, repairs, copied_bytes, verified_from
):
    take(copied)
    assert copied.verified_from == [100]
    write(copied.segment(100), LOG[:99] + b"!")
    copied.confirmed, copied.repairs = copied.confirmed._replace(**change), repairs
    assert (take(copied, 1).copied_bytes, copied.verified_from) == (copied_bytes, verified_from)
    assert len(copied.warnings) == (repairs is None)


def write_checksums(copied, *, newest_end=300, is_adopted=False):
    for base, end in ((100, 200), (200, newest_end)):
        data = LOG[base - 100 : end - 100]
        page = ChecksumPage(base, base).extend(data, is_adopted=is_adopted)
        write(copied.root / checksum_path(base), encode_page(page))


def repair_when_verified(copied):
    verify = copied.verify

    def repair(offset):
        write(copied.segment(100), LOG[:100])
        write(copied.segment(200), LOG[100:])
        copied.repairs += 1
        return verify(offset)

    copied.verify = repair


def test_log_that_matches_its_checksums_costs_the_replica_no_pass(copied, monkeypatch):
    monkeypatch.setattr(pieces, "BLOCK_BYTES", 25)
    write_checksums(copied)
    copy = take(copied)
    assert (copy.log, copy.manifest["source_repairs"], copied.verified_from) == (LOG[:150], 0, [])


@pytest.mark.parametrize("offset", [100, 199, 200, 249])
def test_damaged_byte_is_repaired_before_it_is_copied(copied, offset):
    write_checksums(copied)
    base = offset - offset % 100
    damaged = bytearray(copied.segment(base).read_bytes())
    damaged[offset - base] ^= 1
    write(copied.segment(base), damaged)
    repair_when_verified(copied)
    copy = take(copied)
    assert (copy.log, copy.copied_bytes, copied.verified_from) == (LOG[:150], 150, [base])
    assert copy.manifest["source_repairs"] == 1


@pytest.mark.parametrize("doubt", ["adopted", "missing", "lost message", "read error"])
def test_replica_verifies_what_its_checksums_do_not_prove(copied, monkeypatch, doubt):
    monkeypatch.setattr(pieces, "CHECKSUM_POLL_S", 0)
    write_checksums(copied, is_adopted=doubt == "adopted")
    copied.lost_count = int(doubt == "lost message")
    if doubt == "missing":
        (copied.root / checksum_path(100)).unlink()
    read = os.pread

    def read_bad_sector(handle, size, position):
        is_log = "commitlog" in os.readlink(f"/proc/self/fd/{handle}")
        if doubt == "read error" and is_log and not copied.verified_from:
            raise OSError(errno.EIO, "a bad sector")
        return read(handle, size, position)

    monkeypatch.setattr(os, "pread", read_bad_sector)
    assert (take(copied).log, copied.verified_from) == (LOG[:150], [100])


def test_copy_waits_for_the_checksums_of_the_newest_bytes(copied, monkeypatch):
    write_checksums(copied, newest_end=249)
    monkeypatch.setattr("time.sleep", lambda _s: write_checksums(copied))
    assert (take(copied).log, copied.verified_from) == (LOG[:150], [])


def test_damage_in_an_unverified_base_is_not_passed_on(copied):
    write_checksums(copied)
    write(copied.segment(100), b"!" + LOG[1:100])
    copied.repairs = None
    take(copied)
    copied.repairs = 0
    repair_when_verified(copied)
    assert take(copied, 1).log == LOG[:150]


def test_half_written_piece_is_removed_if_the_base_has_it_after_the_repair(copied):
    write_checksums(copied)
    take(copied)
    copied.confirmed = copied.confirmed._replace(epoch=(2, STORE_ID))
    write(copied.segment(100), b"!" + LOG[1:100])
    repair_when_verified(copied)
    assert take(copied, 1, links=False).copied_bytes == 0
    assert list(name_backup(copied, 1).glob("log/*")) == []


def test_single_broker_has_no_epoch_that_vouches_for_its_base(copied):
    copied.confirmed = ConfirmedEnd(250)
    take(copied)
    write(copied.segment(100), LOG[:99] + b"!")
    copied.found = (Mock(outcome="repaired"),)
    assert take(copied, 1).copied_bytes == 40
    assert "now repaired" in copied.warnings[0]


def test_dry_run_neither_verifies_nor_writes(copied):
    for number, size in enumerate((150, 0)):
        assert (take(copied, number, dry_run=True).copied_bytes, copied.verified_from) == (size, [])
        assert not name_backup(copied, number).exists()
        take(copied, number)


def test_pieces_are_copied_where_the_file_system_has_no_links(copied, monkeypatch):
    take(copied)
    monkeypatch.setattr(Path, "hardlink_to", Mock(side_effect=PermissionError))
    assert take(copied, 1).log == LOG[:150]
    assert (f"{100:020d}", 60) in copied.synced
    assert take(copied, 2, links=False).log == b""


def test_segment_that_retention_has_just_deleted_takes_the_older_ones_along(copied):
    copied.segment(200).unlink()
    copied.segment(200).symlink_to("deleted")
    manifest = take(copied).manifest
    assert (manifest["begin"], manifest["end"], manifest["segment_bytes"]) == (250, 250, 0)


def test_segment_that_shrinks_during_the_copy_fails_it(copied):
    verify = copied.verify
    copied.verify = lambda offset: write(copied.segment(200), b"short") or verify(offset)
    with pytest.raises(Failure, match="ends at 5"):
        take(copied)


@pytest.mark.parametrize(
    ("is_scheduled", "margin", "variable"),
    [(False, 0, "backup_folder"), (True, 200, "broker_backup_dir")],
)
def test_copy_needs_room_and_a_schedule_spares_a_fifth(copied, is_scheduled, margin, variable):
    copied.usage.free = 150 + (64 << 20) + margin - 1
    with pytest.raises(Failure, match="MiB free") as raised:
        take(copied, is_scheduled=is_scheduled)
    assert variable in raised.value.advice
    copied.usage.free += 1
    assert take(copied, is_scheduled=is_scheduled).log


def test_base_is_the_newest_readable_backup_and_is_checked_as_far_as_asked(copied):
    for number in range(3):
        take(copied, number)
    write(name_backup(copied, 2) / "manifest.json", b"damaged")
    assert find_base(copied).folder == str(name_backup(copied, 1))
    assert "cannot be restored" in copied.warnings[0]
    for piece in name_backup(copied, 1).glob("log/*"):
        piece.write_bytes(bytes(piece.stat().st_size))
    assert [len(find_base(copied, checked_max=n).damaged) for n in (None, 1, 9)] == [3, 1, 3]
    assert not writing.is_named_after("kept", "b")


def test_older_of_two_clusters_goes_on_with_a_warning(copied):
    def family(store, created_ms):
        stores = frozenset([store])
        return StoreFamily(stores=stores, created_ms=created_ms, last_seen_ms=9, backups=("x",))

    take(copied, base=BaseBackup(families=[family(STORE_ID, 5), family("rival", 5)]))
    assert "another cluster" in copied.warnings[0]
    with pytest.raises(SafetyRefusal):
        take(copied, base=BaseBackup(families=[family(STORE_ID, 5), family("rival", 4)]))


def test_piece_has_32_mib_as_in_the_backups_of_earlier_releases(copied):
    size = 32 << 20
    copied.segment(100).unlink()
    os.truncate(copied.segment(200), size + 5)
    copied.confirmed = copied.confirmed._replace(end=200 + size + 5)
    piece = ManifestFile(f"log/{200:020d}", size, "")
    base = BaseBackup(store_id=STORE_ID, epoch=(1, STORE_ID), pieces={piece.path: piece})
    copy = DirectoryCopy(copied.source, None, copied.root, CopyOptions(base, dry_run=True), None)
    copy.run()
    assert copy.copied_bytes == 5


def test_short_segment_fails_the_copy(copied):
    write(copied.segment(100), LOG[:99])
    with pytest.raises(Failure, match="lacked 1 bytes"):
        take(copied)


def test_log_from_offset_zero_is_verified_once_and_is_no_base_for_others(copied):
    write(copied.segment(0), LOG[:100])
    take(copied)
    assert copied.verified_from == [0]
    for names in (("other", "b"), ("c", "other")):
        assert writing.find_base(name_backup(copied, 0).parent, *names, None) == BaseBackup()

"""A restore writes a whole store or none, resumes, and gives up only what it is allowed to."""

import json
from itertools import pairwise
from pathlib import Path

import pytest

from broker_trio.ops.backup import reading, store_writer
from broker_trio.ops.backup.manifest import BackupDamaged, BackupManifest, describe_file
from broker_trio.ops.backup.reading import Backup, BackupEntry, OtherCluster, format_time
from broker_trio.ops.backup.restored import (
    MARKER,
    UNFINISHED,
    find_obstacle,
    is_restored,
    read_marker,
)
from broker_trio.ops.backup.store_writer import lock_directory, sync
from broker_trio.ops.errors import Failure, SafetyRefusal
from broker_trio.store.integrity.copies import pad_filler
from broker_trio.store.log.commit_log import FILLER_BYTES
from broker_trio.store.log.placeholders import PLACEHOLDER_BYTES_MIN, is_placeholder
from broker_trio.wire.records.record import check_record

SEGMENT = 1_000
BEGIN = 3_000
TABLES = {"config/topics.json": b"{}", "broker_trio/deletions.cbor": b"\xa0", "about/pair": b"?"}


@pytest.fixture(autouse=True)
def synced(monkeypatch):
    paths = []
    monkeypatch.setattr(store_writer, "sync", paths.append)
    return paths


class Saved:
    """A backup whose log is cut at `cuts`, counted from its beginning."""

    def __init__(self, cuts=(0, 600, 1_400, 2_000, 2_500), lineage=0, tables=TABLES, salt=0):
        self.log = bytes((at + salt) % 251 + 1 for at in range(cuts[-1]))
        self.contents = {
            f"log/{BEGIN + begin:020d}": self.log[begin:end] for begin, end in pairwise(cuts)
        } | tables
        files = [describe_file(*one) for one in self.contents.items()]
        ends = {"begin": BEGIN, "end": BEGIN + cuts[-1]}
        manifest = BackupManifest(1, "c", "b", **ends, segment_bytes=SEGMENT, files=files)
        entry = BackupEntry(broker="b", name="b-1", time_ms=5, **ends, lineage=lineage)
        self.backup = Backup(entry, manifest, "digest", self.fetch)
        self.pieces = manifest.pieces
        self.fetched = []

    def read(self, file):
        return self.contents[file.path]

    def fetch(self, file):
        self.fetched.append(file.path)
        return self.read(file)

    def damage(self, file):
        self.contents[file.path] = b"!" * file.size

    def interrupt(self, data, after_bytes):
        """Its reads ahead may end later, so they are not counted."""

        def report(done_bytes, _total_bytes):
            if done_bytes >= after_bytes:
                raise KeyboardInterrupt

        uncounted = Backup(self.backup.entry, self.backup.manifest, "digest", self.read)
        with pytest.raises(KeyboardInterrupt):
            uncounted.write_store(data, report)


def read_log(data):
    return b"".join(path.read_bytes() for path in sorted(data.glob("commitlog/*")))


def list_files(data):
    return sorted(path.relative_to(data).as_posix() for path in data.rglob("*") if path.is_file())


def test_store_has_whole_segments_its_tables_and_a_marker(tmp_path, synced):
    saved, data, progress = Saved(), tmp_path / "new/store", []
    assert saved.backup.write_store(data, lambda *one: progress.append(one)) == []
    assert read_log(data) == saved.log + bytes(500)
    segments = [f"commitlog/{base:020d}" for base in (3_000, 4_000, 5_000)]
    assert list_files(data) == [
        "broker_trio/deletions.cbor",
        *segments,
        "config/topics.json",
        MARKER,
    ]
    assert (data / "config/topics.json").read_bytes() == b"{}"
    assert progress == [(done, 2_504) for done in (600, 1_400, 2_000, 2_500, 2_502, 2_503, 2_504)]
    marker = read_marker(data)
    assert (marker["backup"], marker["broker"], marker["end"]) == ("b-1", "b", 5_500)
    assert (is_restored(data, "digest"), is_restored(data, "other")) == (True, False)
    assert not (data / UNFINISHED).exists()

    written = list(data.rglob("*"))
    assert {(path.is_dir(), path.stat().st_mode & 0o777) for path in written} == {
        (True, 0o750),
        (False, 0o640),
    }
    assert set(synced[:-2]) == {data / UNFINISHED / path.relative_to(data) for path in written}
    assert synced[-2:] == [data / UNFINISHED, data]


def test_empty_backup_gives_a_store_with_its_directories(tmp_path):
    Saved(cuts=(0,), tables={}).backup.write_store(tmp_path)
    assert sorted(path.name for path in tmp_path.iterdir()) == ["commitlog", "config", MARKER]


@pytest.mark.parametrize("owner", ["", "broker"])
def test_every_file_goes_to_the_owner_if_one_is_named(tmp_path, monkeypatch, owner):
    changed = []
    monkeypatch.setattr(store_writer.shutil, "chown", lambda *one: changed.append(one[1:]))
    Saved().backup.write_store(tmp_path, owner=owner)
    assert changed == [(owner, owner)] * (len(list(tmp_path.rglob("*"))) if owner else 0)


def test_sync_reaches_the_disk_and_leaves_no_descriptor(tmp_path, monkeypatch):
    handles = []
    monkeypatch.setattr(store_writer.os, "fsync", handles.append)
    sync(tmp_path)
    (handle,) = handles
    with pytest.raises(OSError, match="Bad file descriptor"):
        store_writer.os.fstat(handle)


def test_second_restore_into_a_directory_is_refused_until_the_first_has_ended(tmp_path):
    with lock_directory(tmp_path, ""), pytest.raises(Failure) as refusal:
        Saved().backup.write_store(tmp_path)
    assert f"cannot write {tmp_path}: another restore is still writing" in str(refusal.value)
    Saved().backup.write_store(tmp_path)
    with pytest.raises(SafetyRefusal, match="has a store"):
        Saved().backup.write_store(tmp_path)


def test_error_of_the_disk_names_the_file_or_else_the_directory(tmp_path, monkeypatch):
    (tmp_path / UNFINISHED).touch()
    with pytest.raises(Failure, match=f"cannot write {tmp_path / UNFINISHED}: File exists"):
        Saved().backup.write_store(tmp_path)

    def fail(_path):
        raise OSError(5, "broken")

    monkeypatch.setattr(store_writer, "sync", fail)
    with pytest.raises(Failure, match=f"cannot write {tmp_path}/other: broken"):
        Saved().backup.write_store(tmp_path / "other")


def test_resumed_restore_fetches_only_the_missing_pieces_and_the_tables(tmp_path):
    saved, progress = Saved(), []
    saved.interrupt(tmp_path, 1_400)
    assert (find_obstacle(tmp_path), is_restored(tmp_path, "digest")) == ("", False)
    assert (tmp_path / UNFINISHED).stat().st_mode & 0o007 == 0
    saved.backup.write_store(tmp_path, lambda done, _total: progress.append(done))
    assert sorted(saved.fetched) == sorted(list(saved.contents)[2:])
    assert progress[:3] == [600, 1_400, 2_000]
    assert read_log(tmp_path) == saved.log + bytes(500)


@pytest.mark.parametrize("salt", [0, 7], ids=["the same log", "another log"])
def test_restore_keeps_nothing_else_of_an_interrupted_one(tmp_path, salt):
    Saved().interrupt(tmp_path, 2_503)
    for stray in ("stray", f"{2_000:020d}"):
        (tmp_path / UNFINISHED / "commitlog" / stray).touch()
    shorter = Saved(cuts=(0, 600, 1_200), tables={}, salt=salt)
    shorter.backup.write_store(tmp_path)
    assert read_log(tmp_path) == shorter.log + bytes(800)
    assert len(list_files(tmp_path)) == 3
    assert len(shorter.fetched) == (2 if salt else 0)


def test_restore_that_was_interrupted_while_it_moved_the_store_goes_on(tmp_path, monkeypatch):
    saved, rename = Saved(), Path.rename

    def rename_but_the_marker(path, target):
        if path.name == MARKER:
            raise KeyboardInterrupt
        return rename(path, target)

    with monkeypatch.context() as patch:
        patch.setattr(Path, "rename", rename_but_the_marker)
        with pytest.raises(KeyboardInterrupt):
            saved.backup.write_store(tmp_path)
    assert ((tmp_path / "commitlog").exists(), is_restored(tmp_path, "digest")) == (True, False)
    saved.fetched.clear()
    saved.interrupt(tmp_path, 1)
    assert not (tmp_path / UNFINISHED / MARKER).exists()
    saved.backup.write_store(tmp_path)
    assert (set(saved.fetched), read_log(tmp_path)) == (set(TABLES), saved.log + bytes(500))


@pytest.mark.parametrize("text", [None, "{", "[1]", "[" * 100_000])
def test_unreadable_marker_names_no_backup(tmp_path, text):
    if text is not None:
        (tmp_path / MARKER).write_text(text)
    assert read_marker(tmp_path) == {}


def test_marker_without_a_store_is_no_restore(tmp_path):
    (tmp_path / MARKER).write_text(json.dumps({"manifest_sha256": "digest"}))
    assert not is_restored(tmp_path, "digest")


@pytest.mark.parametrize(("index", "accept_loss"), [(1, False), (-2, False), (-2, True)])
def test_damage_fails_a_restore_unless_it_is_an_accepted_piece(tmp_path, index, accept_loss):
    saved = Saved()
    saved.damage(saved.backup.manifest.files[index])
    with pytest.raises(BackupDamaged, match="does not match its sha256"):
        saved.backup.write_store(tmp_path, **({"accept_loss": True} if accept_loss else {}))
    assert [path.name for path in tmp_path.iterdir()] == [UNFINISHED]


def test_damaged_piece_of_a_directory_is_restored_as_it_is(tmp_path):
    saved = Saved()
    saved.damage(saved.pieces[0])
    saved.damage(saved.pieces[2])
    assert saved.backup.write_store(tmp_path, accept_loss=True) == saved.pieces[0:3:2]
    assert read_log(tmp_path)[:1_401] == b"!" * 600 + saved.log[600:1_400] + b"!"


SMALLEST = PLACEHOLDER_BYTES_MIN


@pytest.mark.parametrize(
    ("begin", "end", "sizes", "filler"),
    [
        (100, 499, [399], 0),
        (100, 500, [200, 200], 0),
        (100, 850, [200, 200, 350], 0),
        (100, 100 + SMALLEST, [SMALLEST], 0),
        (700, 1_000, [300 - FILLER_BYTES], FILLER_BYTES),
        (1_000 - SMALLEST - FILLER_BYTES, 1_000, [SMALLEST], FILLER_BYTES),
        (1_001 - SMALLEST - FILLER_BYTES, 1_000, [], SMALLEST + FILLER_BYTES - 1),
    ],
)
def test_lost_piece_of_a_bucket_becomes_placeholders_that_fill_its_range(
    tmp_path, monkeypatch, begin, end, sizes, filler
):
    monkeypatch.setattr(reading, "PLACEHOLDER_BYTES", 200)
    saved = Saved(cuts=(0, begin, end, end + 100), lineage=1)
    saved.damage(saved.pieces[1])
    assert saved.backup.write_store(tmp_path, accept_loss=True) == [saved.pieces[1]]
    log, at = read_log(tmp_path), begin
    for size in sizes:
        assert int.from_bytes(log[at : at + 4]) == size
        assert is_placeholder(check_record(log[at : at + size], 0, BEGIN + at, verify_crc=True))
        at += size
    assert log[at : end + 100] == (pad_filler(filler) if filler else b"") + saved.log[end:]


def test_backup_whose_pieces_leave_a_gap_is_not_opened():
    backup = Saved().backup
    backup.manifest.files.pop(1)
    with pytest.raises(BackupDamaged, match="do not add up"):
        Backup(backup.entry, backup.manifest, "", bytes)


@pytest.mark.parametrize(("ratio", "at_once"), [(1, 4), (0.2, 2), (0.19, 1), (0, 1)])
def test_files_are_read_side_by_side_within_a_count_and_a_size(
    tmp_path, monkeypatch, ratio, at_once
):
    monkeypatch.setattr(reading, "READ_AHEAD_RATIO", ratio)
    saved, begun, ahead = Saved(cuts=range(0, 1_001, 100), tables={}), [], []

    def start(read, deliver, start=reading.trio.lowlevel.start_thread_soon):
        begun.append(read)
        start(read, deliver)

    monkeypatch.setattr(reading.trio.lowlevel, "start_thread_soon", start)
    saved.backup.write_store(tmp_path, lambda done, _: ahead.append(len(begun) - done // 100 + 1))
    assert ahead[:5] == [at_once] * 5


@pytest.mark.parametrize(("time_ms", "second"), [(1_000, 1), (1_001, 2), (1_999, 2)])
def test_printed_time_is_not_before_its_backup(time_ms, second):
    assert format_time(time_ms) == f"1970-01-01T00:00:0{second}Z"


def test_backup_of_another_cluster_names_both():
    assert "b-1 is of cluster x, not of a or c" in str(OtherCluster("b-1", ["x"], {"c", "a"}))

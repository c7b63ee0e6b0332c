"""A backup with a wrong manifest or object gives its true log or a `Failure`.

Forged objects are encrypted with the right key, as a faulty or later release would write them.
"""

import hashlib
import random
import shutil
import tracemalloc
import zlib
from dataclasses import asdict
from functools import partial
from unittest.mock import AsyncMock

import msgspec
import pytest
import trio

from broker_trio.ops.backup import restored, store_writer
from broker_trio.ops.backup.bucket.layout import BucketBackups, Lineage
from broker_trio.ops.backup.bucket.settings import BucketSettings, load_settings
from broker_trio.ops.backup.cluster_state import ACCOUNTS_PATH, KEY_VALUES_PATH, apply_cluster_files
from broker_trio.ops.backup.directory.writing import find_base
from broker_trio.ops.backup.locations import open_backups
from broker_trio.ops.backup.manifest import (
    MANIFEST,
    BackupDamaged,
    BackupManifest,
    PieceList,
    PieceListLink,
    describe_file,
)
from broker_trio.ops.backup.reading import format_time
from broker_trio.ops.backup.recovery import choose_backup, plan_recovery
from broker_trio.ops.errors import Failure
from broker_trio.ops.integrity.directory import verify_directory
from tests.fuzz.mutate import forge, hunt, mutate, survives
from tests.memory_bucket import MemoryObjects
from tests.s3 import BUCKET, SECRETS
from tests.seeds import short_and_long
from tests.unit.cli.backup.backups import LONG_AGO_MS, SEGMENT, MadeLog

SETTINGS = BucketSettings(endpoint="http://127.0.0.1", bucket=BUCKET, prefix="p", **SECRETS)
LOG = random.Random(0).randbytes(600)
CONTENTS = {f"log/{at:020d}": LOG[at : at + 200] for at in (0, 200, 400)}
CONTENTS["config/topics.json"] = b"{}"
FILES = [describe_file(path, data) for path, data in CONTENTS.items()]
OLDER = PieceList(FILES[:2], earlier=None)
NESTED = b'{"a":' + b"[" * 100_000


def forge_json(rng, value):
    return forge(rng, msgspec.to_builtins(value), msgspec.json.encode)


@pytest.fixture(autouse=True)
def _skip_fsyncs(monkeypatch):
    monkeypatch.setattr(store_writer, "sync", lambda _path: None)


def restore(backups, parent, log):
    """Raises `Failure`. Whatever happens, nothing is written beside the data directory."""
    data = parent / "data"
    data.mkdir(parents=True)
    try:
        backup = choose_backup(backups, "broker-a", at_ms=None)
        format_time(backup.entry.time_ms)
        backup.write_store(data)
        written = b""
        for path in sorted(data.glob("commitlog/*")):
            with path.open("rb") as segment:
                written += segment.read(len(log))
        assert written.startswith(log[backup.manifest.begin : backup.manifest.end])
    finally:
        shutil.rmtree(data)
        assert not list(parent.iterdir())


# -- in a bucket ----------------------------------------------------------------------------------


@pytest.fixture
def stored():
    """The objects as the bucket has them."""
    return MemoryObjects()


@pytest.fixture
def lineage(stored):
    lineage = Lineage(stored.open_bucket().objects, "broker-a", 1)
    for file in FILES:
        put = lineage.objects.put if file.is_piece else lineage.put_compressed
        put(lineage.name_file(file, LONG_AGO_MS), CONTENTS[file.path])
    return lineage


def put_list(lineage, content):
    """Return a manifest that leads to this list of pieces."""
    link = PieceListLink(400, hashlib.sha256(content).hexdigest())
    lineage.put_compressed(lineage.name_log_object(link), content)
    return BackupManifest(
        format=1,
        cluster="c",
        broker="broker-a",
        begin=0,
        end=len(LOG),
        segment_bytes=SEGMENT,
        files=FILES[2:],
        earlier=link,
    )


def put_manifest(lineage, content):
    lineage.put_compressed(lineage.name_backup(LONG_AGO_MS, 0, len(LOG)), content)


def recover(lineage, parent):
    bucket = BucketBackups(lineage.objects)
    plan_recovery(bucket, "broker-a", at_ms=None)
    restore(bucket, parent, LOG)


@pytest.fixture
def manifest(lineage):
    """That of a whole backup in the lineage."""
    manifest = put_list(lineage, msgspec.json.encode(OLDER))
    put_manifest(lineage, msgspec.json.encode(manifest))
    return manifest


@short_and_long(1, 20, 120)
def test_forged_manifest_or_list_restores_no_wrong_log(lineage, manifest, tmp_path, seed, rounds):
    def use_manifest(content):
        put_manifest(lineage, content)
        recover(lineage, tmp_path)

    def use_list(content):
        use_manifest(msgspec.json.encode(put_list(lineage, content)))

    rng = random.Random(seed)
    results = set()
    for _ in range(rounds):
        results.add(survives(use_manifest, forge_json(rng, manifest), Failure))
        results.add(survives(use_list, forge_json(rng, OLDER), Failure))
    assert results == {True, False}


@short_and_long(1, 2, 10)
@pytest.mark.usefixtures("manifest")
def test_changed_object_restores_no_wrong_log(lineage, stored, tmp_path, seed, rounds):
    def use_object(put, name, data):
        put(name, data)
        recover(lineage, tmp_path)

    rng = random.Random(seed)
    for name, *_ in list(lineage.objects.list_objects("broker-a")):
        content = lineage.objects.get(name)
        encrypted = stored.get(name)
        for put, data in ((lineage.objects.put, content), (stored.put, encrypted)):
            for _ in range(rounds):
                survives(partial(use_object, put, name), mutate(rng, data, [data]), Failure)
        use_object(stored.put, name, encrypted)


def test_list_that_leads_to_itself_is_damage(lineage, manifest, tmp_path):
    circle = msgspec.json.encode(PieceList([], earlier=manifest.earlier))
    lineage.put_compressed(lineage.name_log_object(manifest.earlier), circle)
    with pytest.raises(BackupDamaged, match="does not match its sha256"):
        recover(lineage, tmp_path)


@pytest.mark.usefixtures("manifest")
def test_table_is_not_decompressed_beyond_its_size(lineage, tmp_path):
    lineage.objects.put(lineage.name_file(FILES[-1], LONG_AGO_MS), zlib.compress(bytes(4 << 20)))
    tracemalloc.start()
    try:
        with pytest.raises(BackupDamaged):
            recover(lineage, tmp_path)
        assert tracemalloc.get_traced_memory()[1] < 1 << 20
    finally:
        tracemalloc.stop()


@pytest.mark.parametrize("content", [NESTED, b'{"cluster":"\xff"}'], ids=["nested", "no UTF-8"])
def test_manifest_that_breaks_the_decoder_is_a_failure(lineage, tmp_path, content):
    put_manifest(lineage, content)
    (tmp_path / MANIFEST).write_bytes(content)
    with pytest.raises(Failure):
        choose_backup(BucketBackups(lineage.objects), "broker-a", at_ms=None)
    with pytest.raises(Failure):
        open_backups(tmp_path)


@pytest.mark.parametrize(
    "files", [{}, {ACCOUNTS_PATH: b"7"}, {ACCOUNTS_PATH: b"[{}]", KEY_VALUES_PATH: b"[]"}]
)
async def test_unreadable_accounts_or_settings_change_nothing(files):
    cluster = AsyncMock()
    with pytest.raises(Failure, match="cluster/"):
        await apply_cluster_files(cluster, files)
    assert not cluster.mock_calls


@short_and_long(1, 100, 300)
def test_mutated_settings_are_valid_or_a_failure(tmp_path, seed, rounds):
    def load(data):
        (tmp_path / "bucket.toml").write_bytes(data)
        load_settings(tmp_path / "bucket.toml")

    text = "".join(f'{key} = "{value}"\n' for key, value in asdict(SETTINGS).items())
    assert all(hunt(load, [text.encode()], rounds, seed, Failure))


# -- in a directory -------------------------------------------------------------------------------


class SavedBackup:
    """A backup in a directory, whose manifest a test replaces."""

    def __init__(self, parent):
        self.log = MadeLog("orders")
        self.log.add(b"body")
        self.directory = self.log.save(parent)
        self.manifest = msgspec.json.decode((self.directory / MANIFEST).read_bytes())

    def restore_with(self, content):
        (self.directory / MANIFEST).write_bytes(content)
        restore(open_backups(self.directory), self.directory.with_name("host"), self.log.data)

    def verify_with(self, content):
        (self.directory / MANIFEST).write_bytes(content)
        verify = partial(verify_directory, bytes_per_s=1 << 40, on_progress=lambda *_: None)
        trio.run(verify, self.directory)


@short_and_long(1, 20, 100)
def test_forged_manifest_in_a_directory_restores_no_wrong_log(tmp_path, seed, rounds):
    rng = random.Random(seed)
    backup = SavedBackup(tmp_path)
    results = set()
    for _ in range(rounds):
        content = forge_json(rng, backup.manifest)
        survives(backup.verify_with, content, Failure)
        results.add(survives(backup.restore_with, content, Failure))
    assert results == {True, False}


@short_and_long(1, 50, 300)
def test_forged_manifest_does_not_stop_the_next_backup(tmp_path, seed, rounds):
    def begin_backup(content):
        (backup.directory / MANIFEST).write_bytes(content)
        find_base(tmp_path, "DefaultCluster", "broker-a", warn=lambda _text: None)

    rng = random.Random(seed)
    backup = SavedBackup(tmp_path)
    for _ in range(rounds):
        assert survives(begin_backup, forge_json(rng, backup.manifest), refusal=())


@pytest.mark.parametrize(
    "change", [{"segment_bytes": 2**63}, {"time": "0001-01-01"}, {"time": "9999-12-31T23:00-05:00"}]
)
def test_manifest_with_a_value_out_of_range_is_a_failure(tmp_path, change):
    backup = SavedBackup(tmp_path)
    with pytest.raises(Failure, match=next(iter(change))):
        backup.restore_with(msgspec.json.encode(backup.manifest | change))


@pytest.mark.parametrize("path", ["log/1", "log/x", "commitlog/" + "0" * 20, "config/../outside"])
def test_file_that_is_no_piece_cannot_overwrite_the_log(tmp_path, path):
    backup = SavedBackup(tmp_path)
    (backup.directory / path).parent.mkdir(exist_ok=True)
    (backup.directory / path).write_bytes(b"other")
    backup.manifest["files"].append(describe_file(path, b"other"))
    with pytest.raises(Failure, match="path"):
        backup.restore_with(msgspec.json.encode(backup.manifest))


@short_and_long(1, 50, 100)
def test_forged_marker_of_a_restore_names_no_other_backup(tmp_path, seed, rounds):
    rng = random.Random(seed)
    (tmp_path / "commitlog").mkdir()
    for _ in range(rounds):
        (tmp_path / restored.MARKER).write_bytes(forge_json(rng, {"manifest_sha256": "one"}))
        assert not restored.is_restored(tmp_path, "other")

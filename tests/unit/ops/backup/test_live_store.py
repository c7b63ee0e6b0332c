"""Only whole, undamaged records and tables of this very store get into a backup."""

import random
import shutil
from contextlib import closing

import pytest
import trio
from trio.testing import MockClock

from broker_trio.broker.pair.state_file import COPY_PATH, STATE_PATH
from broker_trio.broker.tables.catalogue import TABLES, TableBackup
from broker_trio.model.pair import DurableState
from broker_trio.ops.backup import live_store
from broker_trio.ops.backup.directory.pieces import SegmentPiece
from broker_trio.ops.backup.live_store import LiveStore, SourceDamaged, read_tables
from broker_trio.ops.backup.manifest import describe_file
from broker_trio.ops.errors import SafetyRefusal
from broker_trio.runtime.disk import RealDisk
from broker_trio.sim.disk import SimDisk
from broker_trio.store import snapshot
from broker_trio.store.checksums.files import CHECKSUM_DIRECTORY
from broker_trio.store.config import TINY
from broker_trio.store.queues.deletions import DELETIONS_PATH, Deletions
from tests.sim.store.store_workload import draft, running
from tests.unit.ops.backup.store_files import write

SEGMENT, RECORD = 4_096, 900
FIRST, SECOND = (f"commitlog/{base:020d}" for base in (0, SEGMENT))


@pytest.fixture(scope="module")
def files():
    """A log with four records and a filler in its first segment, and two records in the next."""

    async def fill():
        disk = SimDisk(random.Random(1))
        async with running(disk, TINY, stop=True) as store:
            for _ in range(6):
                assert store.appender.append(draft("m", body=bytes(790))).size == RECORD
            store.write_out()
        paths = [f"{d}/{name}" for d in ("commitlog", CHECKSUM_DIRECTORY) for name in disk.list(d)]
        return {path: disk.read(path) for path in paths}

    return trio.run(fill, clock=MockClock(autojump_threshold=0))


@pytest.fixture
def disk(tmp_path, files):
    for path, content in files.items():
        write(tmp_path / path, content)
    with closing(RealDisk(str(tmp_path), read_only=True)) as disk:
        yield disk


def test_checksums_of_a_real_store_prove_any_range_with_its_filler(disk, files, tmp_path):
    for path, base, begin, end in ((FIRST, 0, 0, SEGMENT), (SECOND, SEGMENT, 600, RECORD + 5)):
        with (tmp_path / path).open("rb") as segment:
            piece = SegmentPiece(base + begin, end - begin, segment, begin)
            assert b"".join(piece.read_proven_blocks(disk)) == files[path][begin:end]


def test_piece_ends_at_a_record_or_after_a_whole_filler(disk, files, monkeypatch):
    monkeypatch.setattr(live_store, "PIECE_BYTES", 2 * RECORD)
    monkeypatch.setattr(live_store, "CHECKED_AT_ONCE", 300)
    store, log = LiveStore(disk, SEGMENT), files[FIRST] + files[SECOND]
    for begin, confirmed, end in (
        (0, RECORD - 1, 0),
        (RECORD, 2 * RECORD + 5, 2 * RECORD),
        (RECORD, 9_999, 3 * RECORD),
        (3 * RECORD, 9_999, SEGMENT),
        (4 * RECORD, SEGMENT - 1, 0),
        (SEGMENT, SEGMENT + RECORD, SEGMENT + RECORD),
    ):
        assert store.read_piece(begin, confirmed) == log[begin:end]
    assert store.find_copy(describe_file("log/4100", log[4_100:4_200])) == log[4_100:4_200]
    assert store.find_copy(describe_file("log/4101", log[4_100:4_200])) is None


@pytest.mark.parametrize("cause", ["wrong checksum", "bad record"])
def test_damage_is_found_with_and_without_checksums(disk, files, tmp_path, cause):
    write(tmp_path / FIRST, files[FIRST][:2_000] + b"!" + files[FIRST][2_001:])
    if cause == "bad record":
        shutil.rmtree(tmp_path / CHECKSUM_DIRECTORY)
    with pytest.raises(SourceDamaged, match=cause) as raised:
        LiveStore(disk, SEGMENT).read_piece(RECORD, SEGMENT)
    assert (raised.value.offset, "verify" in raised.value.advice) == (RECORD, True)


@pytest.mark.parametrize("path", [STATE_PATH, COPY_PATH])
def test_store_id_must_be_the_one_on_this_disk(disk, tmp_path, path):
    live_store.require_own_store(disk, "")
    for refused in ("a" * 32, "b" * 32):
        with pytest.raises(SafetyRefusal):
            live_store.require_own_store(disk, refused)
        write(tmp_path / path, snapshot.encode(DurableState(store_id="a" * 32)))
    live_store.require_own_store(disk, "a" * 32)


def test_each_table_is_read_at_its_moment_and_a_foreign_one_as_it_is(disk, tmp_path):
    before = {"config/consumerOffset.json": b"{}", "config/foreign.json": b""}
    after = {"config/topics.json": b"{}", DELETIONS_PATH: snapshot.encode(Deletions())}
    for path, content in {**before, **after, "config/notes.txt": b"x"}.items():
        write(tmp_path / path, content)
    assert read_tables(disk, TableBackup.BEFORE_LOG_END) == before
    assert read_tables(disk, TableBackup.AFTER_LOG_END) == after


@pytest.mark.parametrize(
    ("path", "content", "cause"),
    [
        ("config/topics.json", b"", "empty"),
        ("config/topics.json.bak", b"{}", "missing"),
        ("config/foreign.json.bak", b"{}", "missing"),
        ("broker_trio/deletions.cbor", b"damaged", "checksum"),
    ],
)
def test_damaged_table_fails_the_backup(disk, tmp_path, path, content, cause):
    write(tmp_path / path, content)
    table = TABLES.get(path.removesuffix(".bak"))
    with pytest.raises(SourceDamaged, match=f"repaired: .*{cause}"):
        read_tables(disk, table.backup if table else TableBackup.BEFORE_LOG_END)

"""`verify --dir` on the files of stopped stores and of backups, and the drill's flipped bit."""

import json
import os
import shutil
from contextlib import closing
from pathlib import Path

import msgspec
import pytest
import trio

from broker_trio.ops.backup.copying import ConfirmedEnd
from broker_trio.ops.drill.catalogue import TOPIC
from broker_trio.ops.drill.corruption import corrupt_message, revert_corruption
from broker_trio.ops.errors import Failure
from broker_trio.runtime.disk import RealDisk
from broker_trio.store import snapshot
from broker_trio.store.config import StoreConfig
from broker_trio.store.log.segments import Segment
from broker_trio.store.recovery.watermarks import WATERMARKS_PATH, Watermarks
from tests.interop.damage import BORN_TIME, flip_bit
from tests.sim.store.store_workload import ASYNC, draft, running
from tests.unit.cli.commands import invoke
from tests.unit.ops.backup.directory.backup_host import FakeReplica, run_backup

COUNT = 60


@pytest.fixture(scope="module")
def original(tmp_path_factory) -> Path:
    """A store of several segments. Its first message is the drill's."""
    directory = tmp_path_factory.mktemp("store")

    async def fill() -> None:
        with closing(RealDisk(str(directory))) as disk:
            async with running(disk, ASYNC, stop=True) as store:
                store.appender.append(draft("drill", TOPIC))
                for number in range(COUNT):
                    store.appender.append(
                        draft(str(number), body=(b"body %02d" % number).ljust(150))
                    )
                store.write_out()

    trio.run(fill)
    return directory


@pytest.fixture
def store(original, tmp_path) -> Path:
    return shutil.copytree(original, tmp_path / "store")


def verify(directory: Path, code: int) -> dict:
    return json.loads(invoke("verify", "--dir", str(directory), "--json", code=code).stdout)


def list_offsets(findings: list[dict]) -> list[int]:
    runs = [one for finding in findings for one in finding["messages"] if one["topic"] == "T"]
    return [one["first_offset"] + number for one in runs for number in range(one["count"])]


def read_files(directory: Path) -> dict:
    return {
        path: (path.stat().st_mtime_ns, path.is_file() and path.read_bytes())
        for path in [directory, *directory.rglob("*")]
    }


def test_healthy_store_has_no_finding(store):
    result = verify(store, 0)
    assert (result["damaged"], result["lost"], result["unsummed_bytes"]) == ([], [], 0)
    assert result["good_end"] == result["end"] > COUNT * 150


@pytest.mark.parametrize(
    "shift", [0, BORN_TIME, -86, 160], ids=["body", "time", "size", "property"]
)
@pytest.mark.parametrize("number", [20, COUNT - 1])
def test_flipped_bit_names_its_message_and_changes_no_file(store, number, shift):
    flip_bit(store, b"body %02d" % number, shift)
    before = read_files(store)
    assert list_offsets(verify(store, 1)["damaged"]) == [number]
    assert read_files(store) == before


def test_no_file_is_opened_for_writing(store, monkeypatch):
    real_open = os.open

    def open_read_only(path, flags, *more, **named):
        assert not flags & (os.O_WRONLY | os.O_RDWR | os.O_CREAT), path
        return real_open(path, flags, *more, **named)

    flip_bit(store, b"body 20")
    with monkeypatch.context() as patch:
        patch.setattr(os, "open", open_read_only)
        assert list_offsets(verify(store, 1)["damaged"]) == [20]


@pytest.mark.parametrize("kept_bytes", [None, 0, 700])
@pytest.mark.parametrize("number", [0, 30, COUNT - 1])
def test_missing_or_short_segment_lists_its_messages(store, number, kept_bytes):
    (path,) = (
        one for one in store.glob("commitlog/*") if b"body %02d" % number in one.read_bytes()
    )
    gone = path.read_bytes()[kept_bytes:]
    if kept_bytes is None:
        path.unlink()
    else:
        os.truncate(path, kept_bytes)
    damaged = verify(store, 1)["damaged"]
    assert {finding["path"] for finding in damaged} == {f"commitlog/{path.name}"}
    assert list_offsets(damaged) == [n for n in range(COUNT) if b"\x01%d\x02" % n in gone]


@pytest.mark.parametrize("has_watermarks", [True, False])
def test_checksums_count_only_where_the_watermarks_vouch(store, has_watermarks):
    end = verify(store, 0)["end"]
    path = store / WATERMARKS_PATH
    marks = snapshot.decode(path.read_bytes(), Watermarks)
    path.unlink()
    if has_watermarks:  # 0.9.0 writes them so.
        path.write_bytes(snapshot.encode(msgspec.structs.replace(marks, has_checksums=False)))
    flip_bit(store, b"body 20", BORN_TIME)
    result = verify(store, 0)
    assert result["unsummed_bytes"] == result["end"] == end
    flip_bit(store, b"body 30")
    assert list_offsets(verify(store, 1)["damaged"]) == [30]


def test_message_that_a_start_gave_up_is_listed_as_lost(store):
    flip_bit(store, b"body 59")

    async def start_and_stop() -> None:
        with closing(RealDisk(str(store))) as disk:
            async with running(disk, ASYNC, stop=True):
                pass

    trio.run(start_and_stop)
    assert list_offsets(verify(store, 0)["lost"]) == [59]


def test_damage_beside_the_log_is_found(tmp_path):
    defaults = StoreConfig()
    config = msgspec.structs.replace(
        ASYNC, index_slots=defaults.index_slots, index_items=defaults.index_items
    )

    async def fill() -> None:
        with closing(RealDisk(str(tmp_path))) as disk:
            async with running(disk, config, stop=True) as store:
                store.appender.append(draft("one"))
                store.write_out()

    trio.run(fill)
    verify(tmp_path, 0)
    paths = {
        *tmp_path.glob("index/*"),
        *tmp_path.glob("consumequeue/T/0/*"),
        tmp_path / "broker_trio/integrity.cbor",
    }
    for path in paths:
        with path.open("r+b") as file:
            file.write(b"\x7f" * 40)
    assert {tmp_path / finding["path"] for finding in verify(tmp_path, 1)["damaged"]} == paths


def test_running_store_and_other_directories_are_refused(store):
    with closing(RealDisk(str(store))) as disk:
        disk.lock()
        assert "a broker runs on" in invoke("verify", "--dir", str(store), code=3).stderr
    assert "neither a store" in invoke("verify", "--dir", str(store.parent), code=1).stderr
    (store / "manifest.json").write_text("{}")
    assert "cannot read" in invoke("verify", "--dir", str(store), code=1).stderr


@pytest.mark.parametrize(
    "words", ["--rate 1", "--rate fast", "--give-up", "a --last --give-up", "a --dir ."]
)
def test_wrong_usage_is_refused(words):
    assert "Error: " in invoke("verify", *words.split(), "-n", "127.0.0.1:1", code=2).stderr


def test_unverified_backup_shows_the_damage_of_its_source_and_who_has_a_copy(
    store, tmp_path, monkeypatch
):
    FakeReplica(monkeypatch, ConfirmedEnd(verify(store, 0)["end"]))

    def back_up(name: str) -> Path:
        run_backup(data=str(store), folder=str(tmp_path / name), piece_bytes=1_500)
        return tmp_path / name

    assert verify(back_up("good"), 0)["unsummed_bytes"] > 0
    flip_bit(store, b"body 20")
    (finding,) = verify(back_up("bad"), 1)["damaged"]
    assert list_offsets([finding]) == [20]
    assert finding["obstacle"].startswith(f"{tmp_path}/good has a good copy")
    flip_bit(tmp_path / "good", b"body 20", 1)
    assert verify(tmp_path / "bad", 1)["damaged"][0]["obstacle"].startswith("no other backup")


def test_log_of_a_backup_is_read_once_for_its_records_and_its_hashes(store, tmp_path, monkeypatch):
    end = verify(store, 0)["end"]
    FakeReplica(monkeypatch, ConfirmedEnd(end))
    run_backup(data=str(store), folder=str(tmp_path / "backup"), piece_bytes=1_500)
    sizes = []
    read = Segment.read

    async def note_read(segment, offset, size, **options):
        if segment.path.startswith("log/"):
            sizes.append(size)
        return await read(segment, offset, size, **options)

    monkeypatch.setattr(Segment, "read", note_read)
    verify(tmp_path / "backup", 0)
    assert sum(sizes) == end
    flip_bit(tmp_path / "backup", b"body 20", BORN_TIME)  # No check of a record sees that.
    (finding,) = verify(tmp_path / "backup", 1)["damaged"]
    assert finding["problem"] == "it does not match its sha256"


def test_drill_damages_only_its_own_message_and_reverts_only_that_damage(store, tmp_path):
    note = tmp_path / "note"
    first = min(store.glob("commitlog/*"))
    good = first.read_bytes()
    for foreign in (1, ASYNC.commit_log_segment_bytes):
        with pytest.raises(Failure, match="nothing was damaged"):
            corrupt_message(note, store, foreign)
    corrupt_message(note, store, 0)
    (finding,) = verify(store, 1)["damaged"]
    assert [one["topic"] for one in finding["messages"]] == [TOPIC]
    revert_corruption(note)
    assert first.read_bytes() == good
    corrupt_message(note, store, 0)
    first.write_bytes(bytes(len(good)))  # The log was cut.
    revert_corruption(note)
    assert not any(first.read_bytes())
    assert not note.exists()

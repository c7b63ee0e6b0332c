"""A store saved and restored, byte by byte: consistent, verified, never over another one."""

import base64
import json
import shutil
from pathlib import Path
from types import SimpleNamespace
from typing import Any
from unittest import mock

import pytest

from broker_trio.broker.pair.state_file import STATE_PATH
from broker_trio.broker.tables.catalogue import RETURNED_LETTERS
from broker_trio.cli.backup import take
from broker_trio.model.pair import DurableState
from broker_trio.ops.backup.cluster_state import LeftToMembers
from broker_trio.ops.backup.copying import ConfirmedEnd
from broker_trio.ops.backup.locations import open_backups
from broker_trio.ops.connection import default_nameservers
from broker_trio.ops.errors import Failure
from broker_trio.store import snapshot
from broker_trio.store.queues.delay_levels import DELAY_LEVELS_PATH
from broker_trio.store.queues.deletions import DELETIONS_PATH
from broker_trio.store.queues.marks import QUEUE_MARKS_PATH
from tests.unit.cli.commands import invoke
from tests.unit.ops.backup.directory.backup_host import FakeReplica, run_backup
from tests.unit.ops.backup.directory.backup_host import run_restore as restore
from tests.unit.playbooks.modules import Played, run
from tests.unit.playbooks.playbooks import filters

SEGMENT = 1 << 12
END = 2 * SEGMENT + 1_000
EPOCH = (3, "f" * 32)
STORE_ID = "e" * 32
CONFIRMED = ConfirmedEnd(END, STORE_ID, EPOCH)
NEXT_EPOCH = CONFIRMED._replace(epoch=(4, "a"))


@pytest.fixture(autouse=True)
def replica(monkeypatch: pytest.MonkeyPatch) -> FakeReplica:
    monkeypatch.setattr("os.fsync", lambda _: None)
    return FakeReplica(monkeypatch, CONFIRMED)


def store(directory: Path) -> Path:
    """Three segments whose bytes all differ, and small files."""
    (directory / "commitlog").mkdir(parents=True)
    (directory / "config").mkdir()
    (directory / "broker_trio").mkdir()
    (directory / STATE_PATH).write_bytes(snapshot.encode(DurableState(store_id=STORE_ID)))
    for number in range(3):
        base = number * SEGMENT
        data = bytes((base + at) * 7 % 251 for at in range(SEGMENT))
        (directory / "commitlog" / f"{base:020d}").write_bytes(data)
    for name in ("topics", "consumerOffset", "delayOffset", "subscriptionGroup"):
        (directory / "config" / f"{name}.json").write_text(f'{{"name": "{name}"}}')
    (directory / "config" / "topics.json.bak").write_text("old")
    return directory


def backup(data: Path, directory: Path, **more: Any) -> Played:
    """What is played for a backup of a slave."""
    params = {
        "broker_name": "broker-a", "replica": "broker-a/2", "address": "h:2", "pair": True,
        "data": str(data), "settings": "", "folder": str(directory), "cluster": "c",
        "piece_bytes": 1_500, "state": "taken", "base": {}, "base_is_here": True, **more,
    }  # fmt: skip
    return run_backup(**params)


def test_restore_contains_exactly_the_confirmed_log(tmp_path: Path) -> None:
    """Segments as they were up to the confirmed offset, zeros behind it; no identity, no queues."""
    data, directory, fresh = store(tmp_path / "data"), tmp_path / "backup", tmp_path / "fresh"
    fresh.mkdir()
    manifest = backup(data, directory).result["manifest"]
    assert (manifest["begin"], manifest["end"], manifest["epoch"]) == (0, END, list(EPOCH))
    assert restore(directory, fresh)["changed"]
    for base in (0, SEGMENT):
        name = f"commitlog/{base:020d}"
        assert (fresh / name).read_bytes() == (data / name).read_bytes()
    last = f"commitlog/{2 * SEGMENT:020d}"
    kept = (data / last).read_bytes()[:1_000]
    assert (fresh / last).read_bytes() == kept + bytes(SEGMENT - 1_000)
    assert sorted(path.name for path in fresh.iterdir()) == [
        "commitlog", "config", "restored.json",
    ]  # fmt: skip
    assert not (fresh / "config" / "topics.json.bak").exists()


@pytest.mark.parametrize("table", [DELETIONS_PATH, DELAY_LEVELS_PATH, RETURNED_LETTERS.path])
def test_restore_keeps_tables_that_the_log_lacks(tmp_path: Path, table: str) -> None:
    data, directory, fresh = store(tmp_path / "data"), tmp_path / "backup", tmp_path / "fresh"
    kept = snapshot.with_checksum(b"kept")
    (data / table).write_bytes(kept)
    (data / QUEUE_MARKS_PATH).write_bytes(b"derived")
    backup(data, directory)
    restore(directory, fresh)
    assert [path.read_bytes() for path in (fresh / "broker_trio").iterdir()] == [kept]
    assert (fresh / table).exists()


def test_offsets_are_copied_before_the_log_and_topics_after_it(
    tmp_path: Path, replica: FakeReplica
) -> None:
    """An offset beyond the log's end, or a message of no topic, would be damage."""
    data = store(tmp_path / "data")
    moments = iter(["end is read", "log is copied", "log is copied"])

    def change_tables() -> None:
        moment = next(moments)
        for table in data.glob("config/*.json"):
            table.write_text(moment)

    replica.on_request = change_tables
    backup(data, tmp_path / "backup")
    assert {table.stem: table.read_text() for table in tmp_path.glob("backup/config/*")} == {
        "consumerOffset": '{"name": "consumerOffset"}',
        "delayOffset": '{"name": "delayOffset"}',
        "subscriptionGroup": "end is read",
        "topics": "end is read",
    }


def test_a_pair_that_changes_hands_during_the_copy_ends_it(
    tmp_path: Path, replica: FakeReplica
) -> None:
    """Its log may have been cut below what was copied."""
    replica.on_request = lambda: setattr(replica, "confirmed", NEXT_EPOCH)
    played = backup(store(tmp_path / "data"), tmp_path / "backup")
    assert played.result["failed"]
    assert "changed from epoch" in played.result["msg"]
    assert not (tmp_path / "backup" / "manifest.json").exists()


def test_check_mode_says_how_much_and_copies_nothing(tmp_path: Path) -> None:
    """The same numbers, no directory."""
    data = store(tmp_path / "data")
    result = backup(data, tmp_path / "backup", check_mode=True).result
    assert (result["changed"], result["manifest"]["end"]) == (True, END)
    assert not (tmp_path / "backup").exists()


def test_check_mode_refuses_where_there_is_no_room(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """As the run would, although there is no directory yet."""
    monkeypatch.setattr("shutil.disk_usage", lambda _: SimpleNamespace(free=1 << 20))
    played = backup(store(tmp_path / "data"), tmp_path / "none/deeper", check_mode=True)
    assert "has 1 MiB free, the copy needs 64 MiB" in played.result["msg"]


def test_a_restore_is_foretold_without_the_backup_on_the_host(tmp_path: Path) -> None:
    """By its digest: changed on a bare host, refused where a store is, which stays."""
    wanted = {"folder": "", "owner": "x", "state": "restored", "digest": "d", "check_mode": True}
    fresh = tmp_path / "fresh"
    fresh.mkdir()
    assert run("rmq_restore", Played({}, **wanted, data=str(fresh)))["changed"]
    assert list(fresh.iterdir()) == []
    there = str(store(tmp_path / "data"))
    assert run("rmq_restore", Played({}, **wanted, data=there))["failed"]


DAMAGE = {
    "a byte": (lambda log: log.write_bytes(b"\0" + log.read_bytes()[1:]), "sha256"),
    "the end": (lambda log: log.write_bytes(log.read_bytes()[:-1]), "bytes, 1500 were written"),
    "all": (lambda log: log.unlink(), "is missing"),
}


@pytest.mark.parametrize("what", DAMAGE)
def test_damage_is_found_and_never_restored(what: str, tmp_path: Path) -> None:
    """One piece that is not what was written, of whatever kind."""
    backup(store(tmp_path / "data"), tmp_path / "backup")
    harm, reported = DAMAGE[what]
    harm(tmp_path / "backup" / "log" / f"{1_500:020d}")
    assert reported in run_backup(state="verified", folder=str(tmp_path / "backup")).result["msg"]
    (tmp_path / "fresh").mkdir()
    assert reported in restore(tmp_path / "backup", tmp_path / "fresh")["msg"]
    assert [path.name for path in (tmp_path / "fresh").iterdir()] == [".restore"]


def test_a_directory_with_a_store_is_refused(tmp_path: Path) -> None:
    """Whatever is in it stays; the same backup once more is unchanged."""
    data = store(tmp_path / "data")
    backup(data, tmp_path / "backup")
    result = restore(tmp_path / "backup", data)
    assert result["failed"]
    assert "has a store (commitlog, config, broker_trio)" in result["msg"]
    (tmp_path / "fresh").mkdir()
    restore(tmp_path / "backup", tmp_path / "fresh")
    again = restore(tmp_path / "backup", tmp_path / "fresh")
    assert (again["changed"], again["already"]) == (False, True)
    digest = run_backup(state="verified", folder=str(tmp_path / "backup")).result["digest"]
    asked = {"folder": "", "state": "allowed", "data": str(tmp_path / "fresh")}
    for reported, fine in ((digest, True), ("another", False), ("", False)):
        messages = run("rmq_restore", Played({}, **asked, digest=reported))
        assert messages.get("already", False) is fine
        assert messages.get("failed", False) is not fine


def test_an_interrupted_restore_is_done_again(tmp_path: Path) -> None:
    """What was half written is begun anew."""
    backup(store(tmp_path / "data"), tmp_path / "backup")
    half = tmp_path / "fresh" / ".restore" / "commitlog"
    half.mkdir(parents=True)
    (half / f"{0:020d}").write_bytes(b"half")
    (tmp_path / "fresh" / "config").mkdir()
    # Until all is written nothing is moved, so a broker must have made this one.
    assert "has a store" in restore(tmp_path / "backup", tmp_path / "fresh")["msg"]
    half.with_name("restored.json").write_text("{}")
    assert restore(tmp_path / "backup", tmp_path / "fresh")["changed"]
    assert (tmp_path / "fresh" / "commitlog" / f"{0:020d}").stat().st_size == SEGMENT
    assert not (tmp_path / "fresh" / ".restore").exists()


def test_package_reads_and_restores_the_backups_of_the_playbooks(tmp_path: Path) -> None:
    data = store(tmp_path / "data")
    backup(data, tmp_path / FIRST)
    backups = open_backups(tmp_path)
    (entry,) = backups.list_backups("broker-a")
    assert backups.find_backup("broker-a", entry.time_ms - 1) is None
    backups.open_backup(entry).write_store(tmp_path / "fresh")
    name = f"commitlog/{SEGMENT:020d}"
    assert (data / name).read_bytes() == (tmp_path / "fresh" / name).read_bytes()
    assert restore(tmp_path / FIRST, tmp_path / "fresh")["already"]


def test_second_restore_does_not_delete_the_files_of_a_running_one(tmp_path: Path) -> None:
    data = store(tmp_path / "data")
    backup(data, tmp_path / FIRST)
    backups = open_backups(tmp_path)
    (entry,) = backups.list_backups("broker-a")
    results = []

    def restore_again(_done, _total):
        results.append(restore(tmp_path / FIRST, tmp_path / "fresh"))

    backups.open_backup(entry).write_store(tmp_path / "fresh", restore_again)
    assert "another restore is still writing there" in results[0]["msg"]
    name = f"commitlog/{0:020d}"
    assert (data / name).read_bytes() == (tmp_path / "fresh" / name).read_bytes()


def test_a_backup_without_a_manifest_is_none(tmp_path: Path) -> None:
    """The manifest is written last."""
    result = restore(tmp_path, tmp_path / "fresh")
    assert "contains no complete backup" in result["msg"]


# -- incremental backups ---------------------------------------------------------------------------

FIRST, SECOND = "broker-a-20260101T000000Z", "broker-a-20260102T000000Z"
LAST_PIECE = f"log/{2 * SEGMENT:020d}"


def latest(parent: Path, cluster: str = "c") -> Played:
    return run_backup(state="latest", folder=str(parent), cluster=cluster, broker_name="broker-a")


def assert_restores(directory: Path, data: Path) -> None:
    fresh = data.with_name("fresh")
    fresh.mkdir()
    assert restore(directory, fresh)["end"] == END
    logs = [b"".join(p.read_bytes() for p in sorted(d.glob("commitlog/*"))) for d in (data, fresh)]
    assert logs[0][:END] == logs[1][:END]


@pytest.mark.parametrize("is_here", [True, False], ids=["on the host", "on the controller"])
def test_second_backup_copies_only_the_growth_and_survives_the_first(
    is_here: bool, tmp_path: Path, replica: FakeReplica
) -> None:
    data = store(tmp_path / "data")
    replica.confirmed = CONFIRMED._replace(end=END - 500)
    assert backup(data, tmp_path / FIRST).result["copied_bytes"] == END - 500
    replica.confirmed = CONFIRMED
    base = latest(tmp_path).result["base"]
    taken = backup(data, tmp_path / SECOND, base=base, base_is_here=is_here).result
    assert (taken["copied_bytes"], len(taken["reused"])) == (1_000, 6)
    if not is_here:
        assert [p.name for p in (tmp_path / SECOND / "log").iterdir()] == [LAST_PIECE[4:]]
        wanted = {"folder": str(tmp_path / SECOND), "base": base, "pieces": taken["reused"]}
        run_backup(state="linked", **wanted)
    for piece in taken["reused"]:
        assert (tmp_path / SECOND / piece).samefile(tmp_path / FIRST / piece)
    shutil.rmtree(tmp_path / FIRST)
    assert_restores(tmp_path / SECOND, data)


def test_log_that_a_failover_rewrote_is_copied_again(tmp_path: Path, replica: FakeReplica) -> None:
    data = store(tmp_path / "data")
    backup(data, tmp_path / FIRST)
    (data / f"commitlog/{2 * SEGMENT:020d}").write_bytes(b"x" * SEGMENT)
    replica.confirmed = NEXT_EPOCH
    taken = backup(data, tmp_path / SECOND, base=latest(tmp_path).result["base"]).result
    assert taken["copied_bytes"] == 1_000
    assert_restores(tmp_path / SECOND, data)


@pytest.mark.parametrize("what", DAMAGE)
def test_damaged_piece_is_reported_and_not_shared(what: str, tmp_path: Path) -> None:
    data = store(tmp_path / "data")
    backup(data, tmp_path / FIRST)
    DAMAGE[what][0](tmp_path / FIRST / "log" / f"{1_500:020d}")
    found = latest(tmp_path)
    assert f"damaged: log/{1_500:020d}" in found.warned[0]
    assert (
        backup(data, tmp_path / SECOND, base=found.result["base"]).result["copied_bytes"] == 1_500
    )
    assert_restores(tmp_path / SECOND, data)


@pytest.mark.parametrize("was_verified", [False, True])
def test_piece_from_before_a_repair_is_not_shared(
    was_verified, tmp_path, replica: FakeReplica
) -> None:
    data = store(tmp_path / "data")
    first = data / f"commitlog/{0:020d}"
    good = first.read_bytes()
    first.write_bytes(b"!" + good[1:])
    if was_verified:
        replica.repairs = 0
    warned = getattr(backup(data, tmp_path / FIRST), "warned", [])
    assert any("copied without being verified" in text for text in warned) is not was_verified
    first.write_bytes(good)
    replica.repairs = 1
    taken = backup(data, tmp_path / SECOND, base=latest(tmp_path).result["base"]).result
    assert (taken["copied_bytes"], replica.verified_from[-1]) == (1_500, 0)
    assert_restores(tmp_path / SECOND, data)


def test_source_verifies_only_what_is_copied(tmp_path, replica: FakeReplica) -> None:
    data = store(tmp_path / "data")
    replica.repairs = 0
    backup(data, tmp_path / FIRST)
    (tmp_path / FIRST / LAST_PIECE).unlink()
    backup(data, tmp_path / SECOND, base=latest(tmp_path).result["base"])
    assert replica.verified_from == [0, 2 * SEGMENT]


def test_unrepaired_or_incomplete_source_is_not_copied(tmp_path, replica: FakeReplica) -> None:
    data = store(tmp_path / "data")
    replica.repairs = 0
    replica.damaged = ("a finding",)
    assert "waits for a repair" in backup(data, tmp_path / FIRST).result["msg"]
    replica.damaged = ()
    (data / f"commitlog/{SEGMENT:020d}").unlink()
    assert f"lacked {SEGMENT} bytes" in backup(data, tmp_path / FIRST).result["msg"]
    assert not (tmp_path / FIRST / "manifest.json").exists()


def test_base_is_never_of_another_broker_or_cluster(tmp_path: Path) -> None:
    data = store(tmp_path / "data")
    backup(data, tmp_path / FIRST)
    backup(data, tmp_path / "broker-a-2-20260103T000000Z", broker_name="broker-a")
    (tmp_path / SECOND).mkdir()  # unfinished
    assert latest(tmp_path).result["base"]["folder"] == str(tmp_path / FIRST)
    assert latest(tmp_path, "other").result["base"] == {}


def test_old_host_is_not_backed_up_as_its_successor(tmp_path: Path, replica: FakeReplica) -> None:
    replica.confirmed = CONFIRMED._replace(store_id="d" * 32)
    assert "shut this one down" in backup(store(tmp_path / "data"), tmp_path / FIRST).result["msg"]


def test_damaged_table_is_not_copied(tmp_path: Path) -> None:
    data = store(tmp_path / "data")
    (data / DELETIONS_PATH).write_bytes(b"rotten")
    assert "the checksum is wrong" in backup(data, tmp_path / FIRST).result["msg"]


# -- manifests -------------------------------------------------------------------------------------


def change_manifest(directory: Path, **members: Any) -> None:
    path = directory / "manifest.json"
    changed = json.loads(path.read_text()) | members
    path.write_text(json.dumps({name: one for name, one in changed.items() if one is not None}))


@pytest.mark.parametrize(
    ("change", "problem"),
    [
        ({"checksum": None}, ""),
        ({"segment_bytes": 2 * SEGMENT}, "does not match its checksum"),
        ({"checksum": None, "format": 2}, "a later release"),
        ({"checksum": None, "files": [{"path": "../x", "size": 0, "sha256": ""}]}, "path"),
    ],
)
def test_modules_and_commands_judge_a_manifest_alike(tmp_path: Path, change, problem) -> None:
    directory = tmp_path / FIRST
    backup(store(tmp_path / "data"), directory)
    change_manifest(directory, **change)
    encoded = base64.b64encode((directory / "manifest.json").read_bytes()).decode()
    results = [
        run_backup(state="verified", folder=str(directory)).result,
        run_backup(state="described", folder=str(directory), manifest=encoded).result,
        restore(directory, tmp_path / "fresh", check_mode=True),
        restore(directory, tmp_path / "fresh"),
        {"msg": invoke("backup", "list", "--backups", str(directory)).stderr},
    ]
    for message in (result.get("msg", "") for result in results):
        assert problem in message if problem else message == ""


def restore_newest(parent: Path, *words: str, code: int):
    where = ("--backups", str(parent), "--to", str(parent / "fresh"))
    shutil.rmtree(parent / "fresh", ignore_errors=True)
    return invoke("backup", "restore", "broker-a", *where, *words, code=code)


def test_empty_manifest_stops_only_the_restore_that_needs_it(tmp_path: Path) -> None:
    backup(store(tmp_path / "data"), tmp_path / FIRST)
    bad = tmp_path / "broker-b-29990101T000000Z"
    bad.mkdir()
    (bad / "manifest.json").touch()
    listed = invoke("backup", "list", "--backups", str(tmp_path), code=0)
    assert f"warning: a backup is left out: cannot read {bad}" in listed.stderr
    assert FIRST in restore_newest(tmp_path, code=0).stdout
    bad.rename(tmp_path / "broker-a-29990101T000000Z")
    assert "2998-12-31T23:59:59Z" in restore_newest(tmp_path, code=1).stderr
    assert FIRST in restore_newest(tmp_path, "--time", "now", code=0).stdout


def test_restore_takes_another_clusters_backup_only_by_name(tmp_path: Path, monkeypatch) -> None:
    data = store(tmp_path / "data")
    backup(data, tmp_path / FIRST, cluster="prod")
    backup(data, tmp_path / SECOND, cluster="staging")
    monkeypatch.setattr(default_nameservers, "DIRECTORY", tmp_path)
    assert "from the clusters prod, staging" in restore_newest(tmp_path, code=3).stderr
    write_config(tmp_path, cluster="prod")
    assert FIRST in restore_newest(tmp_path, code=0).stdout
    assert SECOND in restore_newest(tmp_path, "--cluster", "staging", code=0).stdout
    shutil.rmtree(tmp_path / FIRST)
    assert "is of cluster staging, not of prod" in restore_newest(tmp_path, code=1).stderr


def test_check_that_crashed_does_not_count_as_passed() -> None:
    loss = filters().restore_loss({"rc": 1, "stdout": "", "stderr": "Traceback\nMemoryError"})
    assert not loss["is_checked"]
    assert loss["lines"] == ["the backup's records were not checked: MemoryError"]


# -- scheduled backups -----------------------------------------------------------------------------


def write_config(directory: Path, cluster: str) -> Path:
    path = directory / "broker-a-1.toml"
    path.write_text(
        f'cluster_name = "{cluster}"\nbroker_name = "broker-a"\ndata = "{directory}/data"\n'
        'nameservers = ["127.0.0.1:1"]\n'
    )
    return path


class Schedule:
    """Runs the command of the timer, which keeps two backups."""

    def __init__(self, directory: Path, monkeypatch: pytest.MonkeyPatch) -> None:
        self.directory = directory
        self.saved = directory / "saved"
        self.ask_source = mock.Mock(return_value=SimpleNamespace(slave_begin=None))
        self._monkeypatch = monkeypatch
        store(directory / "data")
        monkeypatch.setattr(take, "run", self.ask_source)
        monkeypatch.setattr(take, "log_to_stderr", mock.Mock())
        self.set_disk_size(1 << 31)

    def set_disk_size(self, total: int) -> None:
        usage = SimpleNamespace(free=1 << 30, total=total)
        self._monkeypatch.setattr("shutil.disk_usage", lambda _: usage)

    def run(self, day: int, cluster: str = "c", code: int = 0) -> str:
        words = ["--config", write_config(self.directory, cluster), "--to", self.saved]
        words += ["--keep=2", "--max-age-hours=1", "--metrics", self.directory / "b.prom"]
        with mock.patch("time.time_ns", return_value=(day - 1) * 86_400 * 10**9):
            return invoke("backup", "take", *map(str, words), code=code).output

    def list_days(self) -> list[int]:
        return sorted(int(path.name[-10:-8]) for path in self.saved.glob("*"))

    def find_backup(self, day: int) -> Path:
        return self.saved / f"broker-a-197001{day:02}T000000Z"

    def read_metric(self, name: str) -> int:
        series = f'brokertrio_backup_{name}{{broker_name="broker-a",replica="1"}} '
        return int((self.directory / "b.prom").read_text().partition(series)[2].split()[0])


@pytest.fixture
def schedule(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Schedule:
    return Schedule(tmp_path, monkeypatch)


@pytest.mark.parametrize("options", [(), ("--backups", ".")])
def test_restore_takes_a_relative_path(schedule, tmp_path, monkeypatch, options) -> None:
    schedule.run(1)
    monkeypatch.chdir(tmp_path)
    path = schedule.find_backup(1).relative_to(tmp_path)
    result = invoke("backup", "restore", str(path), "--to=restored", *options, code=0)
    assert path.name in result.output
    assert list((tmp_path / "restored/commitlog").iterdir())


def test_schedule_keeps_the_newest_backups_and_all_manual_ones(schedule, tmp_path) -> None:
    with mock.patch("time.time_ns", return_value=0):
        backup(tmp_path / "data", schedule.find_backup(1))
    for day in (2, 3, 4):
        schedule.run(day)
    assert schedule.list_days() == [1, 3, 4]
    assert schedule.read_metric("timestamp_seconds") == 3 * 86_400
    assert schedule.read_metric("max_age_seconds") == 3_600
    assert (schedule.find_backup(4) / LAST_PIECE).stat().st_nlink > 1
    assert_restores(schedule.find_backup(4), tmp_path / "data")


def test_schedules_of_two_clusters_share_a_directory_and_a_second(schedule) -> None:
    schedule.run(2, cluster="staging")
    for day in (2, 3, 4):
        schedule.run(day)
    entries = open_backups(schedule.saved).list_backups("broker-a")
    assert [entry.cluster for entry in entries] == ["staging", "c", "c"]


def test_backup_with_a_damaged_manifest_is_counted_and_pruned(schedule, tmp_path) -> None:
    backup(tmp_path / "data", schedule.find_backup(1))
    schedule.run(2, cluster="staging")
    schedule.run(3)
    schedule.run(4)
    for day in (1, 2, 4):
        change_manifest(schedule.find_backup(day), end=0)
    assert f"{schedule.find_backup(1)} may not be of this schedule" in schedule.run(5)
    assert schedule.list_days() == [1, 2, 3, 4, 5]
    assert schedule.read_metric("unreadable_manifests") == 2
    schedule.run(6)
    assert schedule.list_days() == [1, 2, 5, 6]


def test_master_takes_the_scheduled_backup_only_without_a_slave(schedule) -> None:
    schedule.ask_source.return_value.slave_begin = 0
    assert "its slave takes the backup" in schedule.run(2)
    assert schedule.read_metric("timestamp_seconds") == 0
    schedule.ask_source.return_value.slave_begin = None
    schedule.run(3)
    schedule.ask_source.side_effect = Failure("broker-a/1 is detached, and not in sync")
    assert "not in sync" in schedule.run(4, code=1)
    assert schedule.list_days() == [3]


def test_learner_skips_the_scheduled_backup_without_failing(schedule) -> None:
    schedule.ask_source.side_effect = LeftToMembers("broker-a/1 is the learner")
    assert "is the learner" in schedule.run(2)
    assert schedule.list_days() == []


def test_scheduled_backup_never_fills_the_stores_disk(schedule) -> None:
    """It leaves no files, and the metric goes on ageing."""
    schedule.run(2)
    schedule.set_disk_size(1 << 33)
    assert "set broker_backup_dir to a larger volume" in schedule.run(3, code=1)
    assert list(schedule.saved.iterdir()) == [schedule.find_backup(2)]
    assert schedule.read_metric("timestamp_seconds") == 86_400

"""Tests `backup drill` on made-up backups. The slow tests start its real broker."""

import json
import socket
from itertools import chain, repeat

import pytest
import trio

from broker_trio.ops.backup.reading import Backup
from broker_trio.ops.restore_drill import run as drill_run
from broker_trio.ops.restore_drill.broker import follow_recovery
from broker_trio.ops.restore_drill.report import RestoreReport, _read_metrics, write_drill_metrics
from broker_trio.ops.restore_drill.space import open_work_space
from broker_trio.runtime.disk import RealDisk
from broker_trio.runtime.seams import Usage
from tests.unit.cli.backup.backups import SEGMENT, MadeLog
from tests.unit.cli.backup.own_directories import own_directories  # noqa: F401 -- a fixture
from tests.unit.cli.commands import invoke

RESTORED = "broker-trio/restore-drill/restored"


def plant_usage(monkeypatch, *percents):
    """Let the disk be so full at each look, and stay at the last figure."""
    looks = chain(percents, repeat(percents[-1]))
    monkeypatch.setattr(RealDisk, "usage", lambda _: Usage(100 << 30, (100 - next(looks)) << 30))


@pytest.fixture
def log(monkeypatch):
    plant_usage(monkeypatch, 10)
    made = MadeLog("orders", queues=2)
    made.add(b"expired")
    made.end_segment()
    for number in range(300):
        made.add(b"body".ljust(1_000), queue_id=number % 2, properties={"color": "red"})
    made.add(b"x", topic="deleted")
    return made


def drill(*words, code):
    (report,) = json.loads(invoke("backup", "drill", *words, "--json", code=code).stdout)["drills"]
    assert report["passed"] == (code == 0)
    return report


@pytest.mark.slow
def test_the_newest_backup_is_read_back_without_joining_a_cluster(log, tmp_path, monkeypatch):
    MadeLog("older").save(tmp_path, age_s=9_000)
    log.save(tmp_path, begin=SEGMENT, age_s=600)
    (tmp_path / RESTORED / "store/commitlog").mkdir(parents=True)  # A killed drill has left it.
    with socket.create_server(("127.0.0.1", 0)) as nameserver:
        monkeypatch.setenv("BROKER_TRIO__NAMESERVERS", f"127.0.0.1:{nameserver.getsockname()[1]}")
        report = drill(code=0)
        nameserver.setblocking(False)
        with pytest.raises(BlockingIOError):
            nameserver.accept()
    assert (report["messages"], report["left_out"]) == (300, {"deleted": 1})
    assert 600 <= report["data_age_s"] < 700
    assert 0 < report["start_s"] < report["total_s"]
    assert not (tmp_path / RESTORED).exists()


@pytest.mark.slow
@pytest.mark.parametrize(
    ("old", "new", "text"),
    [(b"red", b"rod", "differs from the backup"), (b"body", b"", "the restored broker")],
)
def test_a_store_that_is_restored_wrongly_fails(log, tmp_path, monkeypatch, old, new, text):
    write_store = Backup.write_store

    def write_wrongly(backup, data, **options):
        write_store(backup, data, **options)
        segment = data / f"commitlog/{SEGMENT:020d}"
        segment.write_bytes(segment.read_bytes().replace(old, new, 1))

    monkeypatch.setattr(Backup, "write_store", write_wrongly)
    log.save(tmp_path)
    assert text in drill(code=1)["problem"]


@pytest.mark.parametrize("path", [f"log/{SEGMENT:020d}", "config/topics.json", "manifest.json"])
def test_a_damaged_file_fails_and_keeps_the_time_of_the_last_pass(log, tmp_path, path):
    metrics = tmp_path / "drill.prom"
    passed = RestoreReport(broker="broker-a", began_ms=5_000, passed=True)
    write_drill_metrics(metrics, "broker-a", max_age_s=0, report=passed)
    log.save(tmp_path, age_s=100)
    (log.save(tmp_path) / path).write_text("{")
    report = drill("broker-a", "--metrics-file", str(metrics), "--max-age-hours", "2", code=1)
    assert path in report["problem"]
    values = _read_metrics(metrics, "broker-a")
    assert (values["success_timestamp_seconds"], values["max_age_seconds"]) == (5, 7_200)
    assert report["began_ms"] / 1_000 == values["failure_timestamp_seconds"]
    assert not (tmp_path / RESTORED).exists()


def test_a_record_that_was_damaged_before_the_backup_fails(log, tmp_path):
    log.data[log.data.rindex(b"body")] ^= 1
    log.save(tmp_path)
    assert "body checksum" in drill(code=1)["problem"]


@pytest.mark.parametrize(("percents", "text"), [((80,), "needs"), ((10, 81), "became over 80 %")])
def test_the_disk_is_not_filled(log, tmp_path, monkeypatch, percents, text):
    log.save(tmp_path)
    plant_usage(monkeypatch, *percents)
    assert text in drill(code=1)["problem"]
    assert not (tmp_path / RESTORED).exists()


@pytest.mark.parametrize(
    ("words", "text"),
    [("other", "no backup"), ("--cluster west", "not of west"), ("--time-limit 1ms", "longer")],
)
def test_a_drill_that_has_proven_nothing_fails(log, tmp_path, words, text):
    log.save(tmp_path)
    assert text in drill(*words.split(), code=1)["problem"]


def test_a_second_drill_leaves_the_store_of_the_first(tmp_path):
    with open_work_space(tmp_path / "broker-trio", 80) as space:
        invoke("backup", "drill", "broker-a", code=3)
        assert space.directory.exists()


def test_a_stalled_drill_fails_with_its_last_progress(log, tmp_path, monkeypatch):
    async def hang(*_):
        await trio.sleep_forever()

    log.save(tmp_path)
    monkeypatch.setattr(drill_run, "STALL_S", 0.2)
    monkeypatch.setattr(drill_run.RestoreDrill, "_prove_newest", hang)
    assert drill(code=1)["problem"] == "no progress for 200 ms: it has restored nothing"


async def test_the_recovery_of_the_restored_broker_is_progress(tmp_path, autojump_clock):
    event = json.dumps({"event": "broker.progress", "kind": "recovery", "text": "recovers"})
    (tmp_path / "log").write_text(f"a warning\n{event}\n{event[:-5]}")
    shown = []
    with trio.move_on_after(5):
        await follow_recovery(tmp_path / "log", shown.append)
    assert shown == ["the restored broker recovers"]

"""A recovery chooses the backup that was asked for, and says all that it loses."""

import pytest

from broker_trio.ops.backup import recovery
from broker_trio.ops.backup.bucket import lineages
from broker_trio.ops.backup.bucket.layout import Lineage
from broker_trio.ops.backup.manifest import BackupDamaged, describe_file
from broker_trio.ops.backup.reading import BackupEntry, format_time
from broker_trio.ops.backup.recovery import choose_backup, describe_lost_piece, plan_recovery
from broker_trio.ops.errors import Failure
from tests.unit.ops.backup.bucket.short_log import Host


@pytest.fixture
def host():
    """It has taken two backups, whose logs end at 20 and 50."""
    host = Host()
    host.ship(20)
    host.ship(50, after_s=60)
    host.first, host.second = host.bucket.list_backups("b")
    return host


def test_time_or_name_chooses_the_backup(host):
    first, second = host.first, host.second
    for name, at_ms, expected in [
        ("b", None, second),
        ("b", second.time_ms, second),
        ("b", second.time_ms - 1, first),
        (first.name, None, first),
        (first.name, first.time_ms, first),
    ]:
        assert choose_backup(host.bucket, name, at_ms).entry == expected


def test_missing_backup_is_explained(host):
    first = host.first
    oldest = f"the oldest backup of b was taken at {format_time(first.time_ms)}"
    for name, at_ms, text in [
        ("b", first.time_ms - 5_000, oldest),
        (first.name, first.time_ms - 1, f"{first.name} was taken at"),
        ("other", None, "has no backup of other; its brokers: b"),
        ("other", first.time_ms, "has no backup of other; its brokers: b"),
    ]:
        with pytest.raises(Failure, match=text):
            choose_backup(host.bucket, name, at_ms)
    with pytest.raises(Failure, match="its brokers: none"):
        choose_backup(Host().bucket, "b", None)


def test_lost_table_stops_the_plan_and_names_an_earlier_time(host):
    for name in host.list_stored("tables"):
        del host.objects.stored[name]
    with pytest.raises(BackupDamaged) as damage:
        plan_recovery(host.bucket, "b", None)
    assert damage.value.advice.endswith(format_time(host.second.time_ms - 1_000))


def test_plan_of_the_newest_backup_names_only_its_age_and_size(host, monkeypatch):
    monkeypatch.setattr(recovery, "KEY_VALUES_PATH", "cluster/accounts.json")
    host.ship(90, begins=(30, 30), after_s=0.5)
    monkeypatch.setattr(lineages, "now_ms", lambda: host.second.time_ms + 2 * lineages.SILENCE_MS)
    plan = plan_recovery(host.bucket, "b", None)
    assert (plan.backup.end, plan.missing_pieces, plan.activity) == (90, 0, "")
    assert len(plan.lines) == 2
    assert "with 60 bytes of log from lineage 1" in plan.lines[0]


def test_plan_of_an_earlier_time_names_what_the_bucket_has_beyond_it(host, monkeypatch):
    monkeypatch.setattr(lineages, "now_ms", lambda: host.first.time_ms + lineages.SILENCE_MS)
    plan = plan_recovery(host.bucket, "b", host.first.time_ms)
    assert "b does not get 30 bytes more of its log" in plan.lines[2]
    assert plan.lines[3].startswith("the key-value settings are lost")
    assert "another site may still run b" in plan.activity

    newer = Lineage(host.bucket.objects, "b", 2)
    newer.put_compressed(newer.name_backup(host.second.time_ms + 1, 0, 10), b"")
    assert "does not get lineage 2" in plan_recovery(host.bucket, "b", host.first.time_ms).lines[2]


def test_plan_counts_the_pieces_that_the_bucket_has_lost(host):
    del host.objects.stored[host.list_stored("log")[1]]
    plan = plan_recovery(host.bucket, "b", None)
    assert plan.missing_pieces == 1
    assert plan.lines[-1].startswith("b loses the messages from offset 10 to 20 of its log")


def test_piece_of_a_directory_loses_only_its_damaged_messages():
    entry = BackupEntry(broker="b", name="b-1", time_ms=0, begin=0, end=1)
    text = describe_lost_piece(entry, describe_file(f"log/{0:020d}", b"x"))
    assert text == "b loses the damaged messages from offset 0 to 1 of its log"

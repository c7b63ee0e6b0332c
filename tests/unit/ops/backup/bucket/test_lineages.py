"""Only the newest lineage's stores write, and expiry leaves every listed backup whole."""

import pytest
from msgspec.structs import replace

from broker_trio.ops.backup.bucket import lineages
from broker_trio.ops.backup.bucket.lineages import claim_lineage, expire_backups, join_lineage
from broker_trio.ops.errors import SafetyRefusal
from tests.unit.ops.backup.bucket.short_log import DAY_S, Host


def test_stores_join_only_through_a_member_of_the_newest_lineage():
    host = Host()
    bucket = host.bucket
    assert claim_lineage(bucket, "b", {"a"}, force=False)
    host.objects.on_request = host.on_request
    assert join_lineage(bucket, "b", {"a", "b"}).number == 1
    assert host.list_requests("put", "lineages") == ["b/lineages/000001-b"]
    with pytest.raises(SafetyRefusal, match="other stores"):
        join_lineage(bucket, "b", {"c"})
    assert [claim_lineage(bucket, "b", {"c"}, force=False) for _ in range(2)] == [True, False]
    assert join_lineage(bucket, "b", {"c"}).number == 2
    with pytest.raises(SafetyRefusal, match="recovered elsewhere"):
        join_lineage(bucket, "b", {"b"})


def test_claim_needs_ninety_seconds_of_silence_or_force(monkeypatch):
    host = Host()
    monkeypatch.setattr(lineages, "now_ms", host.clock.wall_ms)
    host.ship(10)
    host.clock.sleep(89.999)
    with pytest.raises(SafetyRefusal, match="may still run"):
        claim_lineage(host.bucket, "b", {"c"}, force=False)
    assert claim_lineage(host.bucket, "b", {"c"}, force=True)
    host.clock.sleep(0.001)
    assert claim_lineage(host.bucket, "b", {"d"}, force=False)


@pytest.fixture
def host():
    """It has taken a backup of two records on each of three days, and deleted one each day."""
    host = Host()
    for begin in (0, 10, 20):
        host.ship(begin + 20, after_s=DAY_S, begins=(begin, begin))
    return host


def test_manifests_go_first_and_then_what_no_other_backup_needs(host):
    assert expire_backups(host.bucket, host.status.newest, 1) == 4
    deleted = [name.split("/")[2] for verb, name in host.requests if verb == "delete"]
    assert deleted == ["backups", "log", "tables", "tables"]
    restored = list(map(host.restore, host.bucket.list_backups("b")))
    assert restored == [host.log[10:30], host.log[20:40]]


def test_one_clock_that_is_ahead_expires_nothing_and_no_backup_is_listed_in_vain(host):
    ahead = replace(host.status.newest, time_ms=2 * host.clock.wall_ms())
    host.requests.clear()
    assert (expire_backups(host.bucket, ahead, 2), host.list_requests("list", "backups")) == (0, [])


@pytest.mark.parametrize("has_tables", [True, False])
def test_earlier_lineage_expires_completely_and_a_later_one_not_at_all(host, has_tables):
    if not has_tables:
        host.objects.delete(host.list_stored("tables"))
    for store in "ca":
        claim_lineage(host.bucket, "b", {store}, force=True)
    host.ship(30, after_s=2 * DAY_S)
    assert expire_backups(host.bucket, replace(host.status.newest, lineage=0), 1) == 0
    expire_backups(host.bucket, host.status.newest, 1)
    assert (host.list_stored("000001"), host.restore()) == ([], host.log[20:30])


def test_day_expires_at_midnight():
    host = Host()
    host.ship(10)
    to_midnight_s = DAY_S - host.clock.wall_ms() // 1_000 % DAY_S
    for after_s, expires in ((to_midnight_s + DAY_S - 0.001, False), (0.001, True)):
        host.ship(10, after_s=after_s)
        assert bool(expire_backups(host.bucket, host.status.newest, 1)) == expires

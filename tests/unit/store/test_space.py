"""Tests what a store deletes, logs and reports when other files fill its disk."""

import pytest
import trio
from structlog.testing import capture_logs

from broker_trio.runtime.seams import Usage
from broker_trio.store.retention import WAITING_S
from broker_trio.store.space import DiskGauge, SpacePolicy
from tests.unit.store.retention_rig import NO_HOUR, Rig


@pytest.fixture
async def rig(autojump_clock, nursery):
    rig = Rig(NO_HOUR)
    await nursery.start(rig.store.run)
    await rig.fill()
    await trio.sleep(3)
    return rig


def add_stray_file(rig, *, used, log_share):
    rig.disk.capacity_bytes = int(rig.store.log.max_offset / log_share)
    size = int(used * rig.disk.capacity_bytes) - rig.disk.used_bytes
    rig.disk.open("stray", create=True).reserve(0, size)


@pytest.mark.parametrize(
    ("policy", "used", "deletes", "refuses"),
    [
        ("MASTER", 0.86, True, False),
        ("MASTER", 0.885, False, False),
        ("MASTER", 0.905, True, False),
        ("MASTER", 0.95, False, True),
        ("SLAVE", 0.905, False, True),
        ("SLAVE", 0.99, True, True),
        ("LEAVING", 0.905, False, False),
    ],
)
async def test_segments_go_only_if_that_reaches_a_goal(rig, policy, used, deletes, refuses):
    rig.store.user.choose_space_policy = lambda: SpacePolicy[policy]
    add_stray_file(rig, used=used, log_share=0.03)
    await trio.sleep(3)
    log = rig.store.log
    assert (log.min_offset > 0, log.refusal is not None) == (deletes, refuses)
    status = rig.store.retention.describe_disk()
    assert (status.shortage, status.has_deleted) == ("other_files", deletes)


async def test_master_waits_for_its_slave_only_for_a_while(rig):
    rig.store.user.choose_space_policy = lambda: SpacePolicy.WAITING
    add_stray_file(rig, used=0.905, log_share=0.08)
    await trio.sleep(WAITING_S - 2)
    assert rig.store.log.min_offset == 0
    assert "by other files" in rig.store.log.refusal.remark
    await trio.sleep(4)
    assert 0.85 < rig.store.retention.used_ratio <= 0.89


@pytest.mark.parametrize(
    ("other_log", "expected"),
    [(range(9_000), "yes"), (range(4_095), "no"), (range(4_096, 9_000), "no"), (None, "unknown")],
)
async def test_warning_comes_before_the_deletion_and_names_the_other_copy(rig, other_log, expected):
    async def ask():
        return other_log

    rig.store.user.ask_other_log = ask
    rig.use(0.86)
    with capture_logs() as lines:
        await rig.store.retention.sweep()
    warning, deleted = [one for one in lines if one["event"].startswith("retention.")]
    assert (warning["log_level"], warning["bytes"]) == ("warning", 4_096)
    assert (warning["other_copy"], deleted["event"]) == (expected, "retention.deleted")


async def test_shortage_of_inodes_deletes_nothing_and_ends_only_with_enough(rig):
    retention = rig.store.retention
    for free, shortage, is_exhausted in ((5, "", False), (0, "inodes", True), (5, "inodes", False)):
        rig.disk.inodes_max = rig.disk.used_inodes + free
        assert await retention.sweep() == 0
        status = retention.describe_disk()
        assert (status.shortage, status.is_exhausted) == (shortage, is_exhausted)
    rig.disk.inodes_max += 100
    retention.check_space()
    assert retention.describe_disk().shortage == ""


@pytest.mark.parametrize(
    ("failing_s", "causes"), [(1, ["commit_log"]), (10, ["commit_log", "quota"])]
)
def test_quota_is_blamed_only_if_writes_go_on_failing_after_a_deletion(failing_s, causes):
    gauge = DiskGauge(NO_HOUR)
    with capture_logs() as lines:
        gauge.measure(Usage(total=1_000, free=0), 1_000, now=0)
        for now in range(1, 20):
            gauge.write_failed_at = min(now, failing_s)
            gauge.measure(Usage(total=1_000, free=500), 500, now)
    assert [line["cause"] for line in lines if line["event"] == "disk.short"] == causes
    assert gauge.shortage == ""

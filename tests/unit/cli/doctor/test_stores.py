"""What `doctor` and the drill `corrupt_disk` conclude from the report on a store."""

import pytest
from msgspec.structs import replace

from broker_trio.ops.doctor.cluster_facts import BrokerSeen
from broker_trio.ops.doctor.stores import judge_store
from broker_trio.ops.drill.run.repair import describe_repair
from broker_trio.ops.errors import Failure
from broker_trio.wire.integrity import DamageFinding, IntegrityReport, PassProgress

DAY_MS = 86_400_000
NOW_MS = 10 * DAY_MS
HEALTHY = IntegrityReport(
    now_ms=NOW_MS,
    interval_s=86_400,
    since_ms=1,
    verified_ms=NOW_MS - 5_000,
    running=None,
    last=None,
    repaired_count=0,
    repaired_ms=0,
    lost_count=0,
    lost_ms=0,
    damaged=(),
    findings=(),
    log_begin=0,
    behind_bytes=0,
)
FINDING = DamageFinding(outcome="repaired", path="commitlog/0", problem="", position=512, size=512)


@pytest.mark.parametrize(
    ("changes", "level", "text"),
    [
        ({}, "ok", "verified 5 s ago"),
        ({"verified_ms": 0, "since_ms": NOW_MS}, "info", "not verified yet"),
        ({"verified_ms": 0}, "warn", "overdue"),
        ({"verified_ms": DAY_MS}, "warn", "overdue"),
        ({"verified_ms": DAY_MS, "interval_s": 0}, "info", "verified 9 d"),
        ({"repaired_count": 2, "repaired_ms": NOW_MS}, "warn", "2 repairs"),
        ({"behind_bytes": 1 << 30}, "warn", "only the other replica has the oldest 1.0 GiB"),
        ({"lost_count": 1, "lost_ms": NOW_MS}, "fail", "1 message lost"),
        ({"lost_count": 1, "lost_ms": DAY_MS}, "ok", "1 message lost"),
        ({"damaged": (FINDING,)}, "fail", "waits for a repair"),
        ({"last": PassProgress(number=1, begun_ms=1, different_bytes=512)}, "fail", "differs"),
    ],
)
def test_level_follows_the_report(changes, level, text):
    finding = judge_store(BrokerSeen("a", 0, "h:1", {}, {}, integrity=replace(HEALTHY, **changes)))
    assert finding.level == level
    assert text in finding.text


def test_drill_accepts_only_a_new_repair_of_its_own_message():
    after = replace(HEALTHY, findings=(FINDING,))
    assert "512 bytes at 512" in describe_repair(HEALTHY, after, range(400, 600))
    for before, record in ((after, range(400, 600)), (HEALTHY, range(400, 512))):
        with pytest.raises(Failure, match="no repair"):
            describe_repair(before, after, record)
    with pytest.raises(Failure, match="given up"):
        describe_repair(HEALTHY, replace(after, lost_count=1), range(400, 600))

"""The verdict names the cause that the figures show, and none if they show none."""

from dataclasses import replace

import pytest

from broker_trio.ops.capacity.steps import ReplicaFigures
from broker_trio.ops.capacity.verdict import judge_step
from tests.unit.ops.capacity.steps import FULL_PROXY, HALF_PROXY, LIMIT_MS, make_step

BUSY_LOOP = {"loop_lag_ms": 14, "flush_ms": 16, "replication_wait_ms": 35}
SLOW_DISK = {"flush_ms": 45, "replication_wait_ms": 95}
SLOW_SLAVE = {"replication_wait_ms": 85}
IDLE = {"cpu_ratio": 0.4}
LATE = {"loop_lag_ms": 60}
STALLED = ReplicaFigures(loop_lag_ms=495)
CASES = {
    "cpu": {
        "sends queue at a saturated master": make_step(600, master=BUSY_LOOP, saturation=0.95),
        "a late loop makes flushes and the slave look slow": make_step(
            120, master={"loop_lag_ms": 60, "flush_ms": 65, "replication_wait_ms": 110}
        ),
        "no send waits for the stalled slave": make_step(
            120, master={"loop_lag_ms": 60, "replication_wait_ms": 0}, slave=STALLED
        ),
        "only the consumer is behind": make_step(30, unread=9_000, saturation=0.9),
    },
    "master_stalls": {
        "an idle master on a busy host": make_step(120, master=LATE | IDLE, saturation=0.08),
        "a full core beside a low saturation": make_step(120, master=LATE, saturation=0.08),
        "half saturated on a shared host": make_step(120, master=LATE, saturation=0.49),
        "saturated on a fraction of a core": make_step(
            900, master=LATE | {"cpu_ratio": 0.2}, saturation=0.95
        ),
    },
    "disk": {
        "slow flushes although the core is full": make_step(90, master=SLOW_DISK),
        "the slave's disk is as slow": make_step(
            110, master=SLOW_DISK | {"replication_wait_ms": 240}
        ),
        "saturated by holding sends back": make_step(900, master=SLOW_DISK | IDLE, saturation=1),
        "an asynchronous flush falls behind": make_step(
            9, failed=80, master={"refused_for_disk": 80}, waits_for_flush=False
        ),
    },
    "slave": {
        "late acknowledgements": make_step(90, master=SLOW_SLAVE),
        "saturated by holding sends back": make_step(900, master=SLOW_SLAVE | IDLE, saturation=1),
        "an asynchronous slave falls behind": make_step(9, master={"slave_behind": 9_000}),
        "it stalls for longer than the master": make_step(
            590, master={"loop_lag_ms": 196, "replication_wait_ms": 495} | IDLE, slave=STALLED
        ),
        "no send waits for the slow flushes": make_step(
            90, master=SLOW_DISK, waits_for_flush=False
        ),
    },
    "proxy": {
        "one of its workers is full": make_step(200, proxy=FULL_PROXY),
        "it runs late": make_step(200, proxy=replace(HALF_PROXY, loop_lag_ms=90)),
    },
    "load_generator": {
        "it is fuller than the proxy": make_step(200, proxy=FULL_PROXY, generator_cpu_ratio=1.0),
        "it is late beside a busy master": make_step(
            90, generator_lag_ms=40, master=BUSY_LOOP, saturation=0.9
        ),
        "its consumer is behind": make_step(30, unread=9_000, generator_cpu_ratio=0.99),
    },
    "unknown": {
        "the proxy has time to spare": make_step(200, proxy=HALF_PROXY),
        "a full core alone proves nothing": make_step(200),
        "nor does saturation on an idle one": make_step(200, master=IDLE, saturation=1),
        "a single broker has no slave to blame": make_step(90, master=SLOW_SLAVE, slave=None),
        "nor does the generator's": make_step(200, generator_cpu_ratio=1.0),
    },
}


@pytest.mark.parametrize(
    ("cause", "case"), [(cause, case) for cause, cases in CASES.items() for case in cases]
)
def test_verdict_names_what_the_figures_show(cause, case):
    step = CASES[cause][case]
    assert step.describe_failure(LIMIT_MS)
    assert cause == judge_step(step, LIMIT_MS).cause


def test_late_generator_is_not_blamed_for_a_far_longer_queue_at_the_master():
    step = make_step(900, generator_lag_ms=30, master=BUSY_LOOP, saturation=1)
    assert judge_step(step, LIMIT_MS).cause == "cpu"


@pytest.mark.parametrize(
    ("step", "evidence"),
    [
        (make_step(600, saturation=0.95), "saturation was 95%"),
        (make_step(120, master=LATE | IDLE, saturation=0.08), "ran 60 ms late, although"),
        (make_step(90, master=SLOW_DISK), "flushes took 45 ms"),
        (make_step(90, master=SLOW_SLAVE), "sends waited 85 ms for the slave"),
        (make_step(90, generator_lag_ms=40), "ran 40 ms late"),
        (make_step(200, slave=None), "flushes took 2 ms; there is no slave"),
    ],
)
def test_evidence_has_the_observed_figure(step, evidence):
    assert evidence in judge_step(step, LIMIT_MS).evidence

"""Bounds what idle lite topics cost, with enough of them to fill every cache."""

import pytest

from tests.bench.benchmarks import lite
from tests.bench.harness.run import Run

pytestmark = pytest.mark.bench


def test_idle_lite_topics_stay_within_the_limits_of_memory_files_and_time():
    with Run("lite", is_quick=False) as run:
        one, many = lite.measure_one(run), lite.measure_many(run, 120_000)
    assert many.master_mb - one.master_mb <= 100
    assert many.slave_mb - one.slave_mb <= 100
    assert many.files - one.files <= 20
    assert many.failover_s - one.failover_s <= 5
    assert many.start_s - one.start_s <= 5

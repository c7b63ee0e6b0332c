"""Measures small tables, and bounds each loop's longest task step and the cost of one
more topic.
"""

import pytest

from tests.bench import tables

pytestmark = pytest.mark.bench

STEP_MS_MAX = 50.0
"""No step of these tables takes over 8 ms; the page of metrics in one step takes 130 ms."""
COST_RATIO_MAX = 3.0
"""One more topic costs as much with 2,000 topics as with 100. Were all of them printed for it, it
would cost 14 times as much."""


def test_large_tables_hold_no_loop_up():
    """Both bounds are wide, because other programs on the machine lengthen CPU time too."""
    sizes = ["--topics", "2000", "--offsets", "8000", "--groups", "200"]
    document = tables.main([*sizes, "--rounds", "1", "--persist-s", "1", "--pair"])
    assert len(document["longest_step_ms"]) == 10
    for what, steps in document["longest_step_ms"].items():
        assert len(steps) == (1 if what == "brokers left" else 3)
        assert min(steps.values()) > 0
        assert max(steps.values()) <= STEP_MS_MAX, what
    few, many = document["topic_cpu_ms"].values()
    assert 0 < many <= COST_RATIO_MAX * few

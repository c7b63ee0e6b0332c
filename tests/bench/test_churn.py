"""Runs the churn benchmark with enough clients to fill the broker's table of SQL92 filters."""

import pytest

from tests.bench import churn

pytestmark = pytest.mark.bench


def test_short_lived_clients_leave_at_most_10_mb(tmp_path):
    assert churn.measure(tmp_path, 5_000) <= churn.GROWTH_MB_MAX

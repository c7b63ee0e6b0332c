"""The benchmark of workers runs, and an idle worker stays within its memory."""

import pytest

from tests.bench.worker import measure

pytestmark = pytest.mark.bench


def test_an_idle_worker_takes_at_most_50_mb(tmp_path):
    """One round says nothing about the CPU time that the runner adds: other load decides it."""
    assert 10 < measure(tmp_path, rounds=1)["idle_mb"] <= 50

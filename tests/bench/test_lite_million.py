"""Runs the benchmark of a million lite topics with so many that every cache is full."""

import pytest

from tests.bench import lite_million

pytestmark = pytest.mark.bench


def test_idle_lite_topics_stay_within_the_limits_of_memory_files_and_time():
    assert lite_million.main(["--count", "120000"]) == 0

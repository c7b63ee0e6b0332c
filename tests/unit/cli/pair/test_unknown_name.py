"""A mistyped name is told from a pair that is down, whose commands exit with 4."""

import pytest

from tests.unit.cli.live import live

pytestmark = pytest.mark.medium


def test_mistyped_pair_is_not_taken_for_one_that_is_down() -> None:
    lines = ["pair pause typo", "promote typo/2 --yes", "fence typo/1 --yes"]
    with live() as cluster:
        for line in lines:
            error = cluster.run(*line.split(), code=1).stderr
            assert "no nameserver knows a pair named typo" in error, line
            assert "next: broker-trio cluster list" in error, line
        drill = cluster.run("drill", "plan", "kill_master", "--fleet", "--pair=typo", code=1)
        assert "no nameserver knows a pair named typo" in drill.stderr
        assert "check the name" in cluster.run("pair", "status", "typo", code=1).stdout

"""A pause that misses a pair is no success, because that pair would go on delivering."""

from pathlib import Path

import pytest

from tests.guards.stage import MASTER, SINGLE, SLAVE, kill
from tests.partial.two_brokers import open_two_brokers

pytestmark = pytest.mark.medium


@pytest.mark.parametrize("dead", [[MASTER], [MASTER, SLAVE]], ids=["no master", "pair gone"])
def test_pause_and_resume_fail_and_name_the_pair(tmp_path: Path, dead: list[str]) -> None:
    with open_two_brokers(tmp_path, count=2) as stage:
        for name in dead:
            stage.do(kill(name))
        for verb in ("pause", "resume"):
            result = stage.run("group", verb, "billing", "--yes", code=1)
            assert f"done on {SINGLE}, and not on {MASTER}" in result.stderr
            assert f"{verb}d on" not in result.stdout

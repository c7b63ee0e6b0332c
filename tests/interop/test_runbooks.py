"""Runs the commands of all runbooks on a healthy pair.

Commands that would change something stand in runbooks with `--dry-run`, or show first what they
would do and exit with 3; drain and undrain are run for real, in the order of the text.
"""

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.interop.monitored import Monitored, monitored
from tests.interop.runbooks import RUNBOOKS, commands, run_all

pytestmark = pytest.mark.slow


@pytest.fixture
def running(tmp_path: Path) -> Iterator[Monitored]:
    with monitored(tmp_path / "monitored", history_s=12) as found:
        yield found


def test_every_command_of_every_runbook_runs(running: Monitored) -> None:
    """None is misspelt, and none does harm by itself."""
    found = list(dict.fromkeys(one for path in RUNBOOKS for one in commands(path.stem)))
    assert len(found) > 20
    assert run_all(running, found) == []

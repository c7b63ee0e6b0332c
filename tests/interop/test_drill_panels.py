"""The drills' dashboard over a real drill, whose page of metrics a node exporter passes on."""

import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.interop.error_panels import ErrorPanel, above, wait_shown
from tests.interop.monitored import COMMAND, Monitored, monitored

pytestmark = pytest.mark.slow
DRILL_S = 600.0
DRILL = ("drill", "run", "kill-master", "--confirm", "DefaultCluster", "--steady", "10", "--json")
WHILE_IT_RUNS = (ErrorPanel("bt-drills", "Running now", above(0)),)
AFTERWARDS = (
    ErrorPanel("bt-drills", "Last runs", above(0, drill="kill_master")),
    ErrorPanel("bt-drills", "Downtime and duplicates", above(0)),
    ErrorPanel("bt-drills", "Acknowledged and unknown", above(0)),
)


@pytest.fixture
def running(tmp_path: Path) -> Iterator[Monitored]:
    with monitored(tmp_path / "m", history_s=5, stand_in=False) as found:
        yield found


def test_a_drills_panels_show_it(running: Monitored, tmp_path: Path) -> None:
    """That it runs while it does; then how long nobody could send, and that nothing was lost."""
    quiet = ErrorPanel("bt-drills", "Running now", lambda _, value: value == 0)
    wait_shown(running, quiet)
    words = ["--dir", str(tmp_path / "m/cluster"), "--keep", str(tmp_path / "kept")]
    words += ["--textfile", str(tmp_path / "m/textfile")]
    with subprocess.Popen(
        [*COMMAND, *DRILL, *words], stdin=subprocess.DEVNULL, stdout=subprocess.PIPE,
        stderr=subprocess.PIPE, text=True,
    ) as drill:  # fmt: skip
        for panel in WHILE_IT_RUNS:
            wait_shown(running, panel)
        reported, output = drill.communicate(timeout=DRILL_S)
    assert drill.returncode == 0, reported[-2000:] + output
    for panel in AFTERWARDS:
        wait_shown(running, panel)
    wait_shown(running, quiet)
    lost = ErrorPanel("bt-drills", "Messages lost", lambda _, value: value == 0)
    wait_shown(running, lost)

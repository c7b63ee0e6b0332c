"""Raises each alert by a fault of real processes, and sees it resolved when that is fixed.

This file has the faults of the monitoring itself; test_pages_*.py have the others, each with a
cluster of its own, so that they can run side by side.
While the fault is there, the panels that must show it do, and the commands of its runbook run.
The last lines report which alerts were never seen so with the expression that they have now;
`seen_firing.py` keeps the report, and prints it without a run.
"""

import pytest

from tests.interop.breakable import Site
from tests.interop.faults import FAULTS
from tests.interop.faults.monitoring import MONITOR, MONITORING
from tests.interop.paging import (
    FIRES_S,
    RESOLVES_S,
    fires_and_is_resolved,
    note,
    running,
    wait_until,
)
from tests.interop.runbooks import others, run_other
from tests.interop.seen_firing import record

__all__ = ["running"]  # fixtures

pytestmark = pytest.mark.slow


@pytest.mark.parametrize("name", [name for name in MONITORING if name != MONITOR])
def test_an_alert_fires_on_its_fault_and_is_resolved(running, name, capsys):
    fires_and_is_resolved(running, name, capsys)


def test_the_watchdog_ends_with_its_prometheus(
    running: Site, capsys: pytest.CaptureFixture[str]
) -> None:
    """The command of its runbook says whether the Alertmanager has it."""
    (command,) = [each for each in others("Watchdog") if each.startswith("amtool ")]
    substitutions = running.substitutions()

    def heard() -> bool:
        reported = run_other(command, substitutions)
        assert reported.failure == ""
        return "Watchdog" in reported.text

    wait_until(running, heard, FIRES_S)
    fault = FAULTS[MONITOR]
    fault.do(running)
    try:
        resolved_s = wait_until(running, lambda: not heard(), RESOLVES_S)
    finally:
        fault.undo(running)
    fired_s = wait_until(running, heard, FIRES_S)
    record(MONITOR, fault.raises)
    note(capsys, f"{MONITOR}: ended {resolved_s} s, fired {fired_s} s")

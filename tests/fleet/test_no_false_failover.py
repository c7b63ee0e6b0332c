"""A healthy pair takes no action while other programs keep all cores busy.

It runs for a minute, or BROKER_TRIO_QUIET_S seconds. BROKER_TRIO_BUSY is the number of busy
loops that it starts: one for each core, or 0 on a machine that has enough other work.
"""

import os
import subprocess
import sys
import time
from contextlib import ExitStack
from pathlib import Path

import pytest

from tests.fleet.plays import figure

pytestmark = pytest.mark.fleet
QUIET_S = float(os.environ.get("BROKER_TRIO_QUIET_S", "60"))
LOOPS = int(os.environ.get("BROKER_TRIO_BUSY", os.cpu_count()))


def idle_s():
    """For how long each core has been idle since the boot, on average."""
    return float(Path("/proc/uptime").read_text().split()[1]) / os.cpu_count()


def epochs(fleet):
    reported = fleet.pair()
    assert reported["takeover"] == "auto"
    return [
        (one["kept"]["promised"], one["takeover"]["orders"])
        for one in reported["replicas"].values()
    ]


def test_busy_cores_cause_no_action(watched):
    """Both replicas stay in their epoch, and every send is acknowledged."""
    before = epochs(watched)
    with watched.load("busy", rate=100) as ledger, ExitStack() as loops:
        for _ in range(LOOPS):
            loop = loops.enter_context(subprocess.Popen([sys.executable, "-c", "while True: pass"]))
            loops.callback(loop.kill)
        idle_before = idle_s()
        time.sleep(QUIET_S)
        busy = 1 - (idle_s() - idle_before) / QUIET_S
    figure("busy cores", seconds=QUIET_S, busy=round(busy, 3), before=before, after=epochs(watched))
    ledger.must_be_healthy("sends beside busy cores")
    assert epochs(watched) == before
    assert busy > 0.9

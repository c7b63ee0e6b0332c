"""Runs short trials of the benchmarks of the highest rate and of peaks. No speed is judged."""

import json
import os
import signal
import sys
from contextlib import ExitStack

import pytest

from tests.bench import ceiling, overload, peaks
from tests.bench.ceiling_rig import OURS, PREVIOUS, Rig
from tests.bench.peaks_watchers import watched
from tests.interop import cache
from tests.waiting import wait_for

pytestmark = pytest.mark.bench
TRIAL = ["--rounds", "1", "--seconds", "1"]


@pytest.fixture(autouse=True)
def _go():
    cache.require("go")


def test_ceiling_measures_ours_beside_the_previous_release(tmp_path):
    rows, saved = ["groups", "cpu", "catch-up"], tmp_path / "runs.json"
    runs = ceiling.main([*TRIAL, "--only", *rows, "--sides", PREVIOUS, "--json", str(saved)])
    assert runs == json.loads(saved.read_text())["runs"]
    assert all(runs[row][side][0]["per_s"] > 0 for row in rows for side in (OURS, PREVIOUS))


def test_each_kind_of_peak_reaches_a_secured_pair(monkeypatch):
    monkeypatch.setitem(peaks.PEAKS["reconnects"], "producers", 40)
    monkeypatch.setitem(peaks.PEAKS["proxy"], "threads", 2)
    delivering = ["overload", "proxy", "timers"]
    runs = peaks.main([*TRIAL, "--modes", "secured", "--only", *delivering, "reconnects"])
    assert all(runs[f"{peak}, secured"][OURS][0]["received_per_s"] > 0 for peak in delivering)
    assert runs["reconnects, secured"][OURS][0]["refused_percent"] < 100


def test_lone_sender_is_measured_with_sends_in_flight_and_as_an_import(monkeypatch):
    monkeypatch.setattr(overload, "IN_FLIGHT", (200, 5_000))
    monkeypatch.setattr(overload, "IMPORTED", 100)
    monkeypatch.setattr(overload, "IMPORTERS", (overload.JAVA_5,))
    runs = overload.main(["--rounds", "1", "--seconds", "3"])
    assert runs["5,000 in flight"][OURS][0]["ratio"] > 0
    assert runs[f"import with {overload.JAVA_5}"][OURS][0]["failed"] == 0


def test_watcher_of_health_sees_the_loss_of_the_slave():
    with ExitStack() as stack:
        pair = Rig(stack).start_ours(sys.executable, is_secured=False)
        with watched(pair) as health:
            os.kill(pair.servers.slave_pids[0], signal.SIGKILL)
            wait_for(lambda: {"in sync", "routes"} <= health.changes, "the changes")
    assert any(change.startswith("/readyz of the slave") for change in health.changes)

"""Fills the disk of a real Prometheus, and checks which alerts its Alertmanager has then."""

import json
import time
import urllib.request
from contextlib import ExitStack, closing
from pathlib import Path

import pytest

from grafana.src import limits
from grafana.src.scrapes import TWO_SCRAPES
from tests.interop import monitored
from tests.interop.breakable import DISK_BYTES, may_unshare, small_disks, watcher
from tests.interop.cache import give_up
from tests.interop.metrics_page import MetricsPage
from tests.interop.seen_firing import record
from tests.waiting import wait_for

pytestmark = pytest.mark.slow
FIREWALL_AGE_S = 2
"""A rule that counts the age of the last stored sample would fire before Watchdog stops."""


def write_healthy_page() -> str:
    """The further series soon use up the last block of Prometheus' write-ahead log."""
    further = "".join(f'further{{number="{number}"}} 1\n' for number in range(500))
    return f"brokertrio_firewall_seen_timestamp_seconds {time.time()}\n{further}"


def wait_for_alerts(alertmanager: str, expected: set[str]) -> None:
    def read_names() -> set[str]:
        with urllib.request.urlopen(f"http://{alertmanager}/api/v2/alerts", timeout=20) as response:
            return {alert["labels"]["alertname"] for alert in json.load(response)}

    wait_for(lambda: read_names() == expected, read_names, 60, pause_s=0.5)


def test_a_full_disk_stops_the_watchdog_and_pages_without_a_false_alert(tmp_path: Path) -> None:
    if not may_unshare():
        give_up("unshare -rm is not allowed here: small disks cannot be made")
    with ExitStack() as stack:
        page = stack.enter_context(closing(MetricsPage(write_healthy_page)))
        command, receiver = monitored.alertmanager_command(tmp_path / "alertmanager")
        stack.callback(watcher(command, receiver, tmp_path / "alertmanager", "/-/ready").stop)

        directory = tmp_path / "prometheus"
        tested = monitored.Tested(
            shorter={TWO_SCRAPES: "8s"},
            smaller={str(limits.FIREWALL_AGE_S): str(FIREWALL_AGE_S)},
            alertmanager=receiver,
        )
        jobs = {"node": [monitored.target(page.address, "", "")]}
        command, address = monitored.prometheus_command(directory, jobs, tested)
        holder = stack.enter_context(small_disks([directory / "data"]))
        enter = ["nsenter", "-t", str(holder), "-U", "-m", "--preserve-credentials"]
        prometheus = watcher([*enter, *command], address, directory, "/-/ready")
        stack.callback(prometheus.stop)
        wait_for_alerts(receiver, {"Watchdog"})

        filler = Path(f"/proc/{holder}/root{directory}/data/somebody-elses-file")
        with pytest.raises(OSError, match="No space left"):
            filler.write_bytes(bytes(DISK_BYTES))
        wait_for_alerts(receiver, {"SamplesNotStored"})
        assert prometheus.running

        filler.unlink()
        wait_for_alerts(receiver, {"Watchdog"})
    record("monitor_disk_full", ["SamplesNotStored", "Watchdog"])

"""A Prometheus that is not ours scrapes a secured cluster without monitors, as it grows."""

import json
from pathlib import Path
from typing import Any

import pytest
import yaml

from broker_trio.ops.lab.plan import HostCounts
from tests.fleet.plays import booted
from tests.fleet.verbs import Small
from tests.interop.waiting import wait_for

pytestmark = pytest.mark.fleet

THEIRS = "monitor1"
EXPORT = "/etc/prometheus/broker-trio-lab"
OWN_JOB = {"job_name": "node", "static_configs": [{"targets": ["127.0.0.1:9"]}]}  # always down
GET = "import sys, urllib.request; print(urllib.request.urlopen(sys.argv[1]).read().decode())"


class Unmonitored(Small):
    """The lab's monitor is in a group that the playbooks do not know."""

    def inventory(self) -> Path:
        file = super().inventory() / "hosts.yml"
        file.write_text(file.read_text().replace(" monitors:", " others:"))
        return file.parent

    def api(self, path: str) -> Any:
        url = f"http://127.0.0.1:9090/api/v1/{path}"
        done = self.lab.execute(THEIRS, "python3", "-c", GET, url, check=False)
        return {} if done.returncode else json.loads(done.stdout)["data"]

    def wait_until_scraped(self, *hosts: str) -> None:
        def up() -> set[tuple[str, str]]:
            targets = [
                e for e in self.api("targets").get("activeTargets", []) if e["health"] == "up"
            ]
            return {(each["labels"]["host"], each["scrapeUrl"].split(":")[0]) for each in targets}

        expected = {(host, scheme) for host in hosts for scheme in ("https", "http")}
        wait_for(lambda: up() == expected, f"servers and node exporters of {hosts}", 180)


@pytest.mark.usefixtures("lab_can_run")
def test_existing_prometheus_scrapes_the_cluster_and_follows_scale_out(
    bundle: Path, tmp_path: Path
) -> None:
    with booted("theirs", HostCounts(pairs=1, nameservers=1, monitors=1)) as lab:
        fleet = Unmonitored(lab, bundle, tmp_path)
        fleet.variables |= {
            "node_exporter_mode": "install",
            "prometheus_export_dir": "/etc/prometheus",
            "prometheus_export_hosts": [THEIRS],
        }
        fleet.host_variables["broker-a1"] = {"broker_name": "broker-b", "broker_id": 0}
        fleet.left_out = frozenset({"broker-a1"})
        fleet.play("site")

        config = yaml.safe_load(lab.execute(THEIRS, "cat", f"{EXPORT}/scrape_configs.yml").stdout)
        config["scrape_configs"].append(OWN_JOB | {"scrape_interval": "1s"})
        config["rule_files"] = [f"{EXPORT}/rules.yml"]
        start = 'printf %s "$0" > /etc/prometheus/prometheus.yml && systemctl restart prometheus'
        lab.execute(THEIRS, "sh", "-c", start, json.dumps(config))
        fleet.wait_until_scraped("ns1", "broker-a0")

        fleet.left_out = frozenset()
        fleet.play("scale_out")
        fleet.wait_until_scraped("ns1", "broker-a0", "broker-a1")

        rules = [rule for group in fleet.api("rules")["groups"] for rule in group["rules"]]
        assert {rule["health"] for rule in rules} == {"ok"}
        assert "BrokerMasterDown" in {rule["name"] for rule in rules}
        alerts = fleet.api("alerts")["alerts"]
        assert [each for each in alerts if each["labels"].get("cluster") != "lab"] == []

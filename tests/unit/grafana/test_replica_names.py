"""Alerts call a replica as the commands do, and say on which host it is."""

import json
import re
import subprocess
from pathlib import Path

import pytest

from grafana.src.alerts import ALERTS
from grafana.src.alerts.names import DEFINITIONS, with_names
from tests.interop.monitored import binary

LABELS = {"cluster": "c", "node_id": "broker-a", "instance": "10.0.0.1:10913", "replica": "2"}
MASTER = 'brokertrio_replica_info{cluster="c",instance="10.0.0.1:10913",name="broker-a/1"%s}'
SLAVE = 'brokertrio_replica_info{cluster="c",instance="10.0.0.2:10913",name="broker-a/2"%s}'
NAMED = {MASTER % ',host="mq-1"': "1x60", SLAVE % ',host="mq-2"': "1x60"}
WITH_HOSTS = "broker-a/1 on mq-1; broker-a/1 on mq-1; broker-a/2 on mq-2"
SITUATIONS = {
    "hosts of an inventory": (NAMED, WITH_HOSTS),
    "down for most of an hour": (dict.fromkeys(NAMED, "1x3 stale"), WITH_HOSTS),
    "the address was another broker's": (
        NAMED | {MASTER.replace("broker-a/1", name) % "": "1x3 stale" for name in ("a/1", "z/1")},
        WITH_HOSTS,
    ),
    "no host label": (
        {MASTER % "": "1x60", SLAVE % "": "1x60"},
        "broker-a/1 on 10.0.0.1; broker-a/1 on 10.0.0.1; broker-a/2 on 10.0.0.2",
    ),
    "only another cluster has the metric": (
        {series.replace('"c"', '"other"'): values for series, values in NAMED.items()},
        "broker-a at 10.0.0.1:10913; 10.0.0.1:10913; broker-a/2",
    ),
}


def run_promtool(directory: Path, cases: str) -> None:
    (directory / "cases.yml").write_text(cases)
    command = [binary("promtool"), "test", "rules", directory / "cases.yml"]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr


def test_no_alert_calls_a_broker_by_its_address_or_spells_a_replica_itself():
    for alert in ALERTS:
        text = f"{alert.summary} {alert.description}"
        assert not re.search(r"(?i)(broker|replica) \{\{ \$labels.instance|\}\}/\{\{", text), text
        assert set(re.findall(r"\{\{ \$(\w+) \}\}", text)) <= {"value", *DEFINITIONS}, text


@pytest.mark.slow
def test_prometheus_writes_the_name_and_the_host(tmp_path):
    text = with_names("{{ $broker }}; {{ $server }}; {{ $slave }}")
    rule = {"alert": "A", "expr": "subject", "annotations": {"text": text}}
    (tmp_path / "rules.yml").write_text(json.dumps({"groups": [{"name": "g", "rules": [rule]}]}))
    subject = "subject{" + ",".join(f'{name}="{value}"' for name, value in LABELS.items()) + "}"
    tests = [
        {
            "name": name,
            "interval": "1m",
            "input_series": [
                {"series": one, "values": values}
                for one, values in (series | {subject: "1x60"}).items()
            ],
            "alert_rule_test": [
                {
                    "alertname": "A",
                    "eval_time": "55m",
                    "exp_alerts": [{"exp_labels": LABELS, "exp_annotations": {"text": expected}}],
                }
            ],
        }
        for name, (series, expected) in SITUATIONS.items()
    ]
    run_promtool(tmp_path, json.dumps({"rule_files": ["rules.yml"], "tests": tests}))

"""The text of BrokerSaturated names the heaviest client and topic of that broker."""

import json
import subprocess

import pytest

from grafana.src.__main__ import ROOT
from grafana.src.alerts.alert import BROKER, BROKER_2
from tests.interop.monitored import binary
from tests.unit.grafana.rule_cases import shipped_annotations

CLIENT = "brokertrio_heaviest_client_work_ratio"
SERIES = {
    f"brokertrio_saturation_ratio{{{BROKER}}}": "1x40",
    f'{CLIENT}{{{BROKER},client="earlier"}}': "0.8x20 0.1x19",
    f'{CLIENT}{{{BROKER},client="importer"}}': "0.1x20 0.8x19",
    f'{CLIENT}{{{BROKER_2},client="elsewhere"}}': "1x40",
    f'brokertrio_heaviest_topic_messages_per_second{{{BROKER},topic="orders"}}': "9000x40",
}


@pytest.mark.slow
def test_alert_keeps_firing_and_names_the_client_that_is_heaviest_now(tmp_path):
    annotations = shipped_annotations()["BrokerSaturated"] | {
        "summary": "Broker a is at its limit",
        "description": (
            "Its saturation is 100%. The heaviest client is importer. The heaviest topic is orders."
        ),
        "panel_url": "",
        "runbook_url": "",
        "symptoms_url": "",
    }
    labels = {"cluster": "c", "node_type": "broker", "node_id": "a", "instance": "a1"}
    alert = {"exp_labels": labels | {"severity": "ticket"}, "exp_annotations": annotations}
    case = {
        "input_series": [{"series": name, "values": values} for name, values in SERIES.items()],
        "interval": "15s",
        "alert_rule_test": [
            {"eval_time": "7m", "alertname": "BrokerSaturated", "exp_alerts": [alert]}
        ],
    }
    rules = str(ROOT / "grafana/rules/brokers.yml")
    (tmp_path / "case.yml").write_text(json.dumps({"rule_files": [rules], "tests": [case]}))
    command = [binary("promtool"), "test", "rules", tmp_path / "case.yml"]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr

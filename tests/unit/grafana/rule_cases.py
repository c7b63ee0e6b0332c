"""Reads the shipped rules, and runs cases against them with promtool."""

import subprocess
from pathlib import Path

from grafana.src.__main__ import ROOT
from grafana.src.alerts import ALERTS
from grafana.src.alerts.alert import BROKER, RuleCase
from grafana.src.promtool import cases_file
from playbooks.plugins.plugin_utils.rmq_inventory.shipped_yaml import read_yaml
from tests.interop.monitored import binary


def shipped_annotations() -> dict[str, dict[str, str]]:
    """Those of the rule files, by alert."""
    trees = [read_yaml(path) for path in ROOT.glob("grafana/rules/*.yml")]
    rules = [rule for tree in trees for group in tree["groups"] for rule in group["rules"]]
    found = {rule["alert"]: rule["annotations"] for rule in rules if "alert" in rule}
    assert len(ALERTS) == len(found)
    return found


def sends(code: str, values: str) -> RuleCase:
    labels = f'{BROKER},request_code="send_message_v2",response_code="{code}"'
    return {f"rocketmq_rpc_latency_milliseconds_count{{{labels}}}": values}


def assert_passes(directory: Path, cases: list[str], *groups: str) -> None:
    text = cases_file(["recording", *groups], cases).replace("../rules", f"{ROOT}/grafana/rules")
    (directory / "cases.yml").write_text(text)
    command = [binary("promtool"), "test", "rules", str(directory / "cases.yml")]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr

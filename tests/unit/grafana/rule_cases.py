"""Reads the shipped rules, and runs cases against them with promtool."""

import re
import subprocess
from collections.abc import Iterator
from pathlib import Path

from grafana.src.__main__ import ROOT
from grafana.src.alerts import ALERTS
from grafana.src.alerts.alert import BROKER, RuleCase
from grafana.src.promtool import cases_file
from grafana.src.scrapes import INTERVAL_MAX_S
from playbooks.plugins.plugin_utils.rmq_inventory.shipped_yaml import read_yaml
from tests.interop.monitored import binary

A_MINUTE = f"{INTERVAL_MAX_S}s1ms"
"""No sample lies on the edge of a range then, so Prometheus 2 computes what Prometheus 3 does."""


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


def expanded(values: str) -> Iterator[str]:
    """Each value of a series in promtool's notation."""
    for word in values.split():
        start, repeats, times = word.partition("x")
        if not repeats:
            yield word
        elif start == "_":
            yield from ["_"] * int(times)
        else:
            first, *step = map(float, re.findall(r"[+-]?[\d.]+(?:e[+-]?\d+)?", start))
            yield from (f"{first + number * sum(step):f}" for number in range(int(times) + 1))


def each_minute(series: RuleCase) -> Iterator[tuple[str, str]]:
    """Every fourth value, as cases have one for every 15 s. A series that ends still does."""
    for name, values in series.items():
        end = ["stale"] if values.endswith("stale") else []
        yield name, " ".join([*list(expanded(values))[::4], *end])


def assert_passes(directory: Path, cases: list[str], *groups: str) -> None:
    text = cases_file(["recording", *groups], cases).replace("../rules", f"{ROOT}/grafana/rules")
    (directory / "cases.yml").write_text(text)
    command = [binary("promtool"), "test", "rules", str(directory / "cases.yml")]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr

"""What `prometheus_alerts`, `prometheus_rule_files` and Prometheus' durations make of its files."""

import json
import os
import re
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest

from grafana.src.alerts import ALERTS
from grafana.src.alerts.alert import BROKER
from grafana.src.promtool import ExpectedSamples, case, cases_file
from grafana.src.thresholds import THRESHOLDS
from playbooks.plugins.plugin_utils.rmq_inventory.shipped_yaml import parse_yaml
from tests.interop.monitored import alertmanager_command, binary, child, wait_until_ready
from tests.unit.grafana.alertmanager import HOOK, Alive, amtool, read_until, rendered
from tests.unit.playbooks.inventories import SETTINGS, pair_with
from tests.unit.playbooks.playbooks import ROOT, filters
from tests.unit.playbooks.rendered import Rendered

f = filters()
RULES = sorted((ROOT / "grafana/rules").glob("*.yml"))
OWN = """\
groups:
  - name: brokers # as one of ours
    limit: 10
    rules:
      - alert: NoOrders
        expr: sum(rate(rocketmq_messages_in_total{topic="orders"}[10m])) == 0
        labels: {severity: page, weekend: off, code: 010}
        annotations: {summary: "{{ $labels.cluster }} 没有订单 {% raw %}"}
"""


def read_documented_variables(directory: Path) -> dict[str, Any]:
    """The manual's example, with the file that it names."""
    page = (ROOT / "docs/operating/monitoring.md").read_text()
    (block,) = re.findall(r"(?s)```yaml\n(prometheus_alerts:.*?)```", page)
    variables = parse_yaml(block.replace("{{ inventory_dir }}", str(directory)))
    for path in map(Path, variables["prometheus_rule_files"]):
        path.parent.mkdir(exist_ok=True)
        path.write_text(OWN)
    return variables


def list_alerts(*texts: str) -> dict[str, Any]:
    groups = [group for text in texts for group in parse_yaml(text)["groups"]]
    return {rule["alert"]: rule for group in groups for rule in group["rules"] if "alert" in rule}


def tune(**changes: Any) -> dict[str, str]:
    variables = {"prometheus_alerts": changes}
    return {path.name: f.tuned_rules(path.read_text(), variables) for path in RULES}


def list_problems(**variables: Any) -> str:
    hostvars, groups = pair_with(**variables)
    groups["monitors"] = groups["nameservers"]
    return "\n".join(f.cluster_problems(hostvars, groups, SETTINGS))


def promtool(*words: str | Path) -> None:
    subprocess.run([binary("promtool"), *words], check=True)


def test_without_the_variables_rules_and_routes_stay_as_they_are() -> None:
    assert tune() == {path.name: path.read_text() for path in RULES}
    assert f.tuned_alertmanager_config(rendered(), {}) == rendered()


def test_a_default_written_out_changes_no_comparison() -> None:
    def compute(expr: str) -> str:
        for written, value in (("0.05 + 0.03", "0.08"), ("1000 * 300", "300000")):
            expr = expr.replace(written, value)
        expr = re.sub(r"(\d+) \* 86400", lambda days: str(int(days[1]) * 86_400), expr)
        return re.sub(r"(\d)\.0\b", r"\1", expr)

    changes = {name: {"threshold": one.default} for name, one in THRESHOLDS.items()}
    tuned = list_alerts(*tune(**changes).values())
    assert {one.name: compute(tuned[one.name]["expr"]) for one in ALERTS} == {
        one.name: compute(one.shipped_expr) for one in ALERTS
    }


@pytest.mark.parametrize(
    ("name", "written", "part"),
    [
        ("ConsumerLagAge", "1 hour", "> 3600 and"),
        ("ConsumerLagAge", "1h", "<= 1000 * 3600 and"),
        ("ConsumerLagHuge", "5,000,000", "> 5000000"),
        ("ConsumerLagHuge", 5e6, "> 5000000"),
        ("MemoryNearLimit", "95 %", "> 0.95"),
        ("EventLoopLag", "4s", "> 4)"),
        ("ProxySaturated", "100%", "> 1)"),
        ("MemoryNearLimit", 0.95, "> 0.95"),
        ("ReplicationLag", "1 GiB", "> 1073741824 and"),
        ("TlsCertificateExpiring", "2 weeks", "< 1209600"),
    ],
)
def test_a_threshold_is_read_as_people_write_it(name: str, written: Any, part: str) -> None:
    assert part in list_alerts(*tune(**{name: {"threshold": written}}).values())[name]["expr"]


@pytest.mark.parametrize(
    ("alerts", "problem"),
    [
        ({"PairDegarded": False}, "unknown alert PairDegarded, is it PairDegraded?"),
        ({"pair_degraded": False}, "is it PairDegraded?"),
        ({"Xyzzy": False}, "`broker-trio runbook` lists them"),
        ({"PairDegraded": "page"}, "write false, or changes such as {severity: page"),
        ({"PairDegraded": None}, "PairDegraded: None is not a dictionary"),
        ({"PairDegraded": {"duration": "5m"}}, "unknown key duration, is it for?"),
        ({"PairDegraded": {"severity": "critical"}}, "'critical' is not one of page, ticket, info"),
        ({"PairDegraded": {"for": 5}}, "PairDegraded: for: '5' is not a duration"),
        ({"PairDegraded": {"threshold": 1}}, "threshold: this alert has none"),
        ({"MemoryNearLimit": {"threshold": 95}}, "not a ratio; write one like its default, 80%"),
        ({"ConsumerLagHuge": {"threshold": "1 or up"}}, "'1 or up' is not a number"),
        ({"ConsumerLagHuge": {"threshold": "nan"}}, "'nan' is not a number"),
        (["PairDegraded"], "prometheus_alerts: ['PairDegraded'] is not a dictionary"),
    ],
)  # fmt: skip
def test_preflight_names_a_mistake_in_an_alert(alerts: Any, problem: str) -> None:
    assert problem in list_problems(prometheus_alerts=alerts)


@pytest.mark.parametrize(
    ("alerts", "problem"),
    [
        ({"EventLoopLag": {"threshold": "5s"}}, "can never fire; write one below 5s"),
        ({"PutLatencyHigh": {"threshold": "1m"}}, "can never fire; write one below 10s"),
        ({"MemoryNearLimit": {"threshold": "100%"}}, "can never fire; write one below 100%"),
        ({"HostInodesLow": {"threshold": "0%"}}, "can never fire; write one above 0%"),
    ],
)
def test_an_alert_that_cannot_fire_is_refused_unless_it_is_disabled(
    alerts: Any, problem: str
) -> None:
    assert problem in "".join(list_problems(prometheus_alerts=alerts))
    disabled = {name: changes | {"enabled": False} for name, changes in alerts.items()}
    assert list_problems(prometheus_alerts=disabled) == list_problems()


def test_threshold_in_reach_is_accepted() -> None:
    assert list_problems(prometheus_alerts={"EventLoopLag": {"threshold": "4s"}}) == list_problems()


@pytest.mark.parametrize(
    ("text", "problem"),
    [(None, "No such file"), ("- alert: A", "needs a list `groups`"), ("a: [", "promtool check")],
)
def test_preflight_names_a_wrong_rule_file(text: str | None, problem: str, tmp_path: Path) -> None:
    if text:
        (tmp_path / "a.yml").write_text(text)
    found = list_problems(prometheus_rule_files=[str(tmp_path / "a.yml")])
    assert f"prometheus_rule_files: {tmp_path}/a.yml: " in found
    assert problem in found


@pytest.mark.parametrize(
    ("written", "read"),
    [("30 days", "30d"), ("1.5h", "90m"), ("2 Weeks", "14d"), ("1 year", "365d"), ("1y2w", "1y2w")],
)
def test_retention_is_converted_for_prometheus(written: str, read: str) -> None:
    assert f.option_value(written, "prometheus_retention") == read


@pytest.mark.parametrize("name", ["prometheus_retention", "prometheus_scrape_interval"])
@pytest.mark.parametrize("written", [30, "6M", "forever"])
def test_preflight_refuses_what_is_no_duration(name: str, written: Any) -> None:
    assert f"{name}: '{written}' " in list_problems(**{name: written})


@pytest.mark.slow
def test_monitor_and_export_get_the_manuals_example(tmp_path: Path) -> None:
    variables = read_documented_variables(tmp_path)
    assert list_problems(**variables) == list_problems()
    of_monitor = variables | {
        "prometheus_retention": "30 days",
        "prometheus_scrape_interval": "10 s",
    }
    more = {"all": {"hosts": {"monitor1": of_monitor}}}
    (tmp_path / "more.yml").write_text(json.dumps(more))
    example = Rendered(ROOT / "inventory/example", tmp_path / "more.yml")
    texts = example.say("monitor1", "prometheus", "prometheus_rule_texts")
    assert "--storage.tsdb.retention.time=30d" in example.say(
        "monitor1", "prometheus", "prometheus_words"
    )
    assert example.say("monitor1", "prometheus", "prometheus_interval") == "10s"
    assert texts["own-shop.yml"] == OWN

    hostvars, groups = pair_with(cluster_name="shop", **variables)
    files = f.export_files(hostvars, groups, {"folder": "", "owner": "", "group": ""}, {})
    (exported,) = (each["content"] for each in files if each["path"] == "/rules.yml")
    assert "weekend: off, code: 010" in exported
    for alerts in (list_alerts(*map(str, texts.values())), list_alerts(exported)):
        assert (alerts["PairDegraded"]["labels"], alerts["PairDegraded"]["for"]) == (
            {"severity": "page"},
            "10m",
        )
        assert " > 3600 " in alerts["ConsumerLagAge"]["expr"]
        assert "InsecureListen" not in alerts
        assert alerts["NoOrders"] == list_alerts(OWN)["NoOrders"]
    for name, text in {**texts, "exported.yml": exported}.items():
        (tmp_path / name).write_text(text)
        promtool("check", "rules", tmp_path / name)

    series = [
        (f"brokertrio_copies_{end}{{{BROKER}}}", f"{count}x60")
        for end, count in (("min", 1), ("wanted", 2))
    ]
    pages = 'count(ALERTS{alertname="PairDegraded",alertstate="firing",severity="page"})'
    expected = [ExpectedSamples(pages, "9m", {}), ExpectedSamples(pages, "11m", {"{}": 1})]
    cases = cases_file(["pairs"], [case("one copy", series, expected)]).replace("../rules/", "")
    (tmp_path / "cases.yml").write_text(cases)
    promtool("test", "rules", tmp_path / "cases.yml")


@pytest.mark.slow
def test_rules_stay_valid_with_every_alert_switched_off(tmp_path: Path) -> None:
    texts = tune(**{alert.name: "off" for alert in ALERTS})
    assert list_alerts(*texts.values()) == {}
    for name, text in texts.items():
        (tmp_path / name).write_text(text)
    promtool("check", "rules", *tmp_path.iterdir())


@pytest.mark.slow
def test_no_ticket_swallows_an_alert_that_was_made_a_page(tmp_path: Path) -> None:
    """BrokerSlaveDown inhibits PairDegraded by name, and HostDown has a route of its own."""
    variables = {"prometheus_alerts": {"PairDegraded": {"severity": "page"}}}
    config = f.tuned_alertmanager_config(rendered(alertmanager_page=HOOK), variables)
    assert config.splitlines()[0] == rendered().splitlines()[0]
    command, address = alertmanager_command(tmp_path / "alertmanager", config)
    route = ("config", "routes", "test", f"--config.file={tmp_path}/alertmanager/config.yml")
    assert amtool(*route, "alertname=HostDown", "severity=page").strip() == "page"
    with child(command, tmp_path / "log"):
        wait_until_ready(f"http://{address}/-/ready")
        alive = Alive(f"http://{address}")
        for name in ("BrokerSlaveDown", "ReplicationLag"):
            alive.add(name, severity="ticket")
        alive.add("PairDegraded", severity="page")
        for name, severity in (("BrokerMasterDown", "info"), ("BrokerNotReady", "ticket")):
            alive.add(name, severity=severity, cluster="other")
        expected = {
            "BrokerSlaveDown@h": "active", "ReplicationLag@h": "suppressed",
            "PairDegraded@h": "active", "BrokerMasterDown@h": "active",
            "BrokerNotReady@h": "active",
        }  # fmt: skip
        assert read_until(alive.states, expected) == expected


@pytest.mark.medium
def test_ansible_does_not_take_the_manuals_rule_file_for_an_inventory(tmp_path: Path) -> None:
    manual = (ROOT / "docs/operating/monitoring.md").read_text()
    (name,) = re.findall(r'prometheus_rule_files: \["\{\{ inventory_dir \}\}/(.*)"\]', manual)
    (tmp_path / "hosts.yml").write_text("all: {hosts: {mq-1: {}}}")
    (tmp_path / name).parent.mkdir()
    (tmp_path / name).write_text("groups: [{name: shop, rules: []}]")
    done = subprocess.run(
        [Path(sys.executable).with_name("ansible-inventory"), "-i", tmp_path, "--list"],
        stdin=subprocess.DEVNULL, capture_output=True, text=True, check=True,
        env=os.environ | {"LC_ALL": "C.UTF-8"},
    )  # fmt: skip
    assert done.stderr == ""

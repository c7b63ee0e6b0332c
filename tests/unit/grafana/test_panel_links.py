"""Checks that each alert links to a panel, and that this panel shows the alert's cause."""

import re
from pathlib import Path

import promql_parser as promql
import pytest

from grafana.src.alerts import ALERTS
from grafana.src.alerts.alert import AlertRule
from grafana.src.dashboards import DASHBOARDS
from grafana.src.lint import selectors, with_values
from grafana.src.promtool import ExpectedSamples, case
from grafana.src.recording import RECORDING
from grafana.src.rule_files import panel_url
from tests.unit.grafana.rule_cases import assert_passes

RECORDED = {rule.name: rule.expr for rule in RECORDING}
PANELS = {(board.uid, str(one["id"])): one for board in DASHBOARDS for one in board.panels}


def follow_link(alert: AlertRule) -> list[str]:
    """The queries of the panel that the alert's link opens."""
    (key,) = re.findall(r"/d/([\w-]+)\?viewPanel=(\d+)", panel_url(alert))
    assert key in PANELS, f"{alert.dashboard} has no panel {alert.panel!r}"
    return [target["expr"] for target in PANELS[key]["targets"]]


def find_metrics(expr: str) -> set[str]:
    """The scraped metrics that an expression reads, also through recording rules."""
    found = set()
    for used in selectors(promql.parse(with_values(expr))):
        found |= find_metrics(RECORDED[used.name]) if used.name in RECORDED else {used.name}
    return found


@pytest.mark.parametrize("alert", ALERTS, ids=lambda alert: alert.name)
def test_the_linked_panel_reads_a_metric_of_the_rule(alert: AlertRule) -> None:
    shown = {name for query in follow_link(alert) for name in find_metrics(query)}
    assert (shown & find_metrics(alert.expr)) - {"brokertrio_broker_info"}


def fill_in(query: str) -> str:
    """The query as the link asks it, but without the line that stands in for missing series."""
    query = query.replace("$cluster", "c").replace("$__rate_interval", "1m")
    query = query.replace("$__range", "1h")
    query = re.sub(r"vector\(-?\d\)", "(vector(0) > 0)", query)
    return re.sub(r"\$[a-z]+", ".*", query)


@pytest.mark.slow
def test_the_linked_panel_draws_the_series_of_each_cause(tmp_path: Path) -> None:
    cases = []
    for alert in ALERTS:
        drawn = " or ".join(f"group({fill_in(query)})" for query in follow_link(alert))
        times = alert.checked_at
        times = [times] * len(alert.fires) if isinstance(times, str) else times[:-1]
        for series, at in zip(alert.fires, times, strict=True):
            cases.append(case(alert.name, series.items(), [ExpectedSamples(drawn, at, {"{}": 1})]))
    assert_passes(tmp_path, cases)

"""Writes the promtool tests of alerts: one that fires for each cause, and one that stays silent.

A *cause* is one side of the outermost `or` in an alert's expression. The input series come from the
alert's `fires` and `silent`. `python -m grafana.src` saves the cases in grafana/rules_test/.

`fires` has one set of series for each cause, and `silent` one set that just misses the condition.
promtool, Prometheus' own tool, replays each set and checks the alert at the time `checked_at`.
"""

from collections.abc import Iterator
from typing import Any

import promql_parser as promql

from grafana.src.alerts.alert import AlertRule
from grafana.src.lint import walk
from grafana.src.promtool import ExpectedSamples, case


def cases(alert: AlertRule) -> Iterator[str]:
    """Yield an alert's cases as YAML. A case for one of several causes checks that it holds."""
    found = causes(alert.expr)
    times = alert.checked_at
    *fires_at, silent_at = [times] * (len(found) + 1) if isinstance(times, str) else times
    for cause, series, at in zip(found, alert.fires, fires_at, strict=True):
        responses = [firing(alert, at, {f'{{severity="{alert.severity}"}}': 1})]
        if len(found) > 1:
            responses.append(ExpectedSamples(f"count({cause}) > bool 0", at, {"{}": 1}))
        yield case(f"{alert.name} fires", series.items(), responses)
    yield case(f"{alert.name} is silent", alert.silent.items(), [firing(alert, silent_at, {})])


def firing(alert: AlertRule, at: str, values: dict[str, float]) -> ExpectedSamples:
    """Return the expectation of how many instances of the alert fire at that time, by severity."""
    where = f'alertname="{alert.name}",alertstate="firing"'
    return ExpectedSamples(f"count by (severity) (ALERTS{{{where}}})", at, values)


def causes(expr: str) -> list[str]:
    """The sides of a rule's outermost `or`, each an expression; the rule itself where it has none."""
    nodes = [node for node, _ in walk(promql.parse(expr))]
    return _sides(next((one for one in nodes if _is_or(one)), nodes[0]))


def _is_or(node: Any) -> bool:
    """Whether a node is an `or` of two causes. `rate(…) or irate(…)` is only one cause."""
    is_or = isinstance(node, promql.BinaryExpr) and str(node.op) == "or"
    return is_or and not str(node.rhs).startswith("irate(")


def _sides(node: Any) -> list[str]:
    if isinstance(node, promql.ParenExpr):
        return _sides(node.expr)
    return [*_sides(node.lhs), *_sides(node.rhs)] if _is_or(node) else [str(node)]

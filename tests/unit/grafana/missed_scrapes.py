"""Replays a case with one scrape missed, at many moments, and compares the alerts with the case's.

At a missed scrape Prometheus stores `up` as 0, and marks the target's other series as stale. Each
replay is a cluster of its own, named after what was missed, so one run of promtool has them all.
"""

import json
import re
import subprocess
from collections.abc import Collection, Iterator
from functools import cache
from pathlib import Path
from typing import Any, Final

from broker_trio.model.parse.times import read_duration
from grafana.src.__main__ import ROOT
from grafana.src.alerts.alert import RuleCase
from grafana.src.scrapes import TWO_SCRAPES
from playbooks.plugins.plugin_utils.rmq_inventory.shipped_yaml import read_yaml
from tests.interop.monitored import binary
from tests.unit.grafana.rule_cases import expanded

STEP_S: Final = 15
AFTERMATH_S: Final = 300
MOMENTS_MAX: Final = 12
"""For each target, besides the moments at which one of its series turns."""
ABSENT: Final = ("_", "stale")
Samples = dict[str, list[str]]


@cache
def shipped_alerts() -> list[dict[str, Any]]:
    """The alerts of the rule files, without their annotations, which take long to write."""
    trees = [read_yaml(path) for path in sorted(ROOT.glob("grafana/rules/*.yml"))]
    rules = [rule for tree in trees for group in tree["groups"] for rule in group["rules"]]
    return [rule | {"annotations": {}} for rule in rules if "alert" in rule]


def target_of(series: str) -> str:
    found = re.search(r'\binstance="([^"]*)"', series)
    return found[1] if found else ""


def continued(series: RuleCase, more_s: int) -> Samples:
    """Each series goes on as it ended, and each target has an `up`."""
    samples = {name: list(expanded(values)) for name, values in series.items()}
    length = max(map(len, samples.values())) + more_s // STEP_S
    for name, values in samples.items():
        last_run = series[name].split()[-1]
        if values[-1] in ABSENT:
            values.extend(["_"] * (length - len(values)))
            continue
        step = float(values[-1]) - float(values[-2]) if re.search(r"\d[+-]", last_run) else 0
        while len(values) < length:
            values.append(f"{float(values[-1]) + step:f}")
    with_up = {target_of(name) for name in samples if name.startswith("up{")}
    for target in sorted(set(map(target_of, samples)) - with_up):
        samples[f'up{{instance="{target}"}}'] = ["1"] * length
    return samples


def in_cluster(series: str, cluster: str) -> str:
    name, _, labels = series.removesuffix("}").partition("{")
    others = re.sub(r'\bcluster="[^"]*",?', "", labels)
    return f'{name}{{cluster="{cluster}",{others}}}'


def is_turn(values: list[str], at: int) -> bool:
    """Whether a series begins, ends or changes its slope with this value."""
    three = values[max(at - 2, 0) : at + 1]
    if len(three) < 3 or any(one in ABSENT for one in three):
        return (values[at] in ABSENT) != (values[at - 1] in ABSENT)
    first, second, third = map(float, three)
    return abs(third - 2 * second + first) > 1e-3


def replays(samples: Samples) -> Iterator[tuple[str, Samples]]:
    """The samples with one scrape of one target missed, between two that succeeded."""
    for up in (name for name in samples if name.startswith("up{")):
        target, values = target_of(up), samples[up]
        works = [value not in ABSENT and float(value) == 1 for value in values]
        moments = [at for at in range(1, len(works) - 1) if all(works[at - 1 : at + 2])]
        own = [each for name, each in samples.items() if target_of(name) == target]
        turns = {at for at in moments if any(is_turn(each, at) for each in own)}
        for at in sorted({*moments[:: len(moments) // MOMENTS_MAX + 1], *turns}):
            missed = {name: list(each) for name, each in samples.items()}
            for name, each in missed.items():
                if target_of(name) == target and each[at] != "_":
                    each[at] = "0" if name.startswith("up{") else "stale"
            yield f"{target} missed scrape {at}", missed


def comparisons(scrape_s: int) -> dict[str, str]:
    """Queries for the replays in which an alert fires, or resolves, only because of the miss.

    A miss may move a change by a scrape, and by the evaluation of a recording rule. It may hold
    a firing alert for as long as it lies in the rules' shortest range.
    """
    firing = 'ALERTS{alertstate="firing",cluster'
    replay, whole = f'{firing}=~".* missed .*"}}', f'{firing}="whole"}}'
    slack_s = scrape_s + 2 * STEP_S
    nearby = f"last_over_time({whole}[{2 * slack_s}s])"
    lately = f"last_over_time({whole}[{2 * slack_s + read_duration(TWO_SCRAPES):.0f}s])"
    return {
        "fires": (
            f"{replay} offset {slack_s}s unless {replay} offset {slack_s + STEP_S}s"
            f" unless ignoring (cluster) {nearby}"
        ),
        "lingers": f"{replay} offset {slack_s}s unless ignoring (cluster) {lately}",
        "resolves": (
            f"{replay} offset {slack_s + STEP_S}s unless {replay} offset {slack_s}s"
            f" and ignoring (cluster) {whole} offset {slack_s}s and ignoring (cluster) {whole}"
        ),
    }


def scraped(series: RuleCase, scrape_s: int, more_s: int) -> Samples:
    """The values that a Prometheus with this interval stores."""
    samples = {
        name: each[:: scrape_s // STEP_S] for name, each in continued(series, more_s).items()
    }
    for name, values in samples.items():  # A series may end between two scrapes.
        for at in range(1, len(values)):
            if values[at] == "_" and values[at - 1] not in ABSENT and "stale" in series[name]:
                values[at] = "stale"
    return samples


def promtool_test(samples: Samples, scrape_s: int) -> dict[str, Any]:
    end = f"{(max(map(len, samples.values())) - 1) * scrape_s}s"
    query = f"group by (change, alertname, cluster) (last_over_time(disturbed[{end}]))"
    return {
        "interval": f"{scrape_s}s",
        "input_series": [
            {"series": in_cluster(name, cluster), "values": " ".join(values)}
            for cluster, each in [("whole", samples), *replays(samples)]
            for name, values in each.items()
        ],
        "promql_expr_test": [{"expr": query, "eval_time": end, "exp_samples": []}],
    }


def assert_undisturbed(
    directory: Path,
    cases: list[RuleCase],
    alerts: Collection[str],
    scrape_s: int = STEP_S,
    *,
    goes_on: bool = True,
) -> None:
    """None of these alerts fires or resolves in a case because of one miss.

    With `goes_on`, the cases are continued until the alerts' offsets have met the last miss.
    """
    rules = [one for one in shipped_alerts() if one["alert"] in alerts]
    assert len(rules) == len(alerts)
    queries = comparisons(scrape_s)
    if any(0 < read_duration(one["for"]) < scrape_s for one in rules):
        del queries["fires"], queries["lingers"]  # It is told to fire before the next scrape.
    offsets = re.findall(r"[^\]] offset (\w+)", " ".join(one["expr"] for one in rules))
    more_s = AFTERMATH_S + int(max(map(read_duration, offsets), default=0)) if goes_on else 0
    checks = [
        {"record": "disturbed", "expr": query, "labels": {"change": change}}
        for change, query in queries.items()
    ]
    # In this order, alerts see a gap in a recorded series one evaluation late.
    groups = [
        {"name": "alerts", "rules": rules},
        *read_yaml(ROOT / "grafana/rules/recording.yml")["groups"],
        {"name": "checks", "rules": checks},
    ]
    (directory / "rules.yml").write_text(json.dumps({"groups": groups}))
    file = {
        "rule_files": ["rules.yml"],
        "evaluation_interval": f"{STEP_S}s",
        "group_eval_order": [group["name"] for group in groups],
        "tests": [promtool_test(scraped(one, scrape_s, more_s), scrape_s) for one in cases],
    }
    (directory / "cases.yml").write_text(json.dumps(file))
    command = [binary("promtool"), "test", "rules", str(directory / "cases.yml")]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr

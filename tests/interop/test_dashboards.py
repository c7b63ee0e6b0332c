"""Every query of every panel has a response from a real Prometheus that scrapes a real pair.

Each template variable is asked as Grafana asks it, the later ones under every value of the earlier:
only combinations that exist are offered, and under each of them no panel may be empty.
"""

import json
import re
import subprocess
import urllib.request
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from grafana.src.__main__ import ROOT
from grafana.src.exporter import EXPORTED
from tests.interop.error_panels import expand
from tests.interop.monitored import Monitored, binary, monitored
from tests.waiting import wait_for

pytestmark = pytest.mark.slow
BOARDS = sorted(
    path for path in (ROOT / "grafana/dashboards").glob("*.json") if path.stem != "bt-security"
)
"""This cluster is open; secured/test_monitoring.py has the one for accounts and TLS."""
ALL = ".*"
CALM_S = 60.0
NOT_OURS = ("rocketmq_", "brokertrio_ns_")  # it takes a nameserver's ns for nanoseconds


@pytest.fixture(scope="module")
def running(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Monitored]:
    with monitored(tmp_path_factory.mktemp("monitored")) as found:
        yield found


def combinations(
    running: Monitored, variables: list[dict[str, Any]], chosen: dict[str, str]
) -> Iterator[dict[str, str]]:
    """Every choice that a person can make, the next variable's values asked under the earlier."""
    if not variables:
        yield chosen
        return
    variable, *later = variables
    found = re.fullmatch(r"label_values\((.*), (\w+)\)", variable["query"]["query"])
    assert found is not None
    values = running.values(found[2], expand(found[1], chosen))
    assert values, f"variable {variable['name']} has no value under {chosen}"
    escaped = [re.escape(value).replace("\\", "\\\\") for value in values]
    for value in [*escaped, ALL] if variable["multi"] else values:
        yield from combinations(running, later, {**chosen, variable["name"]: value})


@pytest.mark.parametrize("path", BOARDS, ids=lambda p: p.stem)
def test_no_panel_is_empty_under_any_choice(running: Monitored, path: Path) -> None:
    """0 empty queries, in every combination of the dashboard's variables."""
    board = json.loads(path.read_text())
    variables = [one for one in board["templating"]["list"] if one["type"] == "query"]
    choices = list(combinations(running, variables, {"one": "$1"}))
    empty, asked = [], 0
    for chosen in choices:
        for panel in board["panels"]:
            for query in panel.get("targets", []):
                expr = expand(query["expr"].replace('"$1"', '"${one}"'), chosen)
                asked += 1
                empty.append((panel["title"], expr, query.get("instant", False)))

    def have_samples() -> bool:
        """A machine that is busy scrapes late."""
        empty[:] = [one for one in empty if not running.samples(one[1], instant=one[2])]
        return not empty

    wait_for(have_samples, lambda: f"{len(empty)} of {asked} are empty: {empty}", CALM_S, pause_s=1)
    assert len(choices) >= 1


def test_promtool_accepts_the_exposed_metrics(running: Monitored) -> None:
    """Brokers and nameservers as they are scraped; but for RocketMQ's own names, and `ns`."""
    ours = [one["scrapeUrl"] for one in running.ask("targets")["activeTargets"]
            if one["labels"].get("node_type")]  # fmt: skip
    assert len(ours) >= 4
    for url in ours:
        with urllib.request.urlopen(url, timeout=20) as page:
            done = subprocess.run(
                [binary("promtool"), "check", "metrics"], input=page.read(), capture_output=True,
                check=False,
            )  # fmt: skip
        objections = [line for line in done.stderr.decode().splitlines() if line]
        assert [line for line in objections if not line.startswith(NOT_OURS)] == [], url


def test_rocketmq_exporters_names_have_values(running: Monitored) -> None:
    """All that we record, but for topics of retries and dead letters: nobody fails here."""
    none = {"rocketmq_topic_retry_offset", "rocketmq_topic_dlq_offset"}
    names = {rule.name for rule in EXPORTED} - none

    def find_missing() -> set[str]:
        return {one for one in names if not running.samples(one, instant=True)}

    wait_for(lambda: not find_missing(), find_missing, CALM_S, pause_s=1)


def test_rules_evaluate_and_a_healthy_pair_fires_no_page(running: Monitored) -> None:
    """Every rule is healthy at run time, and nothing pages; Watchdog fires, as it always does."""
    rules = [rule for group in running.ask("rules")["groups"] for rule in group["rules"]]
    assert [rule["name"] for rule in rules if rule["health"] != "ok"] == []
    texts = [one["annotations"] for one in running.ask("alerts")["alerts"]]
    assert not any("error expanding" in text for one in texts for text in one.values())
    # What the start stirred up calms down.
    wait_for(lambda: "page" not in running.firing().values(), running.firing, CALM_S, pause_s=1)
    assert "Watchdog" in running.firing()

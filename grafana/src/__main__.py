"""Generates the Grafana dashboards, the Prometheus rules and their tests, and the runbooks.

Run `python -m grafana.src` after a change in this package, and commit the output. It also writes
the manual's pages on metrics and alerts, and deletes generated files that have no source any more.
With `--check` it changes nothing, lists the files that are out of date, and exits with 1 if there
are any.
"""

import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Final

from broker_trio.ops.runbooks import SYMPTOMS, load_symptoms
from grafana.src import (
    alert_cases,
    catalogue_page,
    exporter_cases,
    panel_cases,
    runbooks,
    thresholds,
)
from grafana.src.alerts import ALERTS, BY_GROUP
from grafana.src.dashboards import DASHBOARDS
from grafana.src.exporter import EXPORTED
from grafana.src.promtool import cases_file, rule_file
from grafana.src.recording import RECORDING
from grafana.src.rule_files import alert_rule, recording_rule

ROOT: Final = Path(__file__).parents[2]
GENERATED: Final = (
    "grafana/dashboards", "grafana/rules", "grafana/rules_test", "docs/operating/runbooks",
)  # fmt: skip
"""Directories that hold nothing else."""


def texts() -> Iterator[tuple[str, str]]:
    """Every generated file, by its path from the root."""
    for board in DASHBOARDS:
        yield f"grafana/dashboards/{board.uid}.json", board.text()

    rules, tests = "grafana/rules", "grafana/rules_test"
    yield f"{rules}/recording.yml", rule_file("recording", map(recording_rule, RECORDING))
    yield (
        f"{rules}/compat_exporter.yml",
        rule_file("compat-rocketmq-exporter", map(recording_rule, EXPORTED)),
    )
    yield f"{rules}/thresholds.json", thresholds.write_json()
    for group, alerts in BY_GROUP.items():
        yield f"{rules}/{group}.yml", rule_file(group, map(alert_rule, alerts))
        cases = (case for alert in alerts for case in alert_cases.cases(alert))
        yield f"{tests}/{group}.yml", cases_file(["recording", group], cases)
    yield f"{tests}/panels.yml", cases_file(["recording"], panel_cases.cases(DASHBOARDS))
    yield (
        f"{tests}/compat_exporter.yml",
        cases_file(["recording", "compat_exporter"], exporter_cases.cases()),
    )

    docs = "docs/operating"
    yield f"{docs}/metrics.md", f"{catalogue_page.page()}\n{exporter_cases.section()}"
    yield f"{docs}/alerts.md", runbooks.alerts_page()
    yield "broker_trio/ops/runbooks.json", runbooks.packaged_runbooks()
    yield f"{docs}/runbooks/{SYMPTOMS}.md", load_symptoms().text
    for alert in ALERTS:
        yield f"{docs}/runbooks/{alert.name}.md", runbooks.runbook(alert)


def outputs() -> dict[Path, str]:
    """Every generated file with its text."""
    return {ROOT / path: text for path, text in texts()}


def main() -> int:
    """Writes what differs and deletes what is left over, or only names both."""
    is_check = "--check" in sys.argv
    found = outputs()
    differ = [path for path, text in found.items() if text_of(path) != text]
    left_over = [
        path
        for directory in GENERATED
        for path in (ROOT / directory).iterdir()
        if path not in found
    ]
    for path in (*differ, *left_over):
        sys.stdout.write(f"{path.relative_to(ROOT)}\n")
        if is_check:
            continue
        if path in found:
            path.write_text(found[path])
        else:
            path.unlink()
    return 1 if is_check and (differ or left_over) else 0


def text_of(path: Path) -> str:
    return path.read_text() if path.exists() else ""


if __name__ == "__main__":
    sys.exit(main())

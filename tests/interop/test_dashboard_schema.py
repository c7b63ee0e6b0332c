"""The dashboards against the schema that Grafana publishes as TypeScript types."""

import json
import subprocess
from pathlib import Path
from typing import Any

import pytest

from tests.interop.cache import HERE, node_modules

pytestmark = pytest.mark.interop

DASHBOARDS = sorted(HERE.parents[1].glob("grafana/dashboards/*.json"))
PANELS = {
    "heatmap": "Heatmap", "stat": "Stat", "state-timeline": "StateTimeline", "table": "Table",
    "timeseries": "TimeSeries",
}  # fmt: skip
RAW = "@grafana/schema/dist/esm/raw"
PRELUDE = f"""
import type {{ Dashboard }} from '{RAW}/dashboard/x/dashboard_types.gen';
// JSON has the values of enums, and may leave out what has a default.
type Json<T> = unknown extends T ? any
  : T extends string ? `${{T}}` : T extends number ? number
  : T extends (infer E)[] ? readonly Json<E>[]
  : T extends object ? {{ readonly [K in keyof T]?: Json<T[K]> }} : T;
"""


def complaints(boards: list[dict[str, Any]], directory: Path) -> str:
    """What the compiler says of the dashboards, and of each panel's options."""
    lines = [PRELUDE]
    for kind, name in PANELS.items():
        module = f"{RAW}/composable/{kind.replace('-', '')}/panelcfg/x/{name}PanelCfg_types.gen"
        lines.append(f"import type {{ Options as {name} }} from '{module}';")
    typed = [(board, "Dashboard") for board in boards]
    panels = [each for board in boards for each in board["panels"]]
    panels += [inner for each in panels for inner in each.get("panels", [])]
    typed += [(each["options"], PANELS[each["type"]]) for each in panels if each["type"] != "row"]
    for number, (tree, name) in enumerate(typed):
        lines.append(f"const raw{number} = {json.dumps(tree)} as const;")
        lines.append(f"const checked{number}: Json<{name}> = raw{number};")
    modules = node_modules(HERE / "grafana/package.json") / "node_modules"
    (directory / "node_modules").symlink_to(modules)
    (directory / "dashboards.ts").write_text("\n".join(lines))
    command = [modules / ".bin/tsc", "--noEmit", "--strict", "--skipLibCheck", "dashboards.ts"]
    done = subprocess.run(command, cwd=directory, capture_output=True, text=True, check=False)
    assert bool(done.returncode) == bool(done.stdout), done.stderr
    return done.stdout


def test_dashboards_match_the_schema(tmp_path: Path) -> None:
    assert complaints([json.loads(path.read_text()) for path in DASHBOARDS], tmp_path) == ""


def test_schema_refuses_wrong_values_in_panels(tmp_path: Path) -> None:
    board = json.loads(DASHBOARDS[0].read_text())
    panel = next(each for each in board["panels"] if each["type"] == "timeseries")
    panel["options"]["legend"]["placement"] = "nowhere"
    panel["gridPos"]["w"] = "wide"
    reported = complaints([board], tmp_path)
    assert ("legend.placement" in reported, "gridPos.w" in reported) == (True, True), reported

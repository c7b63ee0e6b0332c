"""Draws docs/pictures: the dashboards over a running pair, with Grafana's own components.

    cp -r grafana/render DIR; cd DIR; npm install; npm run bundle     once: 432 MB, two minutes
    BROKER_TRIO_RENDER=DIR python -m grafana.render.draw     four minutes; wants chromium on PATH

bt-overview-fault.png is the overview of two pairs, one of which lost its master half a minute ago.

By hand only. A real Prometheus answers each panel's queries (tests/interop/monitored.py); a page
with those responses is opened in a headless Chromium. Grafana's components have no state
timeline and no heatmap (they are plugins of its server): app.tsx draws those two by itself.
"""

import json
import os
import signal
import subprocess
import tempfile
import time
from os import environ
from pathlib import Path
from typing import Any, Final

from grafana.src.__main__ import ROOT
from grafana.src.dashboards import DASHBOARDS, overview
from tests.interop.error_panels import expand
from tests.interop.monitored import Monitored, Tested, monitored
from tests.interop.test_dashboards import combinations

PICTURES: Final = ROOT / "docs/pictures"
HISTORY_S: Final = 50
FAULT_S: Final = 25
CALM: Final = Tested({"5m": "15s"})  # what the start stirred up is forgotten
TWO_PAIRS: Final = ("--pairs", "2", "--restart-after", "600")
WIDTH, CELL, HEAD = 1600, 34, 56
PAGE: Final = """<!doctype html><meta charset="utf-8"><link rel="stylesheet" href="{build}/bundle.css">
<body style="margin:0"><div id="root"></div><script>window.BOARD = {board}
Date.now = () => window.BOARD.to  // "a minute ago" is counted from when it was asked</script>
<script src="{build}/bundle.js"></script>"""


def answered(running: Monitored, board: dict[str, Any]) -> dict[str, Any]:
    """The dashboard with the responses to its queries in it, under the last choice of variables."""
    variables = [one for one in board["templating"]["list"] if one["type"] == "query"]
    *_, chosen = combinations(running, variables, {"one": "$1"})
    now = time.time()
    board["from"], board["to"] = (now - HISTORY_S) * 1000, now * 1000
    for panel in board["panels"]:
        for target in panel.get("targets", []):
            expr = expand(target["expr"].replace('"$1"', '"${one}"'), chosen)
            span = {"start": f"{now - HISTORY_S}", "end": f"{now}", "step": "1"}
            instant = target.get("instant", False)
            response = running.ask(
                "query" if instant else "query_range",
                query=expr,
                **({"time": f"{now}"} if instant else span),  # one moment for all of a table
            )
            target["result"] = response["result"]
    return board


def draw(board: dict[str, Any], directory: Path) -> None:
    """One PNG."""
    page = directory / f"{board['uid']}.html"
    page.write_text(
        PAGE.format(
            build=(Path(environ["BROKER_TRIO_RENDER"]) / "build").resolve().as_uri(),
            board=json.dumps(board),
        )
    )
    positions = [panel["gridPos"] for panel in board["panels"]]
    height = max(one["y"] + one["h"] for one in positions) * CELL + HEAD
    PICTURES.mkdir(exist_ok=True)
    subprocess.run(
        [
            "chromium", "--headless", "--no-sandbox", "--disable-gpu", "--hide-scrollbars",
            f"--window-size={WIDTH},{height}", "--virtual-time-budget=8000",
            "--allow-file-access-from-files", f"--screenshot={PICTURES / board['uid']}.png", page.as_uri(),
        ],
        check=True, capture_output=True, timeout=120,
    )  # fmt: skip


def after_a_fault(directory: Path) -> dict[str, Any]:
    """The overview, with the second pair's master killed and nobody who promotes its slave."""
    with monitored(directory, HISTORY_S - FAULT_S, more=TWO_PAIRS, tested=CALM) as running:
        *_, master = (
            one["pid"] for one in running.ready_line["brokers"] if one["role"] == "master"
        )
        os.kill(master, signal.SIGKILL)
        time.sleep(FAULT_S)
        board = answered(running, overview.dashboard().to_json())
    return board | {"uid": f"{board['uid']}-fault"}


def main() -> None:
    with tempfile.TemporaryDirectory() as name:
        directory = Path(name)
        with monitored(directory / "monitored", HISTORY_S, tested=CALM) as running:
            boards = [answered(running, one.to_json()) for one in DASHBOARDS]
        boards.append(after_a_fault(directory / "fault"))
        for board in boards:
            draw(board, directory)


if __name__ == "__main__":
    main()

"""Draws the dashboards in docs/pictures: `uv run --group browser python -m grafana.render.draw`."""

import tempfile
from pathlib import Path
from typing import Final

from grafana.render.browser import open_grafana
from grafana.render.clusters import record_views
from grafana.src.__main__ import ROOT
from grafana.src.dashboards import DASHBOARDS, overview

PICTURES: Final = ROOT / "docs/pictures"
NOTES: Final = {
    "bt-backups": "The figures of backups are made up.",
    "bt-drills": "The figures of drills are made up.",
}


def main() -> None:
    with (
        open_grafana("newest") as grafana,
        tempfile.TemporaryDirectory() as directory,
        record_views(Path(directory)) as views,
    ):
        for board in DASHBOARDS:
            view, picture = views.choose("healthy", board.uid), PICTURES / f"{board.uid}.png"
            grafana.read(board.to_json(), view, picture, NOTES.get(board.uid, ""))
        picture = PICTURES / "bt-overview-fault.png"
        note = "The master of a manual pair was killed."
        grafana.read(overview.dashboard().to_json(), views.master_down, picture, note)


if __name__ == "__main__":
    main()

"""Opens dashboards in Chromium with Grafana's libraries, and reads what their panels display."""

import json
import shutil
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from datetime import UTC, datetime
from pathlib import Path
from typing import Any, Final, NamedTuple

from tests.interop.cache import built, give_up, require, run

HERE: Final = Path(__file__).parent
RELEASES: Final = ("oldest", "newest")
"""Directories here, each with the package.json of one release of Grafana."""
WAIT_MS: Final = 300_000
INSTALL_S: Final = 1200.0
CHROMIUM_FLAGS: Final = (
    "--disable-gpu", "--disable-quic", "--no-first-run", "--disable-background-networking",
    "--disable-component-update", "--disable-sync",
    "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1",
)  # fmt: skip
ESBUILD_FLAGS: Final = (
    "--bundle", "--minify", "--log-level=error", "--loader:.svg=dataurl", "--loader:.png=dataurl",
    "--loader:.woff2=dataurl", "--loader:.ttf=empty",
    '--define:process.env.NODE_ENV="production"', "--define:global=window",
    # Grafana's own bundler resolves these by itself.
    "--alias:systemjs/dist/system=systemjs/dist/system.js",
    "--alias:systemjs/dist/extras/amd=systemjs/dist/extras/amd.js",
    "--alias:react-custom-scrollbars-2=./scrollbars.ts",
    "--alias:react-router-dom-v5-compat=react-router-dom",
)  # fmt: skip
PAGE: Final = """<!doctype html><meta charset="utf-8"><link rel="stylesheet" href="app.css">
<div id="root"></div>
<script>window.grafanaBootData = {settings: {}, user: {theme: "dark"}, navTree: []}</script>
<script src="app.js"></script>
"""
CUT_OFF: Final = """() => [...document.querySelectorAll('[role=cell], td, td *')]
  .filter((one) => {
    const text = document.createRange();
    text.selectNodeContents(one);
    const [inner, outer] = [text.getBoundingClientRect(), one.getBoundingClientRect()];
    return one.innerText && (inner.left < outer.left - 1 || inner.right > outer.right + 1);
  })
  .map((one) => one.innerText)"""
"""Finds the cells of tables and legends whose text is wider than they are."""


class View(NamedTuple):
    """What a dashboard shows: the address of a Prometheus, and a range in seconds since 1970."""

    prometheus: str
    start: float
    end: float


class Value(NamedTuple):
    """A figure, a table's cell, or a line's last value."""

    query: str
    """The `refId` of the query that it comes from."""
    name: str
    text: str
    colour: str | None
    """green, orange, red, blue, or the code of any other colour."""
    label: str | None = None
    """In a table's column of labels: the value that Prometheus returned."""


@dataclass(frozen=True)
class Panel:
    """A panel's JSON and what it displays. `values` has the cells of a table's `rows` too."""

    json: dict[str, Any]
    values: list[Value]
    rows: list[dict[str, Value]]
    errors: list[str]

    @property
    def title(self) -> str:
        return str(self.json["title"])


def read_version(release: str) -> str:
    manifest = json.loads((HERE / release / "package.json").read_text())
    return str(manifest["dependencies"]["@grafana/data"])


def build_page(release: str) -> Path:
    """Bundle our page with a release's libraries. Both are cached."""
    require("node", "npm")
    manifest = HERE / release / "package.json"
    sources = sorted(HERE.glob("*.ts*"))

    def install(directory: Path) -> None:
        shutil.copy(manifest, directory)
        quiet = ["--no-package-lock", "--no-audit", "--no-fund", "--ignore-scripts"]
        # @grafana/prometheus is released on its own, and names older peers than it runs with.
        run(["npm", "install", "--legacy-peer-deps", *quiet], directory, INSTALL_S)

    def bundle(directory: Path) -> None:
        modules = built("grafana-libraries", [manifest], install) / "node_modules"
        (directory / "node_modules").symlink_to(modules)
        for source in sources:
            shutil.copy(source, directory)
        run([f"{modules}/.bin/esbuild", "app.tsx", "--outfile=app.js", *ESBUILD_FLAGS], directory)
        (directory / "index.html").write_text(PAGE)

    return built("grafana-page", [manifest, Path(__file__), *sources], bundle) / "index.html"


class Grafana:
    """One release's libraries in a browser."""

    def __init__(self, page: Any, release: str) -> None:
        self._page, self._release, self._crashes = page, release, list[str]()
        page.set_default_timeout(WAIT_MS)
        page.on("pageerror", lambda error: self._crashes.append(error.stack))
        page.goto(build_page(release).as_uri())

    def read(
        self, board: dict[str, Any], view: View, picture: Path | None = None, note: str = ""
    ) -> list[Panel]:
        """What each panel displays. A picture's caption says how it was drawn, and adds `note`."""
        caption = (
            f"Drawn from a real Prometheus with the libraries of Grafana {read_version(self._release)}, "
            "without its server. The look of timelines and heatmaps is ours. "
            f"All hosts are one machine. {note}"
        )
        start, end = (datetime.fromtimestamp(at, UTC) for at in (view.start, view.end))
        span = {"from": start.isoformat(), "to": end.isoformat()}
        page = self._page
        assert not self._crashes, self._crashes
        page.evaluate(
            "(shown) => showDashboard(shown)",
            {"board": board, "prometheus": view.prometheus, "caption": caption, **span},
        )
        page.wait_for_function("readPanels().every((one) => one.isLoaded)", polling=200)
        found = page.evaluate("readPanels()")
        if picture:
            page.wait_for_timeout(1000)  # uPlot draws a few frames after it has its data.
            page.locator("main").screenshot(path=picture)
        assert not self._crashes, self._crashes
        by_id = {panel["id"]: panel for panel in board["panels"]}
        return [_to_panel(by_id[one["id"]], one) for one in found]

    def list_cut_off(self) -> list[str]:
        """The texts that do not fit their cells, on the dashboard that was read last."""
        return list(self._page.evaluate(CUT_OFF))


def _to_panel(definition: dict[str, Any], found: dict[str, Any]) -> Panel:
    rows = [[Value(**cell) for cell in row] for row in found.get("rows", [])]
    values = [Value(**one) for one in found.get("values", [])]
    values += [cell for row in rows for cell in row]
    errors = found["errors"]
    if found.get("frames", 1) > 1:
        errors.append("its queries were not joined into one table")
    return Panel(definition, values, [{cell.name: cell for cell in row} for row in rows], errors)


@contextmanager
def open_grafana(release: str) -> Iterator[Grafana]:
    try:
        from playwright.sync_api import sync_playwright  # noqa: PLC0415
    except ImportError:
        give_up("not installed: playwright; run `uv sync --group browser`")
    require("chromium")
    with (
        sync_playwright() as playwright,
        playwright.chromium.launch(
            executable_path=shutil.which("chromium"), args=CHROMIUM_FLAGS
        ) as browser,
    ):
        yield Grafana(browser.new_page(viewport={"width": 1600, "height": 400}), release)

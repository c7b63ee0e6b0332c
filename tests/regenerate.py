"""Writes every generated file of the repository: uv run python -m tests.regenerate

It prints the files that it changed or deleted. `tests/docs/test_generated.py` fails while there are
any.
"""

import sys
from pathlib import Path

import trio

from grafana.src import __main__ as grafana
from tests.docs import (
    api_page,
    commands_page,
    compatibility,
    navigation,
    permissions_page,
    settings_page,
)
from tests.interop.overload import refusals
from tests.interop.promises import page as promises_page
from tests.unit.playbooks import inventory_page, settings_keys

ROOT = Path(__file__).parents[1]


def outputs() -> dict[Path, str | None]:
    """The text of each generated file; None for a file that is no longer generated."""
    left_over = {path: None for name in grafana.GENERATED for path in (ROOT / name).iterdir()}
    return {
        **left_over,
        **grafana.outputs(),
        settings_keys.FILE: settings_keys.text(),
        inventory_page.PAGE: inventory_page.page(),
        ROOT / "docs/compatibility.md": trio.run(compatibility.page),
        ROOT / "docs/reference/settings.md": settings_page.page(),
        ROOT / "docs/reference/permissions.md": permissions_page.page(),
        ROOT / "docs/reference/cli.md": commands_page.page(),
        ROOT / "docs/reference/api.md": api_page.page(),
        promises_page.PAGE: refusals.with_table(promises_page.page()),
        navigation.DECISIONS: navigation.decisions(),
        navigation.CONFIG: navigation.config(),
    }


def stale(wanted: dict[Path, str | None]) -> list[Path]:
    """The files that differ from their text, are missing, or are left over."""
    return [
        path
        for path, text in wanted.items()
        if text != (path.read_text() if path.exists() else None)
    ]


def write(wanted: dict[Path, str | None]) -> list[Path]:
    """Bring the stale files up to date, and return them."""
    paths = stale(wanted)
    for path in paths:
        if (text := wanted[path]) is None:
            path.unlink()
        else:
            path.write_text(text)
    return paths


if __name__ == "__main__":
    if sys.argv[1:]:
        sys.exit(__doc__)
    sys.stdout.writelines(f"{path.relative_to(ROOT)}\n" for path in write(outputs()))

"""Makes `broker_trio.model.parse` importable for plugins in Ansible's Python.

    an installed package that has it ──▶ that package
    else ─────────────────────────────▶ the checkout of these playbooks, also through links
    neither ──────────────────────────▶ ImportError: what is missing, and what to do

Ansible is often installed apart from all other packages, and then finds only the collection.
"""

import importlib
import importlib.util
import sys
from pathlib import Path

NAME = "broker_trio"
CHECKOUT = Path(__file__).resolve().parents[4]


def provide(checkout: Path = CHECKOUT) -> None:
    """Import `broker_trio.model.parse`. Raises `ImportError`."""
    installed = importlib.util.find_spec(NAME)
    paths = installed.submodule_search_locations if installed else None
    if any(_reads(Path(path)) for path in paths or ()):
        return
    if not _reads(checkout / NAME):
        raise ImportError(_missing(checkout, [str(path) for path in paths or ()]))
    sys.path.insert(0, str(checkout))  # before an installed release that lacks the module
    try:
        importlib.import_module(f"{NAME}.model.parse")
    finally:
        sys.path.remove(str(checkout))  # a package that is imported finds its modules by itself


def _reads(package: Path) -> bool:
    return (package / "model/parse/mistakes.py").is_file()  # the youngest file that plugins need


def _missing(checkout: Path, paths: list[str]) -> str:
    why = f"the one in {paths[0]} is too old" if paths else f"{sys.executable} has none"
    return (
        f"these playbooks read inventories with the Python package {NAME}, and {why}, nor is there "
        f"one in {checkout}: install the package "
        f"where Ansible runs ({sys.executable} -m pip install DIRECTORY)"
    )

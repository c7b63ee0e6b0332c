"""The playbooks' plugins as modules, and the roles' files as trees."""

import importlib
import importlib.util
import re
import sys
import types
from pathlib import Path
from typing import Any

from playbooks.plugins.plugin_utils.rmq_inventory.shipped_yaml import read_yaml

ROOT = Path(__file__).parents[3]
PLAYBOOKS = ROOT / "playbooks"
PLAYBOOK_FILES = sorted(path for path in PLAYBOOKS.glob("*.yml") if path.name != "galaxy.yml")
PLAY_FILES = sorted(PLAYBOOKS.glob("plays/*.yml"))  # plays that only playbooks import
ROLES = sorted(p.name for p in (PLAYBOOKS / "roles").iterdir() if (p / "defaults").is_dir())
OURS = (
    "base", "runtime", "nameserver", "broker",
    "node_exporter", "prometheus", "alertmanager", "grafana", "console", "grpc_proxy", "canary",
)  # fmt: skip


def tree(path: Path) -> Any:
    """A YAML file; an empty dict where there is none."""
    return read_yaml(path) if path.exists() else {}


def page_of(playbook: str) -> str:
    """The text of the page that the table of playbooks links to, for a name like `site.yml`."""
    docs = ROOT / "docs/operating"
    row = rf"(?m)^\| `{re.escape(playbook)}` \|.*\]\(([\w-]+\.md)"
    (page,) = re.findall(row, (docs / "playbooks.md").read_text())
    return (docs / page).read_text()


def plugin(path: str) -> types.ModuleType:
    """A fresh copy of a plugin, by its path under playbooks/plugins/."""
    file = PLAYBOOKS / "plugins" / path
    name = f"playbooks.plugins.{file.parent.name}.fresh_{file.stem}"
    spec = importlib.util.spec_from_file_location(name, file)
    assert spec is not None
    assert spec.loader is not None
    module = importlib.util.module_from_spec(spec)
    sys.modules[spec.name] = module
    spec.loader.exec_module(module)
    return module


def filters() -> types.SimpleNamespace:
    """The playbooks' filters, by their names in the collection."""
    found = plugin("filter/broker_trio.py").FilterModule().filters()
    return types.SimpleNamespace(**found)


def inventory_module(name: str) -> types.ModuleType:
    """A module of `rmq_inventory`."""
    return importlib.import_module(f"playbooks.plugins.plugin_utils.rmq_inventory.{name}")


class Ended(Exception):
    """A module has ended."""


class FakeModule:
    """An AnsibleModule's two ways to end; what it returned is in `result`, its warnings beside."""

    result: dict[str, Any]
    warned: list[str]

    def warn(self, text: str) -> None:
        self.warned = [*getattr(self, "warned", []), text]

    def exit_json(self, **result: Any) -> None:
        self.result = result
        raise Ended

    def fail_json(self, **result: Any) -> None:
        self.result = {**result, "failed": True}
        raise Ended

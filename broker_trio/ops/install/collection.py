"""Lays out the Ansible collection `broker_trio.cluster` that the wheel carries.

    playbooks/**                 ──▶ the collection's root, unchanged
    playbooks/NAME.yml           ──▶ also playbooks/NAME.yml, which imports it
    grafana/rules, dashboards    ──▶ grafana/
    what builds our wheel        ──▶ project/, for `broker-trio bundle`

Ansible loads the plugins that lie beside an imported playbook, so modules and filters keep their
short names, and a collection runs the very files that a checkout runs. The build hook runs this
file by its path, so it imports the standard library only.
"""

import json
import shutil
from collections.abc import Iterable
from pathlib import Path
from typing import Final

NAME: Final = "broker_trio.cluster"
PLACE: Final = "ansible_collections/broker_trio/cluster"
PROJECT: Final = "project"
PLAYBOOKS: Final = ("*.yml", "drills/*.yml")
MONITORING: Final = ("grafana/rules/*.yml", "grafana/dashboards/*.json")
BUILD_FILES: Final = (
    "pyproject.toml", "README.md", "docs/LICENSE",
    "broker_trio/native/*.[ch]", "broker_trio/native/build_hook.py",
)  # fmt: skip
PLUGINS: Final = {"modules": "library", "action": "action_plugins"}
OLDEST_ANSIBLE: Final = "2.19"


def write_collection(checkout: Path, target: Path, version: str, *, editable: bool) -> None:
    """An editable collection has only the playbooks' names, and imports those of the checkout."""
    source = checkout / "playbooks"
    for path in _matches(source, PLAYBOOKS):
        name = path.relative_to(source)
        imported = str(path) if editable else "../" * len(name.parts) + str(name)
        play = {"name": path.stem.capitalize(), "ansible.builtin.import_playbook": imported}
        _write(target / "playbooks" / name, [play])
    namespace, collection = NAME.split(".")
    about = {"namespace": namespace, "name": collection, "version": version}
    _write(target / "galaxy.yml", about | {"readme": "README.md", "authors": [namespace]})
    _write(target / "meta/runtime.yml", _runtime(source))
    if editable:
        return
    shutil.copytree(source, target, dirs_exist_ok=True, ignore=_unpublished)
    copy_matches(checkout, MONITORING, target)
    copy_matches(checkout, BUILD_FILES, target / PROJECT)
    # A play cannot name a collection's file in vars_files, but it can name a role.
    (target / "roles/variables/vars").mkdir(parents=True)
    shutil.copy(source / "vars/cluster.yml", target / "roles/variables/vars/main.yml")
    # Ansible looks for this one before it has read any playbook.
    (target / "plugins/callback").mkdir(parents=True)
    shutil.copy(source / "callback_plugins" / "progress.py", target / "plugins/callback")


def copy_matches(source: Path, patterns: Iterable[str], target: Path) -> None:
    """Copy the files that match to the same paths below `target`."""
    for path in _matches(source, patterns):
        copy = target / path.relative_to(source)
        copy.parent.mkdir(parents=True, exist_ok=True)
        shutil.copyfile(path, copy)


def _runtime(source: Path) -> dict[str, object]:
    """A collection's roles see only its own modules, so these names lead to ours."""
    routing = {
        kind: {
            path.stem: {"redirect": f"ansible.legacy.{path.stem}"}
            for path in _matches(source / folder, ["*.py"])
        }
        for kind, folder in PLUGINS.items()
    }
    return {"requires_ansible": f">={OLDEST_ANSIBLE}", "plugin_routing": routing}


def _matches(folder: Path, patterns: Iterable[str]) -> list[Path]:
    return sorted(path for pattern in patterns for path in folder.glob(pattern) if path.is_file())


def _unpublished(_folder: str, names: list[str]) -> list[str]:
    """Also the variables that an operator may keep beside the playbooks: they may be secret."""
    private = ("__pycache__", "group_vars", "host_vars")
    return [name for name in names if name.startswith(".") or name in private]


def _write(path: Path, tree: object) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(json.dumps(tree, indent=2, ensure_ascii=False) + "\n", "utf-8")  # JSON is YAML

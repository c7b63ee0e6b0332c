"""Reads the YAML files that ship with the playbooks.

They are files such as the roles' argument specs and vars/settings.yml. The playbooks' filters read
them on the controller.
"""

from pathlib import Path
from typing import Any

import yaml


def read_yaml(path: Path) -> Any:
    return parse_yaml(path.read_text())


def parse_yaml(text: str) -> Any:
    """Parse YAML, with the faster libyaml if available, since each Ansible worker repeats this."""
    if yaml.__with_libyaml__:
        return yaml.load(text, Loader=yaml.CSafeLoader)
    return yaml.safe_load(text)

"""Reads the YAML files that ship with the playbooks."""

from pathlib import Path
from typing import Any

import yaml


def read_yaml(path: Path) -> Any:
    return parse_yaml(path.read_text())


def parse_yaml(text: str) -> Any:
    """Uses libyaml if PyYAML has it, because each of Ansible's workers parses these files anew."""
    if yaml.__with_libyaml__:
        return yaml.load(text, Loader=yaml.CSafeLoader)
    return yaml.safe_load(text)

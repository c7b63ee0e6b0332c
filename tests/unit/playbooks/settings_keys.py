"""Writes playbooks/vars/settings.yml: the keys of the servers' files, and their units.

Preflight compares an inventory's `broker_settings` and `nameserver_settings` with it, so that a
wrong key is found with all other mistakes, before anything changes, without our program at hand.
"""

from collections.abc import Iterator
from typing import Any

import msgspec
import yaml

from broker_trio.cli.servers.config_example import struct_of
from broker_trio.model.settings.units import find_quantity
from tests.unit.playbooks.playbooks import PLAYBOOKS

FILE = PLAYBOOKS / "vars/settings.yml"
ROLES = ("broker", "nameserver")
HEAD = """---
# Written from the servers' settings: uv run python -m tests.regenerate
# known_settings: the keys of broker_settings and nameserver_settings, by section.
# settings_quantities: what each setting with a unit measures, as a member of `Quantity`.
"""
VARIABLES = {
    "broker_settings": "broker",
    "nameserver_settings": "nameserver",
    "grpc_proxy_settings": "proxy",
    "console_settings": "console",
    "canary_settings": "canary",
}
SHAPES = {tuple: "list of ", dict: "table of "}


def keys_of(config: msgspec.Struct) -> dict[str, Any]:
    """Each key with those of its section."""
    found: dict[str, Any] = {}
    for field in msgspec.structs.fields(type(config)):
        value = getattr(config, field.name)
        found[field.encode_name] = keys_of(value) if isinstance(value, msgspec.Struct) else {}
    return found


def walk_fields(config: msgspec.Struct, path: str = "") -> Iterator[tuple[str, Any, Any]]:
    """The dotted key, the type and the default of each setting."""
    for field in msgspec.structs.fields(type(config)):
        key, value = path + field.encode_name, getattr(config, field.name)
        if isinstance(value, msgspec.Struct):
            yield from walk_fields(value, f"{key}.")
        else:
            yield key, field.type, value


def quantities_of(config: msgspec.Struct) -> dict[str, str]:
    return {
        key: SHAPES.get(type(default), "") + quantity.name
        for key, kind, default in walk_fields(config)
        if (quantity := find_quantity(kind))
    }


def text() -> str:
    known = {role: keys_of(struct_of(role)()) for role in ROLES}
    quantities = {name: quantities_of(struct_of(role)()) for name, role in VARIABLES.items()}
    tree = {"known_settings": known, "settings_quantities": quantities}
    return HEAD + yaml.safe_dump(tree)

"""Writes the tables of docs/operating/inventory.md from the roles' argument specs.

What stands above the first table is written by hand.
"""

import json

from tests.unit.playbooks.playbooks import OURS, PLAYBOOKS, ROOT, inventory_module, tree

PAGE = ROOT / "docs/operating/inventory.md"
FIRST = f"\n## {OURS[0]}\n"


def page() -> str:
    """The page's text."""
    parts = [PAGE.read_text().partition(FIRST)[0]]
    for role in OURS:
        main = tree(PLAYBOOKS / "roles" / role / "meta/argument_specs.yml")["argument_specs"][
            "main"
        ]
        parts.append(f"\n## {role}\n\n{main['short_description']}\n")
        parts.append("\n| variable | type | default | meaning |\n|---|---|---|---|\n")
        for name, option in sorted(inventory_module("variables").role_specs()[role].items()):
            default = "required" if option.get("required") else f"`{json.dumps(option['default'])}`"
            words = " ".join(option["description"].split()).replace("|", "\\|")
            choices = ", ".join(f"`{each}`" for each in option.get("choices", []) if each)
            kind = f"{option['type']}: {choices}" if choices else option["type"]
            parts.append(f"| `{name}` | {kind} | {default} | {words} |\n")
    return "".join(parts)

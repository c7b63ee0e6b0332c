"""Writes the tables of docs/operating/inventory.md from the roles' argument specs.

What stands above the first table is written by hand.
"""

import json

from tests.unit.playbooks.playbooks import OURS, PLAYBOOKS, ROOT, inventory_module, tree

PAGE = ROOT / "docs/operating/inventory.md"
FIRST = f"\n## {OURS[0]}\n"


def page() -> str:
    """The page's text. A variable that several roles read stands under the first."""
    parts = [PAGE.read_text().partition(FIRST)[0]]
    listed = set()
    for role in OURS:
        main = tree(PLAYBOOKS / "roles" / role / "meta/argument_specs.yml")["argument_specs"][
            "main"
        ]
        parts.append(f"\n## {role}\n\n{main['short_description']}\n")
        parts.append("\n| variable | default | meaning |\n|---|---|---|\n")
        for name, option in sorted(inventory_module("variables").role_specs()[role].items()):
            if name in listed:
                continue
            listed.add(name)
            default = "required" if option.get("required") else f"`{json.dumps(option['default'])}`"
            words = " ".join(option["description"].split()).replace("|", "\\|")
            if choices := [f"`{each}`" for each in option.get("choices", []) if each]:
                words += f" One of {', '.join(choices)}."
            parts.append(f"| `{name}` | {default} | {words} |\n")
    return "".join(parts)

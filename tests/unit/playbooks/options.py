"""Finds the options of the playbooks, and the files that read each.

A *playbook option* is a variable that an operator sets for one run, with `-e`. It is one of:

* a variable that a task or a play reads, but that nothing in the collection defines;
* a variable of a play whose value is a default: one under the comment "Options, to be set with -e";
* a variable that the manual, or one of the playbooks' messages, offers as `-e NAME=…`;
* a variable that an action plugin takes from its task.
"""

import re
from collections import defaultdict
from collections.abc import Iterator
from functools import cache
from pathlib import Path
from typing import Any

from tests.unit.playbooks.playbooks import PLAYBOOKS, ROOT, tree

FOLDERS = ("plays", "drills", "tasks", "vars", "roles")
CONDITIONS = ("when", "that", "until", "failed_when", "changed_when")
DEFINING = ("vars", "ansible.builtin.set_fact")
NAMING = ("register", "loop_var", "index_var")
EXPRESSION = re.compile(r"\{[{%](.*?)[}%]\}(?!\})", re.DOTALL)
NO_VARIABLE = re.compile(r"""'[^']*'|"[^"]*"|(\.|\|\s*|\bis\s+(not\s+)?)\w+|\b\w+(\(|=(?!=))""")
WORD = re.compile(r"\b[a-z][a-z_0-9]*")
OFFERED = re.compile(r"(?<!\S)[`(]?-e '?(?:\{\")?([a-z][a-z_0-9]*)(?:=|\":)")
DECLARED = re.compile(r"(?m)^ +# (?:An o|O)ptions?, to be set with -e.*\n((?:    \w+: .*\n)*)")
OF_A_PLUGIN = re.compile(r'task_vars\.get\("(?!ansible_)(\w+)", [A-Z]')
LOCAL = re.compile(r"\b(?:set|for) (\w+(?:, \w+)*)")
OF_THE_INVENTORY = frozenset({"topics", "groups_of_consumers", "broker_port"})
"""Two that no role declares, and one that a docstring shows with `-e`."""
OF_ANSIBLE = re.compile(
    r"and|else|end(for|if)|false|for|group_names|groups|hostvars|if|in|inventory_\w+|is|item|none|not"
    r"|omit|or|playbook_dir|role_path|set|true|ansible_\w+"
)


@cache
def list_files() -> list[Path]:
    """Playbooks, their tasks and variables, and those of the roles."""
    patterns = ("*.yml", *(f"{name}/**/*.yml" for name in FOLDERS))
    files = (path for pattern in patterns for path in PLAYBOOKS.glob(pattern))
    files = (path for path in files if path.name != "galaxy.yml" and path.parent.name != "meta")
    return sorted(path for path in files if not path.is_symlink())


def walk(node: Any, key: str = "") -> Iterator[tuple[str, Any]]:
    """Yield each value of a document with its key. The items of a list have the list's key."""
    yield key, node
    if isinstance(node, dict):
        for name, value in node.items():
            yield from walk(value, name)
    elif isinstance(node, list):
        for value in node:
            yield from walk(value, key)


def list_variables(text: str, *, is_condition: bool = False) -> set[str]:
    """The variables that a template or a condition reads. Its texts for people do not count."""
    code = NO_VARIABLE.sub(" ", text if is_condition else " ".join(EXPRESSION.findall(text)))
    found = set(WORD.findall(code)) - set(WORD.findall(" ".join(LOCAL.findall(code))))
    return {name for name in found if not OF_ANSIBLE.fullmatch(name)}


def list_read(path: Path) -> set[str]:
    texts = ((key, value) for key, value in walk(tree(path)) if isinstance(value, str))
    return set().union(
        *(list_variables(text, is_condition=key in CONDITIONS) for key, text in texts)
    )


def list_defined(path: Path) -> set[str]:
    document = tree(path)
    found = set(document) if isinstance(document, dict) else set()
    for key, value in walk(document):
        if key in DEFINING and isinstance(value, dict):
            found.update(value)
        elif key == "ansible.builtin.add_host":
            found.update(value.keys() - {"name", "groups"})
        elif key in NAMING:
            found.add(value)
    return found


def list_inventory_variables() -> set[str]:
    specs = PLAYBOOKS.glob("roles/*/meta/argument_specs.yml")
    return {name for path in specs for name in tree(path)["argument_specs"]["main"]["options"]}


def list_offered() -> set[str]:
    pages = (path for path in ROOT.glob("docs/**/*.md") if path.name != "changelog.md")
    found = set()
    for path in (*pages, *list_files(), *PLAYBOOKS.glob("plugins/**/*.py")):
        text = path.read_text()
        found.update(OFFERED.findall(text) if "-e " in text else (), OF_A_PLUGIN.findall(text))
        for block in DECLARED.findall(text) if "with -e" in text else ():
            defaults = re.findall(r"(?m)^ +(\w+): (?!>)(.*)", block)
            found.update(
                name for name, value in defaults if "|" not in value
            )  # Others are computed.
    return found


@cache
def find_switches() -> dict[str, bool]:
    """Each option that is true or false, with its default."""
    text = "\n".join(path.read_text() for path in list_files())
    pairs = re.findall(r"(?m)^    (\w+): (true|false)\b", "".join(DECLARED.findall(text)))
    pairs += re.findall(r"\b(\w+) \| default\((true|false)\)", text)
    return {name: default == "true" for name, default in pairs if name in find_options()}


@cache
def find_options() -> dict[str, set[Path]]:
    """Each option with the files that read it; none if only a plugin does."""
    readers = defaultdict(set)
    for path in list_files():
        for name in list_read(path):
            readers[name].add(path)
    defined = list_inventory_variables().union(*map(list_defined, list_files()))
    names = (readers.keys() - defined | list_offered()) - OF_THE_INVENTORY
    return {name: readers[name] for name in sorted(names)}


@cache
def list_included(path: Path) -> set[Path]:
    found = set()
    for _, value in walk(tree(path)):
        if not isinstance(value, str):
            continue
        if role := re.fullmatch(r"broker_trio\.cluster\.(\w+)", value):
            found.update(PLAYBOOKS.glob(f"roles/{role[1]}/*/*.yml"))
        elif re.fullmatch(r"[\w./]+\.yml", value):
            candidates = (path.parent / value, path.parent.parent / value, PLAYBOOKS / value)
            found.update([one.resolve() for one in candidates if one.exists()][:1])
    return found & set(list_files())


@cache
def list_reached(playbook: str) -> set[Path]:
    """The files that a run of a playbook, such as "drills/heal", may include."""
    reached, waiting = set(), [PLAYBOOKS / f"{playbook}.yml"]
    while waiting:
        path = waiting.pop()
        reached.add(path)
        waiting += list_included(path) - reached
    return reached

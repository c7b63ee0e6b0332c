"""No task uses sudo on the controller, even with `ansible_become: true` in the inventory.

That variable overrides the keyword `become`, and `localhost` gets the variables of the group all.
Only a variable of the task overrides it in turn.
"""

from collections.abc import Iterator
from typing import Any

from tests.unit.playbooks.playbooks import PLAYBOOKS, inventory_module

read_yaml = inventory_module("shipped_yaml").read_yaml
Task = dict[str, Any]
SECTIONS = ("pre_tasks", "tasks", "post_tasks", "handlers", "block", "rescue", "always")
CONTROLLER = ("localhost", "127.0.0.1", "::1")


def flattened(entries: list[Task], parent: Task) -> Iterator[Task]:
    """Each task, with the keywords and variables of its play and blocks."""
    for entry in entries:
        merged = parent | entry | {"vars": parent.get("vars", {}) | entry.get("vars", {})}
        children = [child for section in SECTIONS for child in entry.get(section, [])]
        yield from flattened(children, merged) if children else [merged]


def runs_on_controller(task: Task) -> bool:
    host = task.get("delegate_to", task.get("hosts"))
    return host in CONTROLLER or task.get("connection") == "local" or "local_action" in task


def test_inventory_cannot_turn_on_sudo_on_the_controller() -> None:
    files = [read_yaml(path) for path in PLAYBOOKS.rglob("*.yml")]
    tasks = [task for file in files if isinstance(file, list) for task in flattened(file, {})]

    local = [task for task in tasks if runs_on_controller(task)]
    assert local
    assert [task["name"] for task in local if task["vars"].get("ansible_become") is not False] == []

    # An export for Prometheus goes to a host or to the controller. A connection's variables cannot
    # see the loop's, so these tasks clear the variable and decide with the keyword.
    exports = [task for task in tasks if "scraper" in task.get("delegate_to", "")]
    assert exports
    for task in exports:
        assert task["become"] == "{{ scraper.become }}", task["name"]
        assert task["vars"].get("ansible_become", "missing") is None, task["name"]

"""Works out what a task of a playbook would do, with Ansible's own templating and without hosts."""

from collections.abc import Iterator
from functools import cache
from pathlib import Path
from typing import Any, NamedTuple

from ansible.template import Templar

from tests.unit.playbooks.options import CONDITIONS, walk
from tests.unit.playbooks.playbooks import PLAYBOOKS, ROOT
from tests.unit.playbooks.rendered import Rendered

SECTIONS = ("pre_tasks", "tasks", "post_tasks", "handlers", "block", "rescue", "always")


@cache
def example() -> Rendered:
    return Rendered(ROOT / "inventory/example")


def load(path: Path) -> Any:
    return example().loader.load_from_file(str(path), trusted_as_template=True, unsafe=True)


class Task(NamedTuple):
    """A task, with the variables and conditions that it gets from its play and its blocks."""

    entry: dict[str, Any]
    variables: dict[str, Any]
    conditions: list[Any]

    def evaluate(self, field: str, given: dict[str, Any]) -> Any:
        """The value of an argument or a variable; for "when", whether the task runs.

        `given` overrides all other variables, as `-e` does. It also has what hosts would report.
        """
        host = example().inventory.get_hosts("brokers")[0]
        variables = {
            **example().variables.get_vars(host=host),
            **load(PLAYBOOKS / "vars/cluster.yml"),
            **self.variables,
            "ansible_check_mode": False,
            **given,
        }
        templar = Templar(loader=example().loader, variables=variables)
        if field == "when":
            return all(templar.evaluate_conditional(one) for one in self.conditions)
        value = next(value for key, value in walk(self.entry) if key == field)
        return (
            templar.evaluate_conditional(value) if field in CONDITIONS else templar.template(value)
        )


def list_tasks(path: Path, variables: dict[str, Any] | None = None) -> Iterator[Task]:
    """The tasks that are written in a playbook or a file of tasks."""

    def flatten(entries: list[dict[str, Any]], parent: Task) -> Iterator[Task]:
        for entry in entries:
            when = entry.get("when", [])
            conditions = [*parent.conditions, *(when if isinstance(when, list) else [when])]
            defaults = {key: one for key, one in parent.entry.items() if key == "module_defaults"}
            task = Task(entry | defaults, parent.variables | entry.get("vars", {}), conditions)
            children = [child for section in SECTIONS for child in entry.get(section, [])]
            yield from flatten(children, task) if children else [task]

    return flatten(load(path), Task({}, variables or {}, []))


def find_task(file: str, name: str, field: str, variables_from: str = "") -> Task:
    """The first task that has this field, and whose name begins with `name`.

    `variables_from` is the playbook that includes the file, or the variables of its role.
    """
    outer = load(PLAYBOOKS / variables_from) if variables_from else {}
    if isinstance(outer, list):
        outer = {key: value for play in outer for key, value in play.get("vars", {}).items()}
    tasks = list_tasks(PLAYBOOKS / file, outer)
    named = (task for task in tasks if task.entry["name"].startswith(name))
    return next(task for task in named if field in dict(walk(task.entry)))

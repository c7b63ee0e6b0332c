"""What roles would write: rendered by Ansible itself from an inventory, without any host."""

import functools
from pathlib import Path
from typing import Any

from ansible import context
from ansible.inventory.manager import InventoryManager
from ansible.module_utils.common.collections import ImmutableDict
from ansible.parsing.dataloader import DataLoader
from ansible.playbook.play import Play
from ansible.plugins.loader import init_plugin_loader
from ansible.template import Templar, trust_as_template
from ansible.vars.hostvars import HostVars
from ansible.vars.manager import VariableManager

from tests.unit.playbooks.playbooks import PLAYBOOKS

BARE = {
    "taken": {},
    "units": {},
    "stores": [],
    "witness": False,
    "peers": {},
    "jobs": [],
    "samples_volume_bytes": 30 << 30,
    "samples_bytes": 0,
    "samples_limit": "0",
}
"""Of a host on which nothing of ours is; preflight would have read it."""


@functools.cache
def start_ansible() -> None:
    """What its command line does before it reads an inventory."""
    context.CLIARGS = ImmutableDict(basedir=None, check=False, tags=["all"], skip_tags=[])
    init_plugin_loader()


class SharingLoader(DataLoader):
    """Parses each file of the collection once for all tests; inventories are read anew."""

    of_collection = DataLoader()

    def load_from_file(self, file_name: str, *arguments: Any, **options: Any) -> Any:
        path = self.path_dwim(file_name)
        loader = self.of_collection if is_in_collection(path) else super()
        return loader.load_from_file(path, *arguments, **options)


@functools.cache
def is_in_collection(path: str) -> bool:
    return Path(path).resolve().is_relative_to(PLAYBOOKS)


class Rendered:
    """Inventories as plays see them; `facts` by host are what preflight read there."""

    def __init__(self, *sources: Path, facts: dict[str, dict[str, Any]] | None = None) -> None:
        start_ansible()
        self.loader = SharingLoader()
        self.inventory = InventoryManager(loader=self.loader, sources=list(map(str, sources)))
        self.variables = VariableManager(loader=self.loader, inventory=self.inventory)
        HostVars(self.inventory, self.variables, self.loader)  # puts itself into the variables
        for host in self.inventory.get_hosts():
            read = {"host_now": {"facts": {**BARE, **(facts or {}).get(host.name, {})}}}
            self.variables.set_nonpersistent_facts(host.name, {**read, "host_seen_at": 0.0})

    @functools.cache  # noqa: B019 - a test's inventory ends with it
    def role(self, name: str) -> tuple[Play, Any]:
        """A play with this role alone, and its first task after the check of its arguments."""
        data = {
            "hosts": "all", "gather_facts": False,
            "vars_files": [str(PLAYBOOKS / "vars/cluster.yml")],
        }  # fmt: skip
        roles = [f"broker_trio.cluster.{name}"]
        play = Play.load({**data, "roles": roles}, self.variables, self.loader)
        tasks = (task for block in play.compile() for task in block.get_tasks() if task._role)
        return play, next(task for task in tasks if "validate_argument_spec" not in task.action)

    def say(self, host: str, role: str, expression: str, **more: Any) -> Any:
        """What an expression is worth in a role on a host, with all that a play's files add."""
        assert self.inventory.get_host(host), f"the inventory has no host {host}"
        play, task = self.role(role)
        found = self.variables.get_vars(play=play, host=self.inventory.get_host(host), task=task)
        more = {"ansible_check_mode": False, **more}
        templar = Templar(loader=self.loader, variables={**found, **more})
        return templar.template(trust_as_template("{{ " + expression + " }}"))

    def brokers(self, host: str) -> list[dict[str, Any]]:
        """The instances of a host."""
        found: list[dict[str, Any]] = self.say(host, "base", "my_broker_instances")
        return found


def with_variables(directory: Path, tmp_path: Path, text: str) -> Rendered:
    (tmp_path / "more").write_text(text)
    return Rendered(directory, tmp_path / "more")

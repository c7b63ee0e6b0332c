"""Tells callback plugins the run's playbooks and hosts, which Ansible does not pass to them.

A *run* is one call of `ansible-playbook`. The callbacks `recap_json`, `progress` and
`strict_inventory` use these functions to name the run, to tell our plays from an operator's own,
and to notice an empty inventory. A playbook may be given as a path, or by its name in the
collection, such as `broker_trio.cluster.site`.
"""

import os
from collections.abc import Iterator
from typing import Any

from ansible import context  # type: ignore[import-untyped]
from ansible.errors import AnsibleError  # type: ignore[import-untyped]

OUR_CALLBACK = "callback_plugins/strict_inventory.py"


def playbook_files() -> Iterator[str]:
    """The file name of each playbook on the command line, also of one named by its collection."""
    for argument in context.CLIARGS.get("args") or ():
        if os.path.exists(argument):
            yield os.path.basename(argument)
        else:
            yield argument.rpartition(".")[2] + ".yml"


def playbook_directories() -> Iterator[str]:
    """The name of the directory of each of those playbooks."""
    for argument in context.CLIARGS.get("args") or ():
        if os.path.exists(argument):
            yield os.path.basename(os.path.dirname(os.path.abspath(argument)))
        else:
            yield argument.rpartition(".")[0].rpartition(".")[2]


def is_our_play(play: Any) -> bool:
    """Whether a play's file is one of our playbooks, in whichever copy of the collection."""
    return any(
        os.path.exists(os.path.join(directory.removesuffix("/plays"), OUR_CALLBACK))
        for directory in play.get_search_path()
    )


def has_hosts(play: Any) -> bool:
    """Whether the inventory has any host."""
    return bool(play.get_variable_manager().get_vars()["groups"]["all"])


def has_host_variables(play: Any) -> bool:
    """False while no play has had a host, as under `--limit`. No task has run then."""
    return "hostvars" in play.get_variable_manager().get_vars()


def files_with_hosts(play: Any) -> set[str]:
    """The inventory's files that name a host, once this play has started."""
    variables = play.get_variable_manager().get_vars()
    files = set()
    for host in variables["groups"]["all"]:
        try:
            files.add(variables["hostvars"][host].get("inventory_file"))
        except AnsibleError:
            continue  # its variables cannot be read, which the play reports if it needs the host
    return {str(file) for file in files if file}

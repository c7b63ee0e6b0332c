"""Saves CPU time in the worker that Ansible forks for each task and host.

Whatever a worker loads is lost when it exits, so the main process loads plugins and data before it
forks. Those objects are then frozen. Otherwise a worker's garbage collector would touch them, which
makes the kernel copy the shared pages.

This is an Ansible callback that prints nothing. Each playbook of this collection loads it by
itself.
"""

import gc
import os

from ansible.plugins.callback import CallbackBase
from ansible.plugins.loader import action_loader, filter_loader, lookup_loader, test_loader

DOCUMENTATION = """
name: light_workers
type: aggregate
short_description: Less CPU time for each task
description: Loads plugins and data before workers are forked, and keeps their garbage collector off inherited objects.
"""

# Loading one filter loads its whole file, so a few names cover the filters that our tasks use.
FILTERS = ("broker_trio.cluster.security_mode", "default", "bool", "difference", "length", "map")
LOOKUPS = ("file", "fileglob", "template", "vars")
ACTIONS = (
    "ansible.legacy.normal",
    "broker_trio.cluster.rmq_files",
    "broker_trio.cluster.rmq_page",
    "broker_trio.cluster.rmq_progress",
)
SHARED_VARIABLES = "vars/cluster.yml"
COLLECT_AFTER_OBJECTS = 100_000  # Most workers exit before their first garbage collection.


class CallbackModule(CallbackBase):
    CALLBACK_VERSION = 2.0
    CALLBACK_TYPE = "aggregate"
    CALLBACK_NAME = "light_workers"

    def v2_playbook_on_start(self, playbook):
        load_plugins()
        load_data()
        gc.set_threshold(COLLECT_AFTER_OBJECTS)
        gc.freeze()
        os.register_at_fork(after_in_child=gc.freeze)

    def v2_playbook_on_play_start(self, play):
        # Ansible parses a file of vars_files for each task and host, unless its loader has it.
        for name in (one for one in play.get_vars_files() if one.endswith(SHARED_VARIABLES)):
            loader = play.get_loader()
            path = loader.path_dwim_relative_stack(play.get_search_path(), "vars", name)
            loader.load_from_file(path, cache="all", unsafe=True, trusted_as_template=True)


def load_plugins() -> None:
    """Preload plugins. Loading one filter or test also loads the others in its file."""
    for name in FILTERS:
        filter_loader.get(name)
    test_loader.get("defined")
    for name in LOOKUPS:
        lookup_loader.get(f"ansible.builtin.{name}", class_only=True)
    for name in ACTIONS:
        action_loader.get(name, class_only=True)


def load_data() -> None:
    """Fill the caches of the files that our filters read."""
    from ..plugin_utils.rmq_inventory import amounts, systems, variables  # noqa: PLC0415

    variables.specs()
    systems.known()
    amounts.load_quantities()

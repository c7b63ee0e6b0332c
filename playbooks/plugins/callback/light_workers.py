"""Saves CPU time in the worker that Ansible forks for each task and host.

Each worker would import our filters anew, and its garbage collector would walk, and so copy, all
that it has inherited. Together that is about a quarter of the controller's CPU time.
"""

import gc
import os

from ansible.plugins.callback import CallbackBase
from ansible.plugins.loader import filter_loader

DOCUMENTATION = """
name: light_workers
type: aggregate
short_description: Less CPU time for each task
description: Loads the filters before workers are forked, and keeps their garbage collector off inherited objects.
"""


class CallbackModule(CallbackBase):
    CALLBACK_VERSION = 2.0
    CALLBACK_TYPE = "aggregate"
    CALLBACK_NAME = "light_workers"

    def v2_playbook_on_start(self, playbook):
        filter_loader.get("broker_trio.cluster.security_mode")  # any of ours loads them all
        os.register_at_fork(after_in_child=gc.freeze)

"""Runs a module that may wait for hours, such as rmq_restore, and prints its progress meanwhile.

Ansible prints nothing from a module until it exits. So a module with progress to show exits after
`report_s` seconds, and returns its lines in `progress` and its state in `resume`. This action
prints the lines and runs the module again with that state, until a result has no `resume`. The
module's side is module_utils/rmq_waiting.py, and meta/runtime.yml lists the modules that use this
action.
"""

from ansible.errors import AnsibleActionFail
from ansible.plugins.action import normal
from ansible.utils.display import Display

REPORT_S = 30


class ActionModule(normal.ActionModule):
    def __init__(self, task, connection, play_context, loader, templar, shared_loader_obj=None):
        super().__init__(task, connection, play_context, loader, templar, shared_loader_obj)
        self.task = task

    def run(self, tmp=None, task_vars=None):
        if self.task.async_val:  # With `async`, Ansible polls the module, which runs only once.
            return super().run(tmp, task_vars)
        report_s = str(task_vars.get("progress_seconds", REPORT_S))
        if not report_s.isdecimal() or int(report_s) == 0:
            raise AnsibleActionFail("progress_seconds is %r: give 1 or more seconds" % report_s)
        host = self.task.delegate_to or task_vars["inventory_hostname"]
        state = {"report_s": int(report_s)}
        while True:
            self.task.args["resume"] = state
            result = super().run(tmp, task_vars)
            if not self.task.no_log:
                for line in result.get("progress", []):
                    Display().display("       [%s] %s" % (host, line), stderr=True)
            if "resume" not in result:
                return result
            state = result["resume"]

"""Runs the module rmq_failover in the steps of plugin_utils/failover_steps.py."""

from ansible.plugins.action import normal

from ..plugin_utils.failover_steps import fail_over


class ActionModule(normal.ActionModule):
    def __init__(self, task, connection, play_context, loader, templar, shared_loader_obj=None):
        super().__init__(task, connection, play_context, loader, templar, shared_loader_obj)
        self.task = task

    def run(self, tmp=None, task_vars=None):
        run_normally = super().run
        options = dict(self.task.args)

        def run_module(**more):
            self.task.args.update(more)
            try:
                return run_normally(tmp, task_vars)
            finally:  # A task that is retried must choose anew.
                self.task.args.clear()
                self.task.args.update(options)

        return fail_over(run_module, options, is_dry=self.task.check_mode)

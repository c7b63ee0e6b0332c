"""The controller's side of the module rmq_failover, which promotes a pair's slave.

It runs the module on the host twice: first to read the pair's status, then to fence and promote. In
between, plugin_utils/failover_steps.py chooses the new master.

The playbook failover uses the module when a master is lost.
"""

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

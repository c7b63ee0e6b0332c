#!/usr/bin/python
"""Runs a command that only reads and may take hours, and shows its progress.

The playbooks use it to verify a backup, and to try restoring one. The command runs in a detached
process. Ansible shows nothing until a module exits, so this one exits from time to time with the
progress, and the action rmq_progress runs it again.
"""

DOCUMENTATION = r"""
module: rmq_long_command
short_description: Run a long check, and show its progress
description:
  - The last line of the command's stderr is its progress. A command that writes none for I(patience) is stopped.
author: [broker_trio]
attributes:
  check_mode: {support: full, description: Runs the command.}
  diff_mode: {support: none, description: Changes nothing.}
options:
  argv: {description: The command and its arguments., type: list, elements: path, required: true}
  patience: {description: Seconds without any progress after which the module fails., type: int, default: 900}
  resume: {description: Internal; the action plugin that shows the progress passes its state between calls in it., type: dict}
"""

EXAMPLES = r"""
- name: Check a backup's records
  broker_trio.cluster.rmq_long_command:
    argv: [broker-trio, verify, --dir, /var/backups/broker-trio/broker-a, --json]
"""

RETURN = r"""
rc:
  description: The exit code.
  returned: always
  type: int
unfinished:
  description: The command has stalled, or was lost.
  returned: in those cases
  type: bool
stdout:
  description: The output.
  returned: always
  type: str
stderr:
  description: The end of the progress, and the error.
  returned: always
  type: str
"""

from ansible.module_utils.basic import AnsibleModule

from ..module_utils.rmq_jobs import run_program
from ..module_utils.rmq_waiting import RESUME, Wait


def main():
    module = AnsibleModule(
        argument_spec={
            "argv": {"type": "list", "elements": "path", "required": True},
            "patience": {"type": "int", "default": 900},
            **RESUME,
        },
        supports_check_mode=True,
    )
    result = run_program(Wait(module), module.params["argv"])
    if result["rc"]:
        module.fail_json(msg="the command exited with %d" % result["rc"], **result)
    module.exit_json(changed=False, **result)


if __name__ == "__main__":
    main()

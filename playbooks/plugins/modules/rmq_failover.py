#!/usr/bin/python
"""Fails a pair over: fences the old master if it can be reached, and promotes the slave.

Each replica is named NAME/ID, such as broker-a/2. An operator runs the playbook failover when the
master is lost. Its action plugin runs this module twice, with `step` set to `status` and then to
`promote`, and chooses the new master in between.
"""

DOCUMENTATION = r"""
module: rmq_failover
short_description: Fence the old master if it can be reached, and promote the slave
description:
  - One task runs C(pair status), lets the controller's package choose the new master, and runs C(fence) and C(promote).
  - Refuses if the pair has a master and its slave is in sync, or if a safety check of C(promote) fails. It checks before it fences.
  - Does not change a pair with automatic failover if it has a working master and both replicas respond.
author: [broker_trio]
attributes:
  check_mode: {support: full, description: Reads the status and plans the promotion.}
  diff_mode: {support: none, description: The plan shows what changes.}
options:
  nameservers: {description: Addresses of all nameservers as host:port., type: list, elements: str, required: true}
  program: {description: The broker-trio command to run., type: str, default: /opt/broker-trio/current/bin/broker-trio}
  pair: {description: Name of the pair., type: str, required: true}
  to: {description: NAME/ID of the new master; empty means the current slave., type: str, default: ''}
  addresses: {description: Addresses of both replicas as host:port., type: list, elements: str, required: true}
  hosts: {description: The host name of each replica by its NAME/ID. Used only in the output., type: dict, default: {}}
  accept_loss: {description: Promote although messages may be lost., type: bool, default: false}
  reason: {description: Why the loss is accepted. Required with I(accept_loss)., type: str, default: ''}
  timeout: {description: Seconds to wait for each response of a server., type: int, default: 1}
  wait: {description: Seconds to wait for the change to take effect., type: int, default: 30}
  step:
    description:
      - Internal; the action plugin on the controller sets it.
      - C(status) reads the status of the pair.
      - C(promote) fences the replica in I(fence), and promotes I(to).
    type: str
    choices: [status, promote]
  fence:
    description:
      - Internal; the action plugin sets it to the NAME/ID of the old master, which is barred from being master.
    type: str
    default: ''
"""

EXAMPLES = r"""
- name: Replace the lost master
  broker_trio.cluster.rmq_failover:
    nameservers: [10.0.0.1:9876]
    pair: broker-a
    addresses: [10.0.0.3:10911, 10.0.0.4:10911]
"""

RETURN = r"""
to:
  description: The new master.
  returned: always
  type: str
master:
  description: The new master with its host.
  returned: always
  type: str
fenced:
  description: Whether the old master was fenced, as a sentence.
  returned: always
  type: str
verdict:
  description: C(done), C(already) if nothing had to change, or C(planned) in check mode.
  returned: always
  type: str
plan:
  description: What the promotion checked and did, and what may be lost.
  returned: always
  type: dict
seconds:
  description: How long the status check, fencing and promotion took.
  returned: always
  type: dict
"""

import json
import time

from ansible.module_utils.basic import AnsibleModule

from ..module_utils.rmq_cli import OPTIONS, Cli

USAGE_ERROR = 2
REFUSED = 3
UNREACHABLE = 4


class Steps:
    """Runs the commands that plugin_utils/failover_steps.py asks for, and times each."""

    def __init__(self, module):
        self.module = module
        self.params = module.params
        self.cli = Cli(module)
        self.seconds = {}
        members = ["--replica", ";".join(self.params["addresses"])]
        self.common = [*members, "--timeout", str(self.params["timeout"])]

    def timed(self, name, call, *words):
        began = time.monotonic()
        result = call(*words)
        self.seconds[name] = round(time.monotonic() - began, 2)
        return result

    def read_status(self):
        words = ["pair", "status", self.params["pair"], *self.common]
        return json.dumps(self.cli.report(self.timed("look", self.cli.ask, *words), words))

    def fence(self, replica):
        """Fence the old master; return why that failed, or "".

        An unreachable master is no error: it stops writing when its lease expires.
        """
        if self.module.check_mode:
            return ""
        words = ["fence", replica, *self.common, "--wait", str(self.params["wait"]), "--yes"]
        result = self.timed("fence", self.cli.ask, *words)
        if result.code not in (0, REFUSED, UNREACHABLE):
            self.cli.checked(result, words)
        return (result.text or result.meaning) if result.code else ""

    def promote(self, to):
        loss = self.params["accept_loss"]
        words = ["promote", to, "--accept-loss" if loss else "--one-copy"]
        words += ["--reason", self.params["reason"]] if self.params["reason"] else []
        words += [*self.common, "--wait", str(self.params["wait"])]
        words.append("--dry-run" if self.module.check_mode else "--yes")
        return self.timed("promote", self.cli.must, *words) or {}


def main():
    module = AnsibleModule(
        argument_spec={
            **OPTIONS,
            "pair": {"type": "str", "required": True},
            "to": {"type": "str", "default": ""},
            "addresses": {"type": "list", "elements": "str", "required": True},
            "hosts": {"type": "dict", "default": {}},
            "accept_loss": {"type": "bool", "default": False},
            "reason": {"type": "str", "default": ""},
            "timeout": {"type": "int", "default": 1},
            "wait": {"type": "int", "default": 30},
            "step": {"type": "str", "choices": ["status", "promote"]},
            "fence": {"type": "str", "default": ""},
        },
        supports_check_mode=True,
    )
    params = module.params
    steps = Steps(module)
    if params["step"] is None:
        module.fail_json(
            msg="its action was not found: call it as broker_trio.cluster.rmq_failover"
        )
    if params["accept_loss"] and not params["reason"] and params["step"] == "promote":
        text = "accept_loss needs a reason, which is kept in the epoch record: add -e reason=WHY"
        module.fail_json(msg=text, rc=USAGE_ERROR)
    if params["step"] == "status":
        module.exit_json(changed=False, status=steps.read_status(), seconds=steps.seconds)
    not_fenced = steps.fence(params["fence"]) if params["fence"] else ""
    result = steps.promote(params["to"])
    verdict = result.get("verdict", "")
    module.exit_json(
        changed=verdict == "planned" or bool(steps.cli.changes),
        fenced=not_fenced,
        verdict=verdict,
        plan=result.get("plan", {}),
        seconds=steps.seconds,
    )


if __name__ == "__main__":
    main()

#!/usr/bin/python
"""Runs one step of rebuilding a cluster from its backups in an S3 bucket.

The playbook recover uses it after a site is lost. It downloads each broker's store, restores the
accounts, and *claims* the backups: the new brokers begin a new lineage, which locks the old site
out. Each step is a `broker-trio backup` command, which reads the bucket's address and key from this
host's settings. It may take hours, so the module shows its progress.
"""

DOCUMENTATION = r"""
module: rmq_recover
short_description: Restore a store or the accounts from the bucket, or take over a broker's backups
description:
  - Runs one step of a recovery from the S3 bucket whose settings this host has.
author: [broker_trio]
attributes:
  check_mode: {support: partial, description: "Reports a change, and asks nothing."}
  diff_mode: {support: none, description: The command's result is returned.}
options:
  program: {description: The broker-trio command to run., type: str, default: /opt/broker-trio/current/bin/broker-trio}
  step:
    description:
      - C(store) downloads I(backup) into a data directory without a store, unless it is there already.
      - C(settings) gives the cluster the accounts and key-value settings of I(backup).
      - C(claim) lets this host's pair write the broker's backups from now on, as a new series (a lineage), unless it
        does already.
    type: str
    choices: [store, settings, claim]
    required: true
  backup: {description: The backup's name in the bucket., type: str, default: ''}
  data: {description: "With I(step=store), the data directory to restore into.", type: path, default: ''}
  owner: {description: Owner of the restored store., type: str, default: root}
  accept_loss:
    description: With I(step=store), restore a damaged backup, and lose the messages in its missing or damaged parts.
    type: bool
    default: false
  config: {description: "With I(step=claim), the configuration file of the broker.", type: path, default: ''}
  force: {description: "With I(step=claim), claim even if another site is still taking backups.", type: bool, default: false}
  patience: {description: Seconds without any progress after which the module fails., type: int, default: 600}
  resume: {description: Internal; the action plugin that shows the progress passes its state between calls in it., type: dict}
"""

EXAMPLES = r"""
- name: Begin a new lineage
  broker_trio.cluster.rmq_recover:
    step: claim
    config: /etc/broker-trio/broker-a-1.toml
"""

RETURN = r"""
lines:
  description: What a download has restored and given up, for people.
  returned: always
  type: list
"""

from ansible.module_utils.basic import AnsibleModule

from ..module_utils.rmq_cli import PROGRAM, Cli, CommandResult, parsed
from ..module_utils.rmq_jobs import run_program
from ..module_utils.rmq_waiting import RESUME, Wait


def list_words(params):
    if params["step"] == "settings":
        return ["restore-settings", params["backup"]]
    if params["step"] == "claim":
        return ["claim", "--config", params["config"], *(["--force"] if params["force"] else [])]
    words = ["restore", params["backup"], "--to", params["data"], "--owner", params["owner"]]
    return words + (["--accept-loss"] if params["accept_loss"] else [])


def main():
    module = AnsibleModule(
        argument_spec={
            "program": {"type": "str", "default": PROGRAM},
            "step": {"type": "str", "choices": ["store", "settings", "claim"], "required": True},
            "backup": {"type": "str", "default": ""},
            "data": {"type": "path", "default": ""},
            "owner": {"type": "str", "default": "root"},
            "accept_loss": {"type": "bool", "default": False},
            "config": {"type": "path", "default": ""},
            "force": {"type": "bool", "default": False},
            "patience": {"type": "int", "default": 600},
            **RESUME,
        },
        supports_check_mode=True,
    )
    if module.check_mode:
        module.exit_json(changed=True, lines=[])
    words = ["backup", *list_words(module.params)]
    done = run_program(Wait(module), [module.params["program"], *words, "--json"])
    response = CommandResult(done["rc"], parsed(done["stdout"]), done["stderr"])
    result = Cli(module).checked(response, words)
    module.exit_json(changed=result.get("changed", True), lines=result.get("lines", []))


if __name__ == "__main__":
    main()

#!/usr/bin/python
"""Runs a command that changes a pair, such as `switchover`, and returns its plan and verdict.

Playbooks such as switchover, failback and rejoin use this module. The command first makes a plan
(broker_trio/cli/pair/carry_out.py). The result's `verdict` is one word for the outcome, such as
`done`.
"""

DOCUMENTATION = r"""
module: rmq_pair
short_description: Change the master or the replication state of a master/slave pair
description:
  - Runs the installed command, which reads the status, plans, runs its safety checks and acts; it can be run again at any time.
  - In check mode the plan is made and nothing done.
author: [broker_trio]
attributes:
  check_mode: {support: full, description: Prints the plan.}
  diff_mode: {support: none, description: The plan shows what changes.}
options:
  nameservers: {description: Addresses of all nameservers as host:port., type: list, elements: str, required: true}
  program: {description: The broker-trio command to run., type: str, default: /opt/broker-trio/current/bin/broker-trio}
  verb:
    description:
      - The command to run.
      - C(switchover) swaps the roles of master and slave in a healthy pair. Nothing is lost.
      - C(promote) makes a replica the master when the old master is down.
      - C(fence) bars a replica from being master.
      - C(rejoin) lifts that fence.
      - C(degrade) lets a master acknowledge sends with one copy while its slave is down.
      - C(undegrade) undoes C(degrade), so that the slave counts as in sync again.
      - C(adopt) copies the epoch records, which name each pair's master, to nameservers that have none.
    type: str
    required: true
    choices: [switchover, promote, fence, rejoin, degrade, undegrade, adopt]
  replicas:
    description:
      - The replicas to act on, each as NAME/ID, such as C(broker-a/2).
      - C(switchover) takes the present master and then its slave, C(adopt) takes none, and the others take one.
    type: list
    elements: str
    default: []
  one_copy:
    description: With I(verb=promote), let the new master acknowledge sends with one copy until a slave is in sync.
    type: bool
    default: false
  accept_loss: {description: "With I(verb=promote), promote even if acknowledged messages may be lost.", type: bool, default: false}
  fenced_host:
    description:
      - With I(verb=promote), declare that this host is off and stays off, so that its lease is not waited for.
      - Together with I(accept_loss), its store is declared lost.
    type: str
    default: ''
  reason:
    description:
      - Why a risk is accepted. Required with I(accept_loss) or I(fenced_host), and for C(adopt) while a replica is
        unreachable.
    type: str
    default: ''
  addresses: {description: Addresses as host:port of replicas that the nameservers do not list., type: list, elements: str, default: []}
  timeout: {description: Seconds to wait for each response of a server., type: int, default: 5}
  wait: {description: Seconds to wait for the change to take effect., type: int, default: 30}
"""

EXAMPLES = r"""
- name: Switch the pair over
  broker_trio.cluster.rmq_pair:
    nameservers: [10.0.0.1:9876]
    verb: switchover
    replicas: [broker-a/1, broker-a/2]
"""

RETURN = r"""
verdict:
  description: C(done), C(already) if nothing had to change, C(planned) in check mode, or C(refused) by a safety check.
  returned: always
  type: str
plan:
  description: What the command checked and did, and what may be lost.
  returned: always
  type: dict
undo:
  description: The commands that reverse the change. A playbook that fails later shows them.
  returned: success
  type: list
  elements: str
"""

from ansible.module_utils.basic import AnsibleModule

from ..module_utils.rmq_cli import OPTIONS, Cli

VERBS = ["switchover", "promote", "fence", "rejoin", "degrade", "undegrade", "adopt"]
OF_PAIR = ("rejoin", "adopt")  # These are subcommands of `broker-trio pair`.


def words_of(params):
    """The command line of these parameters."""
    words = ["pair"] if params["verb"] in OF_PAIR else []
    words += [params["verb"], *params["replicas"]]
    if params["one_copy"]:
        words.append("--one-copy")
    if params["accept_loss"]:
        words.append("--accept-loss")
    if params["fenced_host"]:
        words += ["--fenced", params["fenced_host"]]
    if params["reason"]:
        words += ["--reason", params["reason"]]
    if params["addresses"]:
        words += ["--replica", ";".join(params["addresses"])]
    return [*words, "--timeout", str(params["timeout"]), "--wait", str(params["wait"])]


def main():
    module = AnsibleModule(
        argument_spec={
            **OPTIONS,
            "verb": {"type": "str", "required": True, "choices": VERBS},
            "replicas": {"type": "list", "elements": "str", "default": []},
            "one_copy": {"type": "bool", "default": False},
            "accept_loss": {"type": "bool", "default": False},
            "fenced_host": {"type": "str", "default": ""},
            "reason": {"type": "str", "default": ""},
            "addresses": {"type": "list", "elements": "str", "default": []},
            "timeout": {"type": "int", "default": 5},
            "wait": {"type": "int", "default": 30},
        },
        supports_check_mode=True,
    )
    cli = Cli(module)
    if module.check_mode and not cli.is_installed:
        module.exit_json(changed=True, verdict="planned", plan={})
    how = "--dry-run" if module.check_mode else "--yes"
    result = cli.must(*words_of(module.params), how) or {}
    verdict = result.get("verdict", "")
    module.exit_json(
        changed=verdict in ("done", "planned"),
        verdict=verdict,
        plan=result.get("plan", {}),
        status=result.get("status", {}),
        undo=cli.undo,
    )


if __name__ == "__main__":
    main()

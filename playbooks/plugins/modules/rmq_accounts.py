#!/usr/bin/python
"""Brings the accounts of a cluster to those of the inventory.

An *account* is a client's name, secret and permissions. Every broker and nameserver keeps a copy of
all accounts. The playbook nameservers runs this module with the inventory's list `accounts`.
"""

DOCUMENTATION = r"""
module: rmq_accounts
short_description: Create, change and delete accounts as they are listed
description:
  - Runs C(broker-trio account apply), which reads the secrets from standard input and prints none.
author: [broker_trio]
attributes:
  check_mode: {support: full, description: Reports what would change.}
  diff_mode: {support: none, description: The differences are in C(lines).}
options:
  nameservers: {description: Addresses of all nameservers as host:port., type: list, elements: str, required: true}
  program: {description: The broker-trio command to run., type: str, default: /opt/broker-trio/current/bin/broker-trio}
  accounts: {description: "The accounts as a JSON list, in the form in which an inventory lists them.", type: str, required: true}
  exact: {description: Delete accounts that are not listed., type: bool, default: false}
"""

EXAMPLES = r"""
- name: Apply the accounts
  broker_trio.cluster.rmq_accounts:
    nameservers: [10.0.0.1:9876]
    accounts: "{{ accounts | to_json }}"
"""

RETURN = r"""
is_unknown:
  description: True if check mode could not ask the nameservers.
  returned: in that case
  type: bool
lines:
  description: A sentence for each change, for the accounts that are not listed, and for servers that lack the changes.
  returned: success
  type: list
"""

from ansible.module_utils.basic import AnsibleModule

from ..module_utils.rmq_cli import OPTIONS, Cli


def lines_of(data):
    """Word the command's output: its `changes`, unlisted accounts, and servers that lag behind."""
    lines = [
        ("%s %s: %s" % (each["account"], each["change"], ", ".join(each["what"]))).rstrip(": ")
        for each in data["changes"]
    ]
    if data["others"]:
        lines.append("not in the inventory, and kept: " + ", ".join(data["others"]))
    if data["behind"]:
        advice = "see ansible-playbook -i INVENTORY broker_trio.cluster.status"
        lines.append("not in effect yet at %s: %s" % (", ".join(data["behind"]), advice))
    return lines or ["accounts match the inventory"]


def main():
    module = AnsibleModule(
        argument_spec={
            **OPTIONS,
            "accounts": {"type": "str", "required": True, "no_log": True},
            "exact": {"type": "bool", "default": False},
        },
        supports_check_mode=True,
    )
    cli = Cli(module)
    params = module.params
    if module.check_mode and not cli.is_installed:
        module.exit_json(changed=True, lines=["a run would create all accounts"])
    words = ["account", "apply", "-"]
    words += ["--exact"] * params["exact"] + ["--dry-run"] * module.check_mode
    result = cli.ask(*words, stdin=params["accounts"])
    if module.check_mode and result.code:  # a run would have started the nameservers with accounts
        lines = ["accounts cannot be compared yet: " + result.problem]
        module.exit_json(changed=True, lines=lines, is_unknown=True)
    data = cli.checked(result, words)
    module.exit_json(changed=data["changed"], lines=lines_of(data))


if __name__ == "__main__":
    main()

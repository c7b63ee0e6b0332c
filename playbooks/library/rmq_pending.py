#!/usr/bin/python
"""Names the timers and transactions that a release before 0.7.0 would never deliver."""

DOCUMENTATION = r"""
module: rmq_pending
short_description: Refuse a rollback while timers or transactions are pending
description:
  - Reads only. A broker that does not answer is a warning, because the rollback may be what mends it.
author: [broker_trio]
attributes:
  check_mode: {support: full, description: Reads only.}
  diff_mode: {support: none, description: Changes nothing.}
options:
  nameservers: {description: Addresses of all nameservers as host:port., type: list, elements: str, required: true}
  program: {description: The command to ask with., type: str, default: /opt/broker-trio/current/bin/broker-trio}
"""

EXAMPLES = r"""
- name: Refuse while timers or transactions are pending
  rmq_pending:
    nameservers: [10.0.0.1:9876]
"""

RETURN = r"""
msg:
  description: How many are pending, and what to do.
  returned: failure
  type: str
"""

from ansible.module_utils.basic import AnsibleModule
from ansible.module_utils.rmq_cli import OPTIONS, Cli

REFUSAL = (
    "%d timers and %d transactions are pending, which a release before 0.7.0 does not deliver: "
    "wait until `broker-trio timer status` and `broker-trio transaction list` show none, "
    "or accept their loss with -e rollback_abandon=true"
)


def refusal_of(cli, warn):
    """Why the rollback must wait, or ""."""

    def ask(*words):
        answer = cli.ask(*words)
        data = answer.data if answer.code == 0 else {"problems": {"the cluster": answer.problem}}
        for name, problem in data["problems"].items():
            warn("%ss of %s are not counted: %s" % (words[0], name, problem))
        return data

    brokers = ask("timer", "status").get("brokers", {})
    timers = sum(sum(each["pending"].values()) for each in brokers.values())
    transactions = len(ask("transaction", "list").get("transactions", ()))
    return REFUSAL % (timers, transactions) if timers or transactions else ""


def main():
    module = AnsibleModule(argument_spec=OPTIONS, supports_check_mode=True)
    refusal = refusal_of(Cli(module), module.warn)
    if refusal:
        module.fail_json(msg=refusal)
    module.exit_json(changed=False)


if __name__ == "__main__":
    main()

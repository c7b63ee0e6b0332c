#!/usr/bin/python
"""Pauses or resumes the automatic failover of a pair, which is a broker's master and its slave.

Playbooks such as decommission and destroy pause it before they stop both replicas. Otherwise the
slave would promote itself as soon as the master stopped.
"""

DOCUMENTATION = r"""
module: rmq_pause
short_description: Pause or resume the automatic failover of a pair
description:
  - Runs C(pair pause) or C(pair resume). A pause ends by itself, so it is not reported as a change.
  - A pair of which no replica runs needs no pause.
  - Any other failure is a warning, because a pause only avoids needless changes of the master.
author: [broker_trio]
attributes:
  check_mode: {support: full, description: Does nothing.}
  diff_mode: {support: none, description: Changes no file.}
options:
  nameservers: {description: Addresses of all nameservers as host:port., type: list, elements: str, required: true}
  program: {description: The broker-trio command to run., type: str, default: /opt/broker-trio/current/bin/broker-trio}
  pair: {description: Name of the pair., type: str, required: true}
  addresses: {description: host:port of both replicas., type: list, elements: str, required: true}
  seconds: {description: Seconds for which automatic failover is paused; 0 resumes it., type: int, required: true}
"""

EXAMPLES = r"""
- name: Pause automatic failover while both replicas stop
  broker_trio.cluster.rmq_pause:
    nameservers: [10.0.0.1:9876]
    pair: broker-a
    addresses: [10.0.0.3:10911, 10.0.0.4:10911]
    seconds: 120
"""

RETURN = r"""
replicas:
  description: NAME/ID of the replicas that accepted the command.
  returned: always
  type: list
"""

from ansible.module_utils.basic import AnsibleModule

from ..module_utils.rmq_cli import OPTIONS, Cli

UNREACHABLE = 4


def main():
    module = AnsibleModule(
        argument_spec={
            **OPTIONS,
            "pair": {"type": "str", "required": True},
            "addresses": {"type": "list", "elements": "str", "required": True},
            "seconds": {"type": "int", "required": True},
        },
        supports_check_mode=True,
    )
    cli = Cli(module)
    pair = module.params["pair"]
    seconds = module.params["seconds"]
    if module.check_mode or not cli.is_installed:
        module.exit_json(changed=False, replicas=[])
    words = ["pause", pair, "--for", "%ds" % seconds] if seconds else ["resume", pair]
    result = cli.ask("pair", *words, "--replica", ";".join(module.params["addresses"]))
    # A pause that reaches no replica gets no warning, since none can then take over.
    is_needless = seconds and result.code == UNREACHABLE
    if result.code and not is_needless:
        module.warn("broker-trio pair %s: %s" % (" ".join(words), result.problem))
    module.exit_json(changed=False, replicas=(result.data or {}).get("replicas", []))


if __name__ == "__main__":
    main()

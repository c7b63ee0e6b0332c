#!/usr/bin/python
"""Counts messages that would be lost with a broker: unread and delayed ones, dead letters.

The playbook decommission uses it to wait until a broker may be removed. It polls `broker-trio
cluster holdings`, whose `reasons` say what is still needed. Its `promised` lists the topics
whose own retention lasts `until_ms`.
"""

DOCUMENTATION = r"""
module: rmq_holdings
short_description: Wait until a broker holds no message that is still needed
description:
  - Reads only. Queries the master for messages that groups have not read, that no group reads, and that are delayed or undecided.
  - Messages of a topic with a retention count until it has passed, also if they were read.
  - I(abandon) names topics whose messages may be lost, dead letters among them.
author: [broker_trio]
attributes:
  check_mode: {support: full, description: Reads only.}
  diff_mode: {support: none, description: Changes nothing.}
options:
  nameservers: {description: Addresses of all nameservers as host:port., type: list, elements: str, required: true}
  program: {description: The broker-trio command to run., type: str, default: /opt/broker-trio/current/bin/broker-trio}
  broker_name: {description: Name of the broker., type: str, required: true}
  abandon: {description: Topics whose messages may be lost., type: list, elements: str, default: []}
  wait:
    description:
      - The most seconds to wait until no needed message is left. Then the module returns C(reasons), and does not fail.
    type: int
    default: 0
"""

EXAMPLES = r"""
- name: Get the remaining messages of broker-b
  broker_trio.cluster.rmq_holdings:
    nameservers: [10.0.0.1:9876]
    broker_name: broker-b
"""

RETURN = r"""
reasons:
  description: Reasons why the broker may not be removed; empty when there is none.
  returned: always
  type: list
abandoned:
  description: What is lost with the topics of I(abandon).
  returned: always
  type: list
promised_s:
  description: Seconds until the retention of every topic that has one has passed.
  returned: always
  type: int
holdings:
  description: The command's output.
  returned: always
  type: dict
"""

import time

from ansible.module_utils.basic import AnsibleModule

from ..module_utils.rmq_cli import OPTIONS, Cli

POLL_S = 1.0


def promises_of(holdings, abandon):
    return [each for each in holdings["promised"] if each["topic"] not in abandon]


def split_reasons(holdings, abandon):
    """The texts of the reasons that count, and of those whose topics may be lost."""
    kept, abandoned = [], []
    for reason in holdings["reasons"]:
        is_abandoned = reason["topic"] and reason["topic"] in abandon
        (abandoned if is_abandoned else kept).append(reason["text"])
    return kept, abandoned


def main():
    module = AnsibleModule(
        argument_spec={
            **OPTIONS,
            "broker_name": {"type": "str", "required": True},
            "abandon": {"type": "list", "elements": "str", "default": []},
            "wait": {"type": "int", "default": 0},
        },
        supports_check_mode=True,
    )
    params = module.params
    cli = Cli(module)
    began = time.monotonic()
    while True:
        holdings = cli.must("cluster", "holdings", params["broker_name"])
        reasons, abandoned = split_reasons(holdings, params["abandon"])
        if not reasons or time.monotonic() - began >= params["wait"]:
            ends_s = [each["until_ms"] / 1000 for each in promises_of(holdings, params["abandon"])]
            promised_s = int(max(ends_s) - time.time()) if ends_s else 0
            module.exit_json(
                changed=False,
                reasons=reasons,
                abandoned=abandoned,
                holdings=holdings,
                promised_s=promised_s,
            )
        time.sleep(POLL_S)


if __name__ == "__main__":
    main()

#!/usr/bin/python
"""Waits until servers report that they have read their secrets or certificates.

The playbook rotate runs it after each step, because servers reload these files without a restart.
Each server's *access report* (`account gaps --json`) has, in `known`, a short digest of each secret
and certificate that it uses. The kinds are `inner` (the cluster secret), `pair` (a pair's key),
`ca` and `certificate`.
"""

DOCUMENTATION = r"""
module: rmq_known
short_description: Wait until every server uses the secrets or certificates of its host
description:
  - Reads only. Compares the digests in each server's access report, in their order.
author: [broker_trio]
attributes:
  check_mode: {support: full, description: Waits as a run does.}
  diff_mode: {support: none, description: Changes nothing.}
options:
  nameservers: {description: Addresses of all nameservers as host:port., type: list, elements: str, required: true}
  program: {description: The broker-trio command to run., type: str, default: /opt/broker-trio/current/bin/broker-trio}
  known:
    description: The digests that each server must report, by its address and then by the kind of secret or certificate.
    type: dict
    required: true
  at_least:
    description: Seconds to wait before the first query, so that processes which cannot be queried read their files too.
    type: int
    default: 0
  timeout: {description: Seconds to wait at most., type: int, default: 90}
"""

EXAMPLES = r"""
- name: Wait until the server signs with the new secret
  broker_trio.cluster.rmq_known:
    nameservers: [10.0.0.1:9876]
    known: {"10.0.0.1:9876": {inner: [1a2b3c4d, 5e6f7a8b]}}
"""

RETURN = r"""
waited:
  description: Seconds until all had read them.
  returned: success
  type: float
"""

import time

from ansible.module_utils.basic import AnsibleModule

from ..module_utils.rmq_cli import OPTIONS, Cli

POLL_S = 2


def behind(result, known):
    """A sentence for each server that has not reported the wanted digests."""
    if result.code:
        return [result.problem]
    reports = {each["address"]: each["known"] for each in result.data["programs"]}
    found = []
    for address, wanted in known.items():
        if address not in reports:
            found.append("%s: %s" % (address, result.data["problems"].get(address, "no report")))
            continue
        for kind, digests in wanted.items():
            has = reports[address].get(kind, [])
            if has != digests:
                found.append("%s uses %s %s, its files have %s" % (address, kind, has, digests))
    return found


def main():
    module = AnsibleModule(
        argument_spec={
            **OPTIONS,
            "known": {"type": "dict", "required": True},
            "at_least": {"type": "int", "default": 0},
            "timeout": {"type": "int", "default": 90},
        },
        supports_check_mode=True,
    )
    params = module.params
    began = time.monotonic()
    also = ["--also=" + address for address in params["known"]]
    time.sleep(params["at_least"])
    while missing := behind(Cli(module).ask("account", "gaps", *also), params["known"]):
        if time.monotonic() - began >= params["timeout"]:
            advice = "see the server's journal, then run this playbook again"
            module.fail_json(msg="; ".join([*missing, advice]))
        time.sleep(POLL_S)
    module.exit_json(changed=False, waited=round(time.monotonic() - began, 2))


if __name__ == "__main__":
    main()

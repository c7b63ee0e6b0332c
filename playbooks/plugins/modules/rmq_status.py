#!/usr/bin/python
"""Runs the commands that report on the whole cluster, and returns their output unread.

Only a host of the cluster can reach its servers. rmq_inventory/status.py reads the output on the
controller, with the controller's own broker_trio package.
"""

DOCUMENTATION = r"""
module: rmq_status
short_description: Ask all servers of the cluster for their status
description:
  - Reads only. The I(listings) are C(cluster nameservers), C(cluster list), and C(pair status) for each pair.
  - It does not fail because of what these commands find, or because they fail.
author: [broker_trio]
attributes:
  check_mode: {support: full, description: Asks as in a real run.}
  diff_mode: {support: none, description: Changes no file.}
options:
  nameservers: {description: Addresses of all nameservers as host:port., type: list, elements: str, required: true}
  program: {description: The broker-trio command to run., type: str, default: /opt/broker-trio/current/bin/broker-trio}
  servers:
    description: The servers that must exist, each with C(kind), C(address), C(name) and C(host).
    type: list
    elements: dict
    required: true
  ask:
    description:
      - C(servers) runs C(status) without the groups. Where the release lacks that command, it gets the listings.
      - C(everything) runs all of C(status), and gets the listings too unless the cluster is healthy.
    type: str
    choices: [listings, servers, everything]
    default: listings
"""

EXAMPLES = r"""
- name: Ask the cluster
  broker_trio.cluster.rmq_status:
    nameservers: [10.0.0.1:9876]
    servers: [{kind: broker, address: 10.0.0.3:10911, name: broker-a, host: mq-3}]
"""

RETURN = r"""
printed:
  description:
    - The JSON text of C(status) and, with the listings, of C(nameservers) and C(brokers). It is empty if the command printed none.
    - Under C(pairs), the C(stdout) for each C(pair_name). Under C(errors), why a listing is missing.
  returned: if the host has the command
  type: dict
"""

import json

from ansible.module_utils.basic import AnsibleModule

from ..module_utils.rmq_cli import OPTIONS, Cli

DOWN_AFTER_S = 5  # It asks only once, and a busy server must not fail a script.


def text_of(result):
    """A command that finds a fault does not exit with 0, but prints its JSON all the same."""
    return json.dumps(result.data) if result.data else ""


def list_pairs(servers):
    """Return the addresses of each pair's replicas, which are named NAME/ID."""
    pairs = {}
    for server in servers:
        name, slash, _ = server["name"].partition("/")
        if server["kind"] == "broker" and slash:
            pairs.setdefault(name, []).append(server["address"])
    return pairs


def ask_for_listings(cli, servers):
    nameservers = cli.ask("cluster", "nameservers")
    brokers = cli.ask("cluster", "list")
    printed = {
        "nameservers": text_of(nameservers),
        "brokers": text_of(brokers),
        "errors": sorted({each.problem for each in (nameservers, brokers) if not each.data}),
        "pairs": [],
    }
    for name, addresses in list_pairs(servers).items():
        # Without nameservers, only --replica leads to the replicas.
        result = cli.ask("pair", "status", name, "--replica", ";".join(addresses))
        printed["pairs"].append({"pair_name": name, "stdout": text_of(result)})
    return printed


def ask_cluster(cli, servers, ask):
    if ask == "listings":
        return {"status": "", **ask_for_listings(cli, servers)}
    words = ["status", "--expect", "-", "--down-after", str(DOWN_AFTER_S)]
    words += ["--no-groups"] if ask == "servers" else []
    result = cli.ask(*words, stdin=json.dumps(servers))  # Release 0.13.0 prints no JSON.
    if result.data and (ask == "servers" or result.data["is_healthy"]):
        return {"status": text_of(result)}
    return {"status": text_of(result), **ask_for_listings(cli, servers)}


def main():
    module = AnsibleModule(
        argument_spec={
            **OPTIONS,
            "servers": {"type": "list", "elements": "dict", "required": True},
            "ask": {
                "type": "str",
                "choices": ["listings", "servers", "everything"],
                "default": "listings",
            },
        },
        supports_check_mode=True,
    )
    cli = Cli(module)
    if not cli.is_installed:
        module.exit_json(changed=False)
    printed = ask_cluster(cli, module.params["servers"], module.params["ask"])
    module.exit_json(changed=False, printed=printed)


if __name__ == "__main__":
    main()

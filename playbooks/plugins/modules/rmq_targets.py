#!/usr/bin/python
"""Removes scrape targets from Prometheus' target files.

The playbooks decommission, destroy and proxies run it for servers that they remove, so that those
raise no alerts. Each file is a JSON list of groups with `targets` and `labels`, for Prometheus'
file_sd.
"""

DOCUMENTATION = r"""
module: rmq_targets
short_description: Remove scrape targets by their labels
description:
  - Prometheus notices the change without a reload. C(monitoring.yml) writes the files again from the inventory.
author: [broker_trio]
attributes:
  check_mode: {support: full, description: Says which targets would be removed.}
  diff_mode: {support: full, description: Lists the removed targets.}
options:
  paths: {description: Target files in JSON; missing ones are skipped., type: list, elements: path, required: true}
  labels: {description: A list of values for each label. Targets that match all labels are removed., type: dict, required: true}
"""

EXAMPLES = r"""
- name: Stop scraping a pair
  broker_trio.cluster.rmq_targets:
    paths: [/etc/prometheus/broker-trio/targets/broker-trio.json]
    labels: {node_type: [broker], node_id: [broker-b]}
"""

RETURN = r"""
removed:
  description: Addresses of the removed targets.
  returned: always
  type: list
"""

import json
import os

from ansible.module_utils.basic import AnsibleModule


def matches(group, labels):
    return all(group["labels"].get(name) in map(str, values) for name, values in labels.items())


def main():
    module = AnsibleModule(
        argument_spec={
            "paths": {"type": "list", "elements": "path", "required": True},
            "labels": {"type": "dict", "required": True},
        },
        supports_check_mode=True,
    )
    removed = []
    for path in filter(os.path.exists, module.params["paths"]):
        with open(path) as file:
            groups = json.load(file)
        gone = [group for group in groups if matches(group, module.params["labels"])]
        removed += [address for group in gone for address in group["targets"]]
        if gone and not module.check_mode:
            with open(path + ".part", "w") as file:
                json.dump([group for group in groups if group not in gone], file, indent=4)
            module.atomic_move(path + ".part", path)  # keeps the owner and the mode
    diff = {"before": "".join(address + "\n" for address in removed), "after": ""}
    module.exit_json(changed=bool(removed), removed=removed, diff=diff)


if __name__ == "__main__":
    main()

#!/usr/bin/python
"""Creates, changes and deletes a topic as the inventory declares it."""

DOCUMENTATION = r"""
module: rmq_topic
short_description: Topics as inventory data
description:
  - Compares the topic on each broker with the options, and changes only what differs.
  - Fails with exit code 3 where consumers could not read some messages any more (a deletion, fewer queues, no permission
    to read), and with their number, unless I(even_with_messages) is true. Check mode counts them, too.
author: [broker_trio]
attributes:
  check_mode: {support: full, description: Reports what would change.}
  diff_mode: {support: full, description: Shows queues and permission before and after.}
options:
  nameservers: {description: Addresses of all nameservers as host:port., type: list, elements: str, required: true}
  program: {description: The broker-trio command to run., type: str, default: /opt/broker-trio/current/bin/broker-trio}
  name: {description: Name of the topic., type: str, required: true}
  queues: {description: Read and write queues per broker., type: int, default: 8}
  perm: {description: Permission of clients., type: str, choices: [r, w, rw], default: rw}
  coming:
    description: Brokers that the same run adds; check mode, which added none, includes them.
    type: list
    elements: str
    default: []
  write_queues:
    description: Queues that producers use, where these are fewer than I(queues) until consumers have read the others.
    type: int
  lite: {description: Make it a parent of lite topics. False leaves its type alone., type: bool, default: false}
  lite_expiration_minutes:
    description: So long after its last send a lite topic is deleted, read or not; -1 for never. It needs I(lite).
    type: int
    default: -1
  even_with_messages: {description: Accept that messages cannot be read any more., type: bool, default: false}
  state: {description: The desired state., type: str, choices: [present, absent], default: present}
"""

EXAMPLES = r"""
- name: Have a topic
  broker_trio.cluster.rmq_topic:
    nameservers: [10.0.0.1:9876]
    name: orders
    queues: 4
"""

RETURN = r"""
before:
  description: The topic on each broker before.
  returned: always
  type: dict
plan:
  description: The command's output to a change or a deletion; C(loss) counts messages that cannot be read any more.
  returned: where something is changed or deleted
  type: dict
"""

from ansible.module_utils.basic import AnsibleModule

from ..module_utils.rmq_declared import OPTIONS, Declared


class Topic(Declared):
    """A topic: queues and permission."""

    kind = "topic"

    def on_brokers(self):
        route = self.cli.must("topic", "route", self.params["name"]) or {}
        keys = ("read_queues", "write_queues", "perm")
        found = {row["name"]: {key: row[key] for key in keys} for row in route.get("brokers", [])}
        if self.params["lite"]:
            for parent in (self.cli.must("topic", "lite") or {}).get("parents", []):
                if parent["topic"] == self.params["name"] and parent["broker"] in found:
                    found[parent["broker"]]["lite_expiration_minutes"] = parent[
                        "expiration_minutes"
                    ]
        return found

    def wanted(self):
        queues = self.params["queues"]
        want = {
            "read_queues": queues,
            "write_queues": self.params["write_queues"] or queues,
            "perm": self.params["perm"],
        }
        if self.params["lite"]:
            want["lite_expiration_minutes"] = self.params["lite_expiration_minutes"]
        return want

    def lite_options(self):
        if not self.params["lite"]:
            return []
        minutes = self.params["lite_expiration_minutes"]
        return ["--lite", "--lite-expiration", "never" if minutes == -1 else "%dm" % minutes]

    def change_options(self):
        want = self.wanted()
        if self.is_created_so():
            return self.create_options()
        queues = ["--read-queues", str(want["read_queues"])]
        return [*queues, "--write-queues", str(want["write_queues"]), "--perm", want["perm"]]

    def create_options(self):
        return ["--queues", str(self.params["queues"]), "--perm", self.params["perm"]]

    def is_created_so(self):
        """A new topic takes messages in all of its queues."""
        return self.wanted()["write_queues"] == self.params["queues"]


def main():
    options = {
        "queues": {"type": "int", "default": 8},
        "write_queues": {"type": "int"},
        "perm": {"type": "str", "choices": ["r", "w", "rw"], "default": "rw"},
        "lite": {"type": "bool", "default": False},
        "lite_expiration_minutes": {"type": "int", "default": -1},
    }
    module = AnsibleModule(argument_spec={**OPTIONS, **options}, supports_check_mode=True)
    if module.params["lite_expiration_minutes"] != -1 and not module.params["lite"]:
        module.fail_json(msg="lite_expiration_minutes needs lite: true")
    Topic(module).bring_about()


if __name__ == "__main__":
    main()

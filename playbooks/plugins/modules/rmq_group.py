#!/usr/bin/python
"""Creates, changes and deletes a consumer group as the inventory declares it.

The playbook topics runs it for each group. The base class `Declared` compares the brokers with the
options and runs `broker-trio group create`, `change` or `delete`; `Group` supplies their options. A
group can be bound to one parent of lite topics. An operator *pauses* a group with
`broker-trio group pause`, outside the inventory.
"""

DOCUMENTATION = r"""
module: rmq_group
short_description: Create, change or delete a consumer group
description:
  - Compares the group on each broker with the options, and changes only what differs.
  - Refuses to delete or disable a group with unread messages, with exit code 3 and their number, unless
    I(even_with_messages) is true. Check mode counts them, too.
  - A paused group counts as enabled, and stays paused.
author: [broker_trio]
attributes:
  check_mode: {support: full, description: Reports what would change.}
  diff_mode: {support: full, description: Shows settings before and after.}
options:
  nameservers: {description: Addresses of all nameservers as host:port., type: list, elements: str, required: true}
  program: {description: The broker-trio command to run., type: str, default: /opt/broker-trio/current/bin/broker-trio}
  name: {description: Name of the group., type: str, required: true}
  retries: {description: Retries before a message is a dead letter., type: int, default: 16}
  ordered: {description: Whether its members consume in order., type: bool, default: false}
  coming:
    description:
      - Names of the brokers that the same run adds. Check mode has not added them, and plans as if they existed.
    type: list
    elements: str
    default: []
  enabled: {description: Whether the group may consume., type: bool, default: true}
  filter_wait_s:
    description:
      - How many seconds a message waits for a member whose filter selects it, while the members differ.
      - With 0 it is skipped. If omitted, the group keeps the wait that it has.
    type: int
  lite_parent:
    description: The topic whose lite topics the group consumes. If omitted, the group keeps the parent that it has.
    type: str
  lite_mode:
    description:
      - Which members get the messages of a lite topic. Needs I(lite_parent).
      - C(shared) divides them among the members that subscribe to it.
      - C(exclusive) gives them to the member that subscribed last.
      - C(wildcard) gives the group all lite topics of the parent, without subscriptions.
    type: str
    choices: [shared, exclusive, wildcard]
    default: shared
  even_with_messages: {description: Delete or disable it in spite of unread messages., type: bool, default: false}
  attributes:
    description:
      - Attributes by name, such as C(priority.factor). Null removes one, and those not named stay as they are.
      - The command checks and compares them, and refuses those that the lite options set. Needs release 0.13.0 on the hosts.
    type: dict
    default: {}
  state:
    description: C(present) creates the group or changes its settings. C(absent) deletes it.
    type: str
    choices: [present, absent]
    default: present
"""

EXAMPLES = r"""
- name: Have a group
  broker_trio.cluster.rmq_group:
    nameservers: [10.0.0.1:9876]
    name: billing
    retries: 5
"""

RETURN = r"""
before:
  description: The group on each broker before.
  returned: always
  type: dict
paused_on:
  description: The brokers on which it stays paused.
  returned: where brokers were asked
  type: list
  elements: str
plan:
  description: The command's output to a change or a deletion; C(loss) counts unread messages.
  returned: where something is changed or deleted
  type: dict
"""

from ansible.module_utils.basic import AnsibleModule

from ..module_utils.rmq_declared import OPTIONS, Declared

KEYS = ("retries", "ordered", "enabled")
LITE_KEYS = ("lite_parent", "lite_mode")


class Group(Declared):
    """A consumer group: its attempts, its order, and whether it may consume."""

    kind = "group"

    def __init__(self, module):
        super().__init__(module)
        self.paused_on = []

    def on_brokers(self):
        """Return the group's settings by broker.

        A paused group counts as enabled if the inventory enables it, although brokers store a pause
        as "disabled". Otherwise every run would end the pause.
        """
        described = self.cli.must("group", "describe", self.params["name"]) or {}
        settings = {
            row["broker"]: {key: row.get(key) for key in self.wanted()}
            for row in described.get("brokers", [])
        }
        if self.params["state"] == "present" and self.params["enabled"]:
            self.paused_on = described.get("paused_on", [])
        for broker in self.paused_on:
            settings[broker]["enabled"] = True
        return settings

    def create(self, brokers):
        """Create the group, and pause it on the new brokers too if it is paused on others."""
        super().create(brokers)
        if self.paused_on:
            self.cli.must("group", "pause", self.params["name"], "--yes")

    def end(self, changed, before, after, plan):
        super().end(changed, before, after, plan, paused_on=self.paused_on)

    def wanted(self):
        keys = KEYS + LITE_KEYS if self.params.get("lite_parent") else KEYS
        if self.params.get("filter_wait_s") is not None:
            keys += ("filter_wait_s",)
        return {key: self.params[key] for key in keys}

    def filter_wait_options(self):
        seconds = self.params.get("filter_wait_s")
        return [] if seconds is None else ["--filter-wait", str(seconds)]

    def lite_options(self):
        if not self.params.get("lite_parent"):
            return []
        return [
            "--lite-parent",
            self.params["lite_parent"],
            "--lite-mode",
            self.params["lite_mode"],
        ]

    def change_options(self):
        order = "--ordered" if self.params["ordered"] else "--unordered"
        options = ["--retries", str(self.params["retries"]), order, *self.filter_wait_options()]
        if not self.paused_on:  # Enabling a group ends its pause.
            options.append("--enable" if self.params["enabled"] else "--disable")
        return options

    def create_options(self):
        order = ["--ordered"] if self.params["ordered"] else []
        return ["--retries", str(self.params["retries"]), *order, *self.filter_wait_options()]

    def is_created_so(self):
        """Whether `create` is enough: it always enables a group, and makes a lite one ordered."""
        is_ordered_so = self.params["ordered"] or not self.params.get("lite_parent")
        return self.params["enabled"] and is_ordered_so


def main():
    options = {
        "retries": {"type": "int", "default": 16},
        "ordered": {"type": "bool", "default": False},
        "enabled": {"type": "bool", "default": True},
        "filter_wait_s": {"type": "int"},
        "lite_parent": {"type": "str"},
        "lite_mode": {
            "type": "str",
            "choices": ["shared", "exclusive", "wildcard"],
            "default": "shared",
        },
    }
    module = AnsibleModule(argument_spec={**OPTIONS, **options}, supports_check_mode=True)
    if module.params["lite_mode"] != "shared" and not module.params.get("lite_parent"):
        module.fail_json(msg="lite_mode needs lite_parent")
    Group(module).bring_about()


if __name__ == "__main__":
    main()

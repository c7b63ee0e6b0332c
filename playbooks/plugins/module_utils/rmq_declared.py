"""Makes a topic or a consumer group match the inventory, for the modules rmq_topic and rmq_group.

The playbook topics runs them for each entry of the inventory, its *declaration*. Every broker has
its own copy of a topic's or group's settings, so `Declared.bring_about` compares them all and acts:

    no broker has it   it is created on all
    some have it       it is changed on all if one differs, and created on the others
    state is absent    it is deleted, if any broker has it

The *lite options* concern lite topics. They make a topic their parent, or bind a group to one.
"""

import json

from . import rmq_cli

OPTIONS = {
    **rmq_cli.OPTIONS,
    "name": {"type": "str", "required": True},
    "even_with_messages": {"type": "bool", "default": False},
    "attributes": {"type": "dict", "default": {}},
    "coming": {"type": "list", "elements": "str", "default": []},
    "state": {"type": "str", "choices": ["present", "absent"], "default": "present"},
}
NOT_COMPARED = "%s %s: its attributes on %s were not checked; see broker-trio cluster list"


class Declared:
    """The base class of `rmq_topic` and `rmq_group`, which supply their commands' options."""

    kind = ""  # of the commands: `broker-trio KIND list`

    def __init__(self, module):
        self.module = module
        self.params = module.params
        self.cli = rmq_cli.Cli(module)

    def on_brokers(self):
        """Return the current settings of the topic or group, for each broker that has it."""
        raise NotImplementedError

    def wanted(self):
        """The settings that each broker is to have."""
        raise NotImplementedError

    def change_options(self):
        """Return the options for `broker-trio KIND change`."""
        raise NotImplementedError

    def create_options(self):
        """Return the options for `broker-trio KIND create`."""
        raise NotImplementedError

    def lite_options(self):
        """Return the options for lite topics. Only `create` takes them, even for a change."""
        raise NotImplementedError

    def check_lite_change(self, before):
        """Fail or warn if the lite options delete messages, before any broker gets them.

        Returns the options with which `create` accepts that loss.
        """
        return []

    def is_created_so(self):
        """Whether `create` alone gives the wanted settings, without a `change` after it."""
        raise NotImplementedError

    def place(self, before, brokers):
        """Narrow `before` and `brokers` to the brokers that the declaration applies to."""
        return before, brokers

    def bring_about(self):
        """Compare the brokers with the declaration, change what differs, and end the module.

        `coming` names brokers that the same run adds. Check mode plans as if they existed.
        `before` has the present settings by broker, and `brokers` are those that should have it.
        """
        check = self.module.check_mode
        is_absent = self.params["state"] == "absent"
        if check and not self.cli.is_installed:  # a dry run of the first deployment
            self.module.exit_json(changed=not is_absent, before={})
        names = (self.cli.must(self.kind, "list") or {}).get(self.kind + "s", [])
        before = self.on_brokers() if self.params["name"] in names else {}
        if is_absent:
            self.end(bool(before), before, {}, self.change("delete") if before else None)
        want = self.wanted()
        coming = self.params["coming"] if check else []
        rows = (self.cli.must("cluster", "list") or {}).get("brokers", [])
        brokers = {row["broker"] for row in rows if row["role"] == "master"} | {*before, *coming}
        exists, everybody = bool(before), brokers
        before, brokers = self.place(before, brokers)
        missing = sorted(brokers - set(before))
        differs = any(have != want for have in before.values())
        consent = self.check_lite_change(before) if differs and self.lite_options() else []
        # `change` takes no lite options, so `create` sets them on each broker that has it already.
        if differs and not check and self.lite_options():
            for broker in sorted(before):
                words = [self.kind, "create", self.params["name"], *self.lite_options()]
                self.cli.must(*words, "--broker", broker, *consent)
        plan = self.change("change", *self.change_options()) if differs else None
        if missing and not check:
            # One command creates it if it is new and belongs on all brokers; else one per broker.
            self.create(missing if exists or brokers != everybody else [])
        after = dict.fromkeys(sorted(brokers), want)
        changes = {}
        if attributes := self.params["attributes"]:
            after.update({broker: {**want, "attributes": attributes} for broker in missing})
            if exists or not check:
                changes = self.apply_attributes(before)
        for broker in before.keys() & changes.keys():
            for side, settings in (("before", before), ("after", after)):
                values = {name: change[side] for name, change in changes[broker].items()}
                settings[broker] = {**settings[broker], "attributes": values}
        self.end(bool(missing or differs or changes), before, after, plan)

    def apply_attributes(self, before):
        """Have the command check and compare the attributes, and set them if any differs.

        Returns the differences by broker, each as `{name: {before, after}}`.
        """
        name = self.params["name"]
        option = ["--attributes", json.dumps(self.params["attributes"])]
        compared = self.cli.must(self.kind, "change", name, *option, "--dry-run")[
            "attribute_changes"
        ]
        silent = sorted(set(before) - set(compared))
        if silent:
            self.module.warn(NOT_COMPARED % (self.kind, name, ", ".join(silent)))
        changes = {broker: differences for broker, differences in compared.items() if differences}
        if changes and not self.module.check_mode:
            self.change("change", *option)
        return changes

    def create(self, brokers):
        """Create it on these brokers, or on all where none is named."""
        for where in [["--broker", broker] for broker in brokers] or [[]]:
            self.run_create(*self.create_options(), *self.lite_options(), *where)
        if not self.is_created_so():
            self.change("change", *self.change_options())

    def run_create(self, *options):
        self.cli.must(self.kind, "create", self.params["name"], *options)

    def change(self, verb, *options):
        """Run `change` or `delete`, which loses no messages without `even_with_messages`."""
        accepted = self.params["even_with_messages"]
        return self.cli.change(accepted, self.kind, verb, self.params["name"], *options)

    def end(self, changed, before, after, plan, **results):
        diff = {"before": before, "after": after}
        self.module.exit_json(changed=changed, before=before, diff=diff, plan=plan or {}, **results)

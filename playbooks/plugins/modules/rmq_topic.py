#!/usr/bin/python
"""Creates, changes and deletes a topic as the inventory declares it.

A broker deletes all messages after one retention time. So a topic with a retention of its own is
placed on brokers that keep messages at least that long. The comparison with the inventory is in
module_utils/rmq_declared.py.

The playbook topics runs this module for each topic. The base class `Declared` reads the brokers and
runs `broker-trio topic create`, `change` or `delete`; `Topic` supplies their options. In its
methods, `before` has the topic's present settings by broker, and `brokers` are those that should
have it.
"""

DOCUMENTATION = r"""
module: rmq_topic
short_description: Create, change or delete a topic
description:
  - Compares the topic on each broker with the options, and changes only what differs.
  - Refuses a change that makes messages unreadable (a deletion, fewer queues, no permission to read), with exit code 3
    and their number, unless I(even_with_messages) is true. Check mode counts them, too.
  - Refuses in the same way to let lite topics expire sooner while the topic has unread messages.
author: [broker_trio]
attributes:
  check_mode: {support: full, description: Reports what would change.}
  diff_mode: {support: full, description: Shows queues and permission before and after.}
options:
  nameservers: {description: Addresses of all nameservers as host:port., type: list, elements: str, required: true}
  program: {description: The broker-trio command to run., type: str, default: /opt/broker-trio/current/bin/broker-trio}
  name: {description: Name of the topic., type: str, required: true}
  queues: {description: Read and write queues per broker., type: int, default: 8}
  perm:
    description: Whether clients may only consume (C(r)), only send (C(w)), or do both (C(rw)).
    type: str
    choices: [r, w, rw]
    default: rw
  coming:
    description:
      - Names of the brokers that the same run adds. Check mode has not added them, and plans as if they existed.
    type: list
    elements: str
    default: []
  write_queues:
    description:
      - Queues per broker that producers use; by default I(queues). To shrink a topic, lower this first, and I(queues)
        once the other queues are read.
    type: int
  retention_hours:
    description:
      - Hours for which the topic's messages are kept at least; 0 removes its own retention. If omitted, the retention
        stays as it is.
    type: int
  excluded:
    description: Brokers on which it is not created, because they are reserved or have another retention.
    type: list
    elements: str
    default: []
  lite: {description: Make it a parent of lite topics. False leaves its type alone., type: bool, default: false}
  lite_expiration_minutes:
    description: Minutes after its last send at which a lite topic is deleted, read or not; -1 for never. Needs I(lite).
    type: int
    default: -1
  even_with_messages: {description: Make the change even if messages become unreadable or lose their order., type: bool, default: false}
  max_unread:
    description: Make the change only if it loses at most this many unread messages.
    type: int
  attributes:
    description:
      - Attributes by name, such as C(message.type). Null removes one, and those not named stay as they are.
      - The command checks and compares them, and refuses those that I(retention_hours) and the lite options set. Needs release 0.13.0 on the hosts.
    type: dict
    default: {}
  state:
    description: C(present) creates the topic or changes its settings. C(absent) deletes it with its messages.
    type: str
    choices: [present, absent]
    default: present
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

UNDECLARED = (
    "topic %s has a retention that the inventory lacks, so it is put on no further broker: "
    "add retention: %dh"
)
EXPIRES_SOONER = "lite topics of %s would expire after %d minutes, read or not. At worst: %s"
SILENT = "topic %s: not every broker has reported its retention; see broker-trio cluster list"


def kept_hours(row):
    """The topic's retention on one broker; 0 if it has none, or if the broker's own is shorter.

    In a row of `topic describe`, `promised_hours` is the topic's retention, and `hours` is the
    broker's.
    """
    promised = row["promised_hours"] or 0
    return promised if promised <= row["hours"] else 0


def has_left(row, hours):
    """Whether a broker only serves what it stored before the topic got a longer retention."""
    return row["hours"] < hours and not row["takes_messages"]


class Topic(Declared):
    """A topic: queues, permission and retention."""

    kind = "topic"
    routed = ()  # the brokers of its route

    def on_brokers(self):
        route = self.cli.must("topic", "route", self.params["name"]) or {}
        keys = ("read_queues", "write_queues", "perm")
        found = {row["name"]: {key: row[key] for key in keys} for row in route.get("brokers", [])}
        self.routed = list(found)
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
        if self.params["retention_hours"] is not None:
            want["retention_hours"] = self.params["retention_hours"]
        return want

    def place(self, before, brokers):
        """Leave out the excluded brokers, and those that the topic has moved away from.

        An excluded broker stays in if it has the topic already. Nothing else changes if the topic
        is new, is as wanted everywhere, or has no declared retention and no excluded broker.
        Otherwise the topic's retention is read from the brokers, and then:

        * If the inventory declares none (`hours` is None) but the topic has one, it is put on no
          further broker, with a warning.
        * If the inventory declares another one than a broker has, it is set here already.
        * A broker that keeps messages too briefly, and takes no new ones of the topic, is left out.
        """
        hours = self.params["retention_hours"]
        brokers = brokers.difference(self.params["excluded"]).union(before)
        is_as_wanted = before == dict.fromkeys(brokers, self.wanted())
        is_everywhere = hours is None and not self.params["excluded"]
        if not before or is_as_wanted or is_everywhere:
            return before, brokers
        rows = self.read_retentions()
        if rows is None:
            return before, brokers
        if hours is None:
            hours = max(map(kept_hours, rows.values()))
            if hours:
                brokers = set(before)
                self.module.warn(UNDECLARED % (self.params["name"], hours))
        else:
            for broker, have in before.items():
                have["retention_hours"] = kept_hours(rows[broker])
        left = {name for name, row in rows.items() if has_left(row, hours)}
        before = {name: have for name, have in before.items() if name not in left}
        if any(have.get("retention_hours", hours) != hours for have in before.values()):
            self.apply_retention()
        return before, brokers - left

    def read_retentions(self):
        """The topic's brokers as `topic describe` shows them; None if that cannot be known.

        That is so if a broker has not reported, which fails the module if the inventory declares a
        retention.
        """
        name = self.params["name"]
        described = self.cli.must("topic", "describe", name)
        is_declared = self.params["retention_hours"] is not None
        rows = {row["broker"]: row for row in (described["retention"] or {}).get("brokers", [])}
        unknown = not rows or any(row["hours"] is None for row in rows.values())
        if unknown or set(self.routed) - set(rows):
            if is_declared:
                self.cli.fail(SILENT % name)
            return None
        return rows

    def apply_retention(self):
        """Set the retention. That is refused if a broker with a shorter one takes the topic."""
        words = ["topic", "create", self.params["name"], *self.retention_options()]
        if not self.module.check_mode:
            self.cli.must(*words)
            return
        # Check mode has not changed the brokers' retention, which the same run may do first.
        result = self.cli.ask(*words, "--dry-run")
        if result.code:
            self.module.warn("with the brokers as they are now: %s" % result.problem)

    def retention_options(self):
        hours = self.params["retention_hours"]
        return [] if hours is None else ["--retention", "%dh" % hours if hours else "none"]

    def run_create(self, *options):
        super().run_create(*options, *self.consent_options(), *self.retention_options())

    def consent_options(self):
        """The options that accept moved ordering keys, when the topic is put on a further broker."""
        limit = self.params["max_unread"]
        if limit is not None:
            return ["--yes", "--max-unread", str(limit)]
        return ["--yes"] if self.params["even_with_messages"] else []

    def change(self, verb, *options):
        limit = self.params["max_unread"]
        if limit is None:
            return super().change(verb, *options)
        words = ["topic", verb, self.params["name"], *options, "--max-unread", str(limit)]
        return self.cli.change(True, *words)

    def check_lite_change(self, before):
        """Fail if a shorter expiration could delete unread messages, or warn if that is accepted.

        Any lite topic may be idle for long enough, so this counts as if the parent were deleted.
        Returns the options that hold `topic create`, which counts again, to the accepted loss.
        """
        minutes = self.params["lite_expiration_minutes"]
        present = [have.get("lite_expiration_minutes", minutes) for have in before.values()]
        # -1 means never. Only an expiration that is new, or shorter than before, needs the check.
        if minutes == -1 or not any(one == -1 or minutes < one for one in present):
            return []
        name = self.params["name"]
        limit = self.params["max_unread"]
        accepts_any = limit is None and self.params["even_with_messages"]
        consent = ["--yes"] if accepts_any else ["--yes", "--max-unread", str(limit or 0)]
        result = self.cli.ask("topic", "delete", name, "--dry-run")
        if result.code != 3:  # 3 is a refusal, whose output counts the loss.
            self.cli.checked(result, ["topic", "delete", name, "--dry-run"])
            return consent
        loss = result.data["loss"]
        unread = loss["deletion"]["unread"]
        # `uncounted` has the brokers that did not respond. They may have any number of messages.
        if not (unread or loss["uncounted"]):
            return consent
        text = EXPIRES_SOONER % (name, minutes, result.problem)
        if not accepts_any and (loss["uncounted"] or unread > (limit or 0)):
            advice = "let the groups catch up, or give the topic max_unread: %d" % unread
            self.cli.fail("%s: %s, or even_with_messages: true" % (text, advice))
        self.module.warn(text)
        return consent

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
        """Whether `create` is enough: it makes as many write queues as read queues."""
        return self.wanted()["write_queues"] == self.params["queues"]


def main():
    options = {
        "queues": {"type": "int", "default": 8},
        "write_queues": {"type": "int"},
        "perm": {"type": "str", "choices": ["r", "w", "rw"], "default": "rw"},
        "retention_hours": {"type": "int"},
        "excluded": {"type": "list", "elements": "str", "default": []},
        "max_unread": {"type": "int"},
        "lite": {"type": "bool", "default": False},
        "lite_expiration_minutes": {"type": "int", "default": -1},
    }
    module = AnsibleModule(argument_spec={**OPTIONS, **options}, supports_check_mode=True)
    if module.params["lite_expiration_minutes"] != -1 and not module.params["lite"]:
        module.fail_json(msg="lite_expiration_minutes needs lite: true")
    Topic(module).bring_about()


if __name__ == "__main__":
    main()

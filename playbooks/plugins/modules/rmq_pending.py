#!/usr/bin/python
"""Refuses a rollback if the cluster holds data that the earlier release could not handle.

The playbook rollback runs three checks through this module:

    pending messages   pending work, such as timers and open transactions
    lite topics        those of every parent topic
    damage             parts of a commit log that await a repair, or were given up as lost

Each check asks the installed `broker-trio`, and returns the text of a refusal, or "".
"""

DOCUMENTATION = r"""
module: rmq_pending
short_description: Refuse a rollback if the release cannot handle the pending messages, lite topics or damage
description:
  - Reads only. A broker that cannot be checked fails the module if I(release) is older than 0.10.0.
  - Later releases handle all such data. Then that broker is only a warning, because the rollback may be what fixes it.
author: [broker_trio]
attributes:
  check_mode: {support: full, description: Reads only.}
  diff_mode: {support: none, description: Changes nothing.}
options:
  nameservers: {description: Addresses of all nameservers as host:port., type: list, elements: str, required: true}
  program: {description: The broker-trio command to run., type: str, default: /opt/broker-trio/current/bin/broker-trio}
  release: {description: The release to return to., type: str, required: true}
"""

EXAMPLES = r"""
- name: Fail if the release cannot deliver the pending messages
  broker_trio.cluster.rmq_pending:
    nameservers: [10.0.0.1:9876]
    release: 0.4.0
"""

RETURN = r"""
msg:
  description: How many are pending, and what to do.
  returned: failure
  type: str
"""

from collections import Counter
from collections.abc import Callable
from functools import partial
from typing import Any

from ansible.module_utils.basic import AnsibleModule

from ..module_utils.rmq_cli import OPTIONS, Cli
from ..module_utils.rmq_features import (
    has_lite_topics,
    has_repair,
    has_timers_and_transactions,
    is_older,
)

REFUSAL = (
    "release %s would not deliver these pending messages correctly (%s): "
    "wait until `broker-trio cluster pending` and `broker-trio transaction list` show none of them, "
    "or accept their loss with -e rollback_abandon=true"
)
LITE_REFUSAL = (
    "release %s has no lite topics, and the cluster has some (%s). Their groups would be refused while "
    "retention goes on, their unacknowledged messages would come again after the next upgrade, and a message "
    "that is stored meanwhile would be only in its parent, never in its lite topic: "
    "delete these parents, or accept that with -e rollback_abandon=true"
)
DAMAGE_REFUSAL = (
    "release %s repairs no damage, and cannot copy or rebuild a queue with a message that was given up (%s): "
    "run `broker-trio verify` and wait until retention has deleted what it lists as lost, "
    "or accept that with -e rollback_abandon=true"
)
UNCHECKED_REFUSAL = (
    "release %s cannot handle all data of the present one, and some could not be checked (%s): "
    "run this again when every broker responds, or accept any loss with -e rollback_abandon=true"
)
USAGE = 2


def query(cli, warn, *words):
    """The document that a command prints; `warn` gets what it could not count."""
    result = cli.ask(*words)
    if result.code == USAGE:  # the running release lacks the command
        return {}
    data = result.data if result.code == 0 else {"problems": {"the cluster": result.problem}}
    for name, problem in data.get("problems", {}).items():
        warn("`%s` did not count %s: %s" % (" ".join(words), name, problem))
    return data


def lite_refusal_of(cli, warn, release):
    """What a release without lite topics would lose, or ""."""
    if has_lite_topics(release):
        return ""
    counts = Counter()
    groups = {}
    for parent in query(cli, warn, "topic", "lite").get("parents", ()):
        counts[parent["topic"]] += parent["lite_topics"] or 0
        groups.setdefault(parent["topic"], set()).update(parent["groups"])
    losses = []
    for topic in sorted(groups):
        parts = ["%s: %d lite topics" % (topic, counts[topic])]
        for group in sorted(groups[topic]):
            lags = query(cli, warn, "group", "lag", group).get("groups")
            unread = lags[0]["lag"] if lags else "an unknown number of"
            parts.append("%s unread messages of group %s" % (unread, group))
        losses.append(", ".join(parts))
    return LITE_REFUSAL % (release, "; ".join(losses)) if losses else ""


def has_given_up_records(report: dict[str, Any]) -> bool:
    """Whether the commit log still has a range that was given up. A lost tail has no size."""
    return any(
        finding["outcome"] == "lost"
        and finding["path"].startswith("commitlog/")
        and finding["size"] > 0
        and finding["position"] + finding["size"] > report["log_begin"]
        for finding in report["findings"]
    )


def damage_refusal_of(cli: Cli, warn: Callable[[str], None], release: str) -> str:
    """Which stores a release without repairs could not handle, or "".

    Those are stores with damage that is not repaired yet, or with messages that were given up. `warn`
    gets each store that gave no report. If the running release lacks `verify --last`
    (exit code `USAGE`), nothing is checked.
    """
    if has_repair(release):
        return ""
    result = cli.ask("verify", "--last")  # It prints the reports also when they make it fail.
    replicas = (result.data or {}).get("replicas", ())
    if not replicas and result.code not in (0, USAGE):
        warn("the stores were not checked for damage: %s" % result.problem)
    found = []
    for replica in replicas:
        report = replica["report"]
        if report is None:
            warn("%(replica)s was not checked for damage: %(error)s" % replica)
        elif report["damaged"]:
            found.append("%(replica)s has damage that waits for a repair" % replica)
        elif has_given_up_records(report):
            found.append("%(replica)s has given up messages" % replica)
    return DAMAGE_REFUSAL % (release, "; ".join(found)) if found else ""


def refusal_of(cli, warn, release):
    """Say which pending messages the release could not deliver, or return "".

    Each count of `cluster pending` has a `kind`, and in `since` the first release that handles it.
    """
    ask = partial(query, cli, warn)
    pending = Counter()
    for counts in ask("cluster", "pending").get("brokers", {}).values():
        for each in counts:
            if is_older(release, each["since"]):
                pending[each["kind"]] += each["messages"]
    if not has_timers_and_transactions(release):
        # 0.7.0 has only these two commands, and the second lists given-up transactions too.
        brokers = ask("timer", "status").get("brokers", {})
        pending |= Counter(
            timer=sum(sum(each["pending"].values()) for each in brokers.values()),
            transaction=len(ask("transaction", "list").get("transactions", ())),
        )
    counted = ", ".join("%s: %d" % each for each in sorted(pending.items()))
    return REFUSAL % (release, counted) if counted else ""


def main():
    spec = {**OPTIONS, "release": {"type": "str", "required": True}}
    module = AnsibleModule(argument_spec=spec, supports_check_mode=True)
    cli = Cli(module)
    checks = (refusal_of, lite_refusal_of, damage_refusal_of)
    release = module.params["release"]
    unchecked = []
    refusals = [check(cli, unchecked.append, release) for check in checks]
    if unchecked and not has_repair(release):  # Repairs are the newest of the three features.
        refusals.append(UNCHECKED_REFUSAL % (release, "; ".join(unchecked)))
    else:
        for problem in unchecked:
            module.warn(problem)
    if any(refusals):
        module.fail_json(msg=". Also, ".join(filter(None, refusals)))
    module.exit_json(changed=False)


if __name__ == "__main__":
    main()

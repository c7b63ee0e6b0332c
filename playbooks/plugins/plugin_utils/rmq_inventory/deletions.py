"""Says when an inventory lets brokers delete unread messages, and which topics block a removal.

A topic is *stranded* if only the pair that decommission.yml is to remove has it.

Brokers delete messages by age and by disk use, whether or not consumers have read them. The
functions here are independent of each other:

    uncounted_deletions      for the role `broker`, before it writes a broker's new settings
    list_deletion_choices    for the summary that ends site.yml
    find_keeping_retentions  for upgrade.yml, which lists the groups that would hold the commit log
    stranded_topic_problems  for decommission.yml, before it drains the pair
"""

import json
import shlex
from collections.abc import Collection, Iterator, Mapping
from typing import Any

import msgspec

from broker_trio.model.parse.toml import read_toml
from broker_trio.model.settings.convert import read_setting
from broker_trio.model.settings.placement import NO_TOPIC_RETENTION, place_topic, retention_text
from broker_trio.store.config import StoreConfig, list_stricter_keys

from .defaults import CHANGED_DEFAULTS
from .instances import Groups, HostVars, all_instances
from .messages import playbook_command
from .placement import pair_retentions
from .servers import broker_tree
from .variables import option

# The settings of `[store]` that decide when a broker deletes messages.
DELETING_KEYS = (
    "retention_hours",
    "delete_when_hours",
    "disk_used_ratio_delete",
    "disk_used_ratio_force",
    "when_disk_full",
)
FULL_DISK_EFFECTS = {"refuse": "refuses sends", "delete": "DELETES unread messages"}


def uncounted_deletions(compared: list[Mapping[str, Any]]) -> list[str]:
    """Return a line for each broker that gets stricter settings, and cannot count what they delete.

    `compared` has the results of the module rmq_settings, which asks a running broker how many
    unread messages its new settings would delete. If that fails, as with a stopped broker, the
    result has `uncounted`: the broker's `address`, the `reason`, and the text of `[store]` `before`
    and `after` the change.
    """
    lines = []
    for uncounted in filter(None, (result.get("uncounted") for result in compared)):
        before, after = (_read_store(uncounted[key]) for key in ("before", "after"))
        changes = [
            f"store.{key} from {before[key]} to {after[key]}"
            for key in list_stricter_keys(_as_config(before), _as_config(after))
        ]
        if changes:
            lines.append(
                f"with {', '.join(changes)}, {uncounted['address']} may delete unread messages, "
                f"and cannot count them: {uncounted['reason']}"
            )
    return lines


def _read_store(section: str) -> dict[str, Any]:
    """Read the settings that delete messages from the text of `[store]`.

    A broken file gives the defaults instead of an error, because this run may be what repairs it.
    """
    fields = [one for one in msgspec.structs.fields(StoreConfig) if one.name in DELETING_KEYS]
    former = {one.key: one.former for one in CHANGED_DEFAULTS}
    defaults = {one.name: former.get(one.name, one.default) for one in fields}
    try:
        written = read_toml(section).get("store", {})
        return defaults | {
            one.name: read_setting(one.type, written[one.name])
            for one in fields
            if one.name in written
        }
    except ValueError:
        return defaults


def _as_config(store: Mapping[str, Any]) -> StoreConfig:
    return msgspec.structs.replace(
        StoreConfig(**store), when_disk_full="refuse" if _is_refusing(store) else "delete"
    )


def _is_refusing(store: Mapping[str, Any]) -> bool:
    return str(store.get("when_disk_full")).lower() == "refuse"


def list_deletion_choices(hostvars: HostVars, groups: Groups) -> Iterator[tuple[str, str]]:
    """Yield the summary's rows, as (label, text), on when unread messages are deleted.

    A row names its brokers only if not all brokers have the same settings.
    """
    brokers: dict[str, set[str]] = {}
    for each in all_instances(hostvars, groups["brokers"]):
        store = broker_tree(hostvars, groups, each["host"], each)["store"]
        disk_full = "refuse" if _is_refusing(store) else "delete"
        text = f"a full disk {FULL_DISK_EFFECTS[disk_full]} (broker_disk_full: {disk_full})"
        brokers.setdefault(text, set()).add(each["name"])
    for text, names in brokers.items():
        yield "unread", text if len(brokers) == 1 else f"in {', '.join(sorted(names))}, {text}"


def find_keeping_retentions(hostvars: HostVars, groups: Groups) -> dict[str, int]:
    """Return the retention in hours of each broker name that keeps unread messages beyond it."""
    retentions = pair_retentions(hostvars, groups)
    found = {}
    for each in all_instances(hostvars, groups["brokers"]):
        variables = hostvars[each["host"]]
        overrides = option(variables, "broker_settings").get("store", {})
        if _is_refusing({"when_disk_full": option(variables, "broker_disk_full"), **overrides}):
            found[each["name"]] = retentions[each["name"]].hours
    return found


def stranded_topic_problems(
    hostvars: HostVars,
    groups: Groups,
    pair: str,
    holdings: Mapping[str, Any],
    abandon: Collection[str],
) -> list[str]:
    """Say what to do about each topic that only this pair has.

    `holdings` is the output of `broker-trio cluster holdings --json`, which lists those topics in
    `only_here`. `abandon` are the topics that the operator has agreed to lose.
    """
    others = {name: one for name, one in pair_retentions(hostvars, groups).items() if name != pair}
    problems = []
    for topic in holdings["only_here"]:
        if topic in abandon:
            continue
        hours = holdings["retention_hours"].get(topic, NO_TOPIC_RETENTION)
        way_out = _advise_on_move(topic, hours, place_topic(hours, others))
        give_up = shlex.quote(json.dumps({"decommission_abandon": [*abandon, topic]}))
        problems.append(
            f"no other broker has {topic}{way_out}. Or give the topic up with -e {give_up}"
        )
    return problems


def _advise_on_move(topic: str, hours: int, fitting: list[str]) -> str:
    """Return the end of a sentence on how to keep a topic whose retention is `hours`.

    `fitting` are the other pairs that may take it. A reserved pair takes only topics that have a
    retention of their own.
    """
    retention = retention_text(hours)
    if fitting:
        words = [] if hours == NO_TOPIC_RETENTION else ["--retention", retention]
        command = shlex.join(["broker-trio", "topic", "create", topic, *words, "--broker"])
        return f": put it on {fitting[0]} with {command} {fitting[0]}"
    scale_out = playbook_command("scale_out")
    if hours == NO_TOPIC_RETENTION:
        return f", and none may take it: add a pair that is not reserved, and run {scale_out}"
    return (
        f", and none keeps messages for its retention of {retention}: add a pair with "
        f"broker_retention: {retention} and run {scale_out}. Or set that variable for another "
        f"pair, or `retention: none` for the topic, and run {playbook_command('site')}"
    )

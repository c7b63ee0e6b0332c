"""Names the defaults that a run changes for the brokers of a cluster, for the plan of hosts.yml.

A default changes for a broker if its present settings file has the former value, and the inventory
does not choose one. The fact `modes` of the module rmq_host has the values of that file.
"""

from collections.abc import Mapping, Sequence
from typing import Any, NamedTuple

from .instances import Groups, HostVars, all_instances, facts_of
from .servers import broker_tree
from .variables import Variables, option


class ChangedDefault(NamedTuple):
    """A setting of brokers whose default is not the one that the previous release had."""

    section: str
    key: str
    former: str  # also the value of a file without the key, since these playbooks always write it
    variable: str
    effect: str


CHANGED_DEFAULTS = (
    ChangedDefault(
        "store", "flush_disk_type", "ASYNC_FLUSH", "broker_flush", "a send waits for its fsync"
    ),
    ChangedDefault(
        "store",
        "when_disk_full",
        "delete",
        "broker_disk_full",
        "a full disk refuses sends instead of deleting unread messages",
    ),
    ChangedDefault(
        "replication",
        "takeover",
        "manual",
        "broker_takeover",
        "a pair may fail over, or run degraded with one copy, without an operator",
    ),
)


def list_changing_defaults(hostvars: HostVars, groups: Groups, hosts: Sequence[str]) -> list[str]:
    """Return a line for each default that changes for brokers on `hosts`, those of the run."""
    lines = []
    for default in CHANGED_DEFAULTS:
        setting = f"{default.section}.{default.key}"
        names = set()
        for each in all_instances(hostvars, [one for one in groups["brokers"] if one in hosts]):
            variables = hostvars[each["host"]]
            present = facts_of(hostvars, each["host"]).get("modes", {}).get(each["instance"], {})
            if (
                _has_former_value(present, default)
                and not _is_chosen(variables, default)
                and default.section in broker_tree(hostvars, groups, each["host"], each)
            ):
                names.add(each["name"])
        if names:
            lines.append(
                f"new default in {', '.join(sorted(names))}: {setting} from {default.former} to "
                f"{option({}, default.variable)}, so {default.effect}. To keep the old value, set "
                f"{default.variable}: {default.former}"
            )
    return lines


def _has_former_value(present: Mapping[str, Any], default: ChangedDefault) -> bool:
    """A new broker has no sections yet, and a single one has no `[replication]`."""
    if default.section not in present:
        return False
    value: str = present[default.section].get(default.key, default.former)
    return value.lower() == default.former.lower()


def _is_chosen(variables: Variables, default: ChangedDefault) -> bool:
    overrides = option(variables, "broker_settings").get(default.section, {})
    return default.variable in variables or default.key in overrides

"""Finds the groups that began to read a deleted topic after its last backup.

`topic replay` refills such a topic from backups, which have no offsets of these groups. Without an
offset, a group would miss the replayed messages. So run.py adds these *late* groups to those that
the backups name (`SavedGroups`), before it sends anything.

A broker records in its timeline (its list of administrative events) which groups had offsets in a
topic that it deletes. Without that record, any group that the backups do not show consuming may
have been one.
"""

from typing import Final, NamedTuple

from broker_trio.client.admin.cluster import Cluster
from broker_trio.client.admin.groups import is_hidden
from broker_trio.client.errors import ClientError
from broker_trio.model.group import SubscriptionGroupConfig
from broker_trio.ops.diagnosis.causes import command
from broker_trio.ops.replay.saved_groups import SavedGroups
from broker_trio.ops.views.events import read_timelines
from broker_trio.wire.access.rights import GET, on_topic
from broker_trio.wire.events import READ_BY

NAMED_MAX: Final = 20


class LateGroups(NamedTuple):
    """The groups that are known to have read the topic, and a warning of those that may have."""

    configs: dict[str, SubscriptionGroupConfig]
    warning: str = ""


async def find_late_groups(
    cluster: Cluster, topic: str, saved: SavedGroups, *, since_ms: int, is_present: bool
) -> LateGroups:
    """Find the groups that read the topic but are missing from the backups.

    `since_ms` is the time of the oldest replayed message. `is_present` says whether the topic
    exists.
    """
    try:
        tables = (await cluster.admin.groups.tables()).answers
        recorded = await _list_recorded_groups(cluster, topic, since_ms)
        reading = await cluster.admin.topics.groups_of(topic) if is_present else []
    except ClientError as error:
        return LateGroups({}, f"a group that is newer than the backups may miss messages: {error}")
    present = {
        group: config
        for table in tables.values()
        for group, config in table.configs.items()
        if not is_hidden(group) and group not in saved.names
    }
    if recorded:
        return LateGroups({group: present[group] for group in recorded & present.keys()})
    unknown = present.keys() - saved.consuming - set(reading)
    return LateGroups({}, _warn_of_unknown(sorted(unknown), topic))


async def _list_recorded_groups(cluster: Cluster, topic: str, since_ms: int) -> set[str]:
    """Return the groups that a deletion's event names, each as a change `read_by.GROUP`."""
    subject = on_topic(GET, topic).resource
    return {
        change.name.removeprefix(f"{READ_BY}.")
        for server in await read_timelines(cluster, since_ms, look_back_ms=0)
        for event in server.events
        for change in event.changes
        if change.subject == subject and change.name.startswith(f"{READ_BY}.")
    }


def _warn_of_unknown(groups: list[str], topic: str) -> str:
    if not groups:
        return ""
    named = ", ".join(groups[:NAMED_MAX])
    if len(groups) > NAMED_MAX:
        named += f" and {len(groups) - NAMED_MAX} more"
    reset = command("offset", "reset", groups[0] if len(groups) == 1 else "GROUP", topic)
    return (
        f"these groups had not begun at the last backup: {named}. One that reads {topic} misses "
        f"the replayed messages until: {reset} --to first"
    )

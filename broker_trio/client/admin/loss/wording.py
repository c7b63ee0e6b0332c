"""Describes which messages a change would delete, in the words of every command and playbook."""

from collections.abc import Mapping
from typing import Final

from broker_trio.client.admin.problems import listed
from broker_trio.model.deletion import Deletion, DeletionOfTopic
from broker_trio.model.message import pending_text
from broker_trio.model.names import DLQ_PREFIX, is_dlq
from broker_trio.model.plurals import counted

TOPICS_SHOWN_MAX: Final = 20


def describe_deletion(deletion: Deletion) -> list[str]:
    """Return a line for each topic, for pending work, and for the groups that never committed."""
    shown = deletion.topics[:TOPICS_SHOWN_MAX]
    lines = [describe_topic(one) for one in shown]
    if rest := deletion.messages - sum(one.messages for one in shown):
        lines.append(f"{counted(rest, 'message')} of further topics, which --json lists")
    if deletion.pending:
        lines.append(f"not delivered yet: {pending_text(deletion.pending)}")
    return lines + describe_new_groups(deletion)


def describe_uncounted(uncounted: Mapping[str, str]) -> list[str]:
    return [f"not counted: {name} ({why})" for name, why in uncounted.items()]


def describe_new_groups(deletion: Deletion) -> list[str]:
    if not deletion.new_groups:
        return []
    groups = listed(deletion.new_groups)
    return [f"groups that have never committed, and may want the stored messages: {groups}"]


def describe_topic(one: DeletionOfTopic) -> str:
    messages = f"{counted(one.messages, 'message')} of {one.topic}"
    unclaimed = f"{one.unclaimed} messages of {one.topic} wait for a lite subscriber"
    waiting = [
        f"{group} has not consumed {count}" for group, count in one.unread_by.items() if count
    ]
    if waiting:
        text = f"{messages}, of which {listed(waiting)}"
        return f"{text}, and {unclaimed}" if one.unclaimed else text
    if one.unclaimed:
        return unclaimed
    if one.unread_by:
        return f"{messages}, consumed by {listed(one.unread_by)}"
    if not is_dlq(one.topic):
        return f"{messages}, which no group reads"
    if not one.dead_letters:
        return f"{messages}, sent back or dismissed"
    group = one.topic.removeprefix(DLQ_PREFIX)
    return f"{counted(one.dead_letters, 'dead letter')} of group {group} ({one.topic})"

"""Finds a group's last offset reset in the brokers' timelines, and plans its undo.

This is the engine of `offset undo`. In a broker's timeline, a reset appears with each queue's
previous offset.

One reset consists of several requests. Those of our tools carry a common operation id. Requests of
other tools count as one reset if one sender made them within `SAME_COMMAND_MS`. An undo has the
operation id `UNDO`, so running it twice does not undo the undo.
"""

import shlex
from typing import Final, NamedTuple

from broker_trio.client.admin.cluster import Cluster
from broker_trio.client.admin.offsets import Move
from broker_trio.model.addresses import host_of
from broker_trio.model.codes import RequestCode
from broker_trio.model.route import MessageQueue
from broker_trio.ops.actions.lite_resets import is_lite_group
from broker_trio.ops.actions.offsets import ResetPlan, count_plan, when_text
from broker_trio.ops.errors import Failure, SafetyRefusal
from broker_trio.ops.text import one_line
from broker_trio.ops.views.events import (
    SAME_COMMAND_MS,
    ServerTimeline,
    TimelineRow,
    list_gaps,
    read_timelines,
)
from broker_trio.wire.access.rights import GET, on_topic
from broker_trio.wire.events import UNDO, ServerEvent

RESET: Final = RequestCode.INVOKE_BROKER_TO_RESET_OFFSET.name
SHOW_CHANGES: Final = "broker-trio events --kind change"
TOPIC_DELETIONS: Final = {
    RequestCode.DELETE_TOPIC_IN_BROKER.name,
    RequestCode.DELETE_TOPIC_IN_BROKER_LIST.name,
}
OFFSET_REPLACEMENTS: Final = {
    RequestCode.DELETE_SUBSCRIPTIONGROUP.name,
    RequestCode.DELETE_SUBSCRIPTION_GROUP_LIST.name,
    RequestCode.CLONE_GROUP_OFFSET.name,
    RequestCode.FORGET_CONSUMER_OFFSET.name,
}


class QueueReset(NamedTuple):
    """One queue of a recorded reset. `before` is None if the group had no offset there."""

    event: ServerEvent
    queue: MessageQueue
    before: int | None


async def plan_undo(cluster: Cluster, group: str, *, accept_incomplete: bool = False) -> ResetPlan:
    """Plan a reset to the offsets before the last one. Changes nothing.

    Raises `Failure` if no reset is recorded, if it is undone already, if the group consumes lite
    topics, or if the topic or the offsets were replaced since. If a timeline has gaps since that
    reset, or recorded only some of its queues, the undo needs `accept_incomplete`.
    """
    brokers = await _read_brokers(cluster, since_ms=0)
    resets = _list_resets(brokers, group)
    last = next((one.event for one in reversed(resets) if one.event.operation != UNDO), None)
    if last is None:
        text = f"no reset of the queues of group {group} is recorded that this account may see"
        gaps = _describe_gaps(brokers)
        kind = SafetyRefusal if gaps else Failure  # The reset may be among the missing events.
        raise kind("; ".join([text, *gaps]), SHOW_CHANGES)
    sender = one_line(TimelineRow(last, {}).describe_sender())
    what = f"the reset of {when_text(last.at_ms)} by {sender}"
    targets = _find_targets(resets, last)
    if not targets:
        raise Failure(f"{what} is undone already", SHOW_CHANGES)
    # Read again from that reset on, so that older gaps in the timelines do not block the undo.
    brokers = await _read_brokers(cluster, since_ms=last.at_ms - SAME_COMMAND_MS)
    gaps = _describe_gaps(brokers)
    if last.changes_omitted:
        gaps.append(f"{last.changes_omitted} of its queues were not recorded")
    if gaps and not accept_incomplete:
        raise SafetyRefusal(
            f"{what} may not be the last one, or may be recorded only in part: {'; '.join(gaps)}",
            shlex.join(["broker-trio", "offset", "undo", group, "--accept-incomplete"]),
        )
    topics = sorted({queue.topic for queue in targets})
    for topic in topics:
        if await is_lite_group(cluster, group, topic):
            text = f"group {group} consumes lite topics, whose reset cannot be undone"
            raise Failure(text, SHOW_CHANGES)
        _refuse_if_replaced(brokers, group=group, topic=topic, since_ms=last.at_ms)
    moves = await _plan_moves(cluster, group, targets)
    tree = {
        "group": group,
        "reset_at_ms": last.at_ms,
        "reset_by": sender,
        "incomplete": gaps,
    }
    heading = f"undo {what} in {', '.join(topics)}: "
    notes = (*_describe_limits(moves, targets), *gaps)
    plan = ResetPlan(group, moves, tree, "", operation_id=UNDO, heading=heading, notes=notes)
    return await count_plan(cluster, plan)


async def _read_brokers(cluster: Cluster, *, since_ms: int) -> list[ServerTimeline]:
    servers = await read_timelines(cluster, since_ms, look_back_ms=0)
    return [server for server in servers if server.broker_name]


def _describe_gaps(brokers: list[ServerTimeline]) -> list[str]:
    return [one_line(f"{name} {gaps}") for name, gaps in list_gaps(brokers).items()]


def _list_resets(brokers: list[ServerTimeline], group: str) -> list[QueueReset]:
    """List the group's recorded resets, oldest first, also those on former masters."""
    resets = []
    for broker in brokers:
        for event in broker.events:
            if event.request != RESET:
                continue
            for change in event.changes:
                topic, _, queue_id = change.name.partition("/")
                if change.subject == f"Group:{group}" and queue_id.isdecimal():
                    queue = MessageQueue(topic, broker.broker_name, int(queue_id))
                    before = change.before if isinstance(change.before, int) else None
                    resets.append(QueueReset(event, queue, before))
    return sorted(resets, key=lambda reset: reset.event.at_ms)


def _find_targets(resets: list[QueueReset], last: ServerEvent) -> dict[MessageQueue, int | None]:
    """Return the offsets before the reset to which `last` belongs, without undone queues."""
    targets: dict[MessageQueue, int | None] = {}
    finished: set[MessageQueue] = set()
    for event, queue, before in reversed(resets):
        if queue in finished:
            continue
        is_part = _is_same_reset(event, last)
        if is_part:
            targets[queue] = before
        # A reset may have been sent twice. Then the offsets before its first attempt count.
        if not (is_part and last.operation):
            finished.add(queue)
    return targets


def _is_same_reset(event: ServerEvent, last: ServerEvent) -> bool:
    if event.operation or last.operation:
        return event.operation == last.operation
    return (
        event.resources == last.resources
        and event.user == last.user
        and host_of(event.peer) == host_of(last.peer)
        and last.at_ms - event.at_ms <= SAME_COMMAND_MS
    )


def _refuse_if_replaced(
    brokers: list[ServerTimeline], *, group: str, topic: str, since_ms: int
) -> None:
    """Raise `Failure` if the topic or the offsets may have been replaced since the reset.

    The old offsets would then point to other messages, or overwrite an operator's later choice.
    """
    later = [event for broker in brokers for event in broker.events if event.at_ms >= since_ms]
    for event in later:
        subjects = {change.subject for change in event.changes}
        # If an event's list of changes was cut short (`changes_omitted`), assume that the omitted
        # ones concern this topic and group.
        may_name_topic = on_topic(GET, topic).resource in subjects or event.changes_omitted
        may_name_group = f"Group:{group}" in subjects or event.changes_omitted
        if (event.request in TOPIC_DELETIONS and may_name_topic) or (
            event.request in OFFSET_REPLACEMENTS and may_name_group
        ):
            text = f"the last reset cannot be undone after this change: {one_line(event.text)}"
            raise Failure(text, SHOW_CHANGES)


async def _plan_moves(
    cluster: Cluster, group: str, targets: dict[MessageQueue, int | None]
) -> list[Move]:
    """Plan the moves that bring a group back to these offsets.

    Raises `NoSuchBroker` if a queue has no master.
    """
    offsets = cluster.admin.offsets
    masters: dict[str, str] = {}
    moves = []
    for queue in sorted(targets):
        if queue.broker_name not in masters:
            masters |= await cluster.admin.brokers.masters(broker=queue.broker_name)
        address = masters[queue.broker_name]
        low, high = await offsets.bounds(queue, address)
        before = await offsets.committed(group, queue, address)
        after = min(max(targets[queue] or 0, low), high)
        moves.append(Move(queue, before=before, after=after, low=low, high=high))
    return moves


def _describe_limits(moves: list[Move], targets: dict[MessageQueue, int | None]) -> list[str]:
    """Say where the old offsets cannot be restored."""
    notes = []
    deleted = 0
    for move in moves:
        target = targets[move.queue]
        if target is not None:
            deleted += max(move.low - target, 0)
    if deleted:
        notes.append(f"{deleted} messages are deleted and cannot come back")
    if None in targets.values():
        notes.append("queues in which the group had no offset go to their first message")
    return notes

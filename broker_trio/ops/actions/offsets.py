"""Plans the reset of a group's offsets, and applies exactly that plan.

`offset reset` and the console show the plan to the operator before they apply it. A `Place` is the
target of a reset: "first", "last", an offset or a time.
"""

from collections.abc import Mapping
from typing import Any, NamedTuple

from broker_trio.client.admin.asking import ask_each
from broker_trio.client.admin.cluster import Cluster
from broker_trio.client.admin.guard import NOT_COUNTED
from broker_trio.client.admin.loss.wording import describe_uncounted
from broker_trio.client.admin.offsets import NONE, AtTime, Lag, Move, Place
from broker_trio.client.admin.partial import allow_partial
from broker_trio.client.admin.problems import listed, reasons
from broker_trio.client.errors import ClientError
from broker_trio.client.routes.nameservers import masters
from broker_trio.model.plurals import counted
from broker_trio.ops.actions.consent import UNCOUNTED_ADVICE
from broker_trio.ops.actions.lite_resets import (
    LiteReset,
    apply_lite_reset,
    count_lite_skipped,
    is_lite_group,
    plan_lite_reset,
)
from broker_trio.ops.errors import Failure, SafetyRefusal
from broker_trio.ops.text import age_text, now_ms, time_text
from broker_trio.ops.views.cluster import describe_store_times


class ResetPlan(NamedTuple):
    """The new offset of each queue, also as JSON, and the effect in one sentence."""

    group: str
    moves: list[Move]
    tree: dict[str, Any]
    text: str
    lite: LiteReset | None = None  # instead of the moves, for a group of lite topics
    operation_id: str = ""
    uncounted: Mapping[str, str] = {}  # brokers that the plan does not cover, with the reason
    notes: tuple[str, ...] = ()  # what `text` says after the counts
    heading: str = ""  # and before them

    @property
    def skipped(self) -> int:
        """The most messages that the group would skip."""
        if self.lite is not None:
            return self.lite.backlog if self.lite.may_skip else 0
        return sum(move.skipped for move in self.moves)


async def plan_reset(
    cluster: Cluster,
    group: str,
    topic: str,
    to: Place,
    queue_id: int | None = None,
    broker: str = "",
    lite_topic: str | None = None,
) -> ResetPlan:
    """Count the messages that a reset would repeat and skip. Changes nothing.

    Raises `NoSuchGroup`, because a broker would create a misspelt or deleted group.
    """
    # A broker that is missed matters only if it has queues to reset, and is then `uncounted`.
    with allow_partial():
        await cluster.admin.groups.configs(group)
        return await _plan_reset(cluster, group, topic, to, queue_id, broker, lite_topic)


async def _plan_reset(
    cluster: Cluster,
    group: str,
    topic: str,
    to: Place,
    queue_id: int | None,
    broker: str,
    lite_topic: str | None,
) -> ResetPlan:
    warnings = await _check_store_times(cluster, topic, broker) if isinstance(to, AtTime) else []
    noted = {"warnings": warnings} if warnings else {}
    # A group that consumes lite topics (small ordered queues inside `topic`) has its offsets in
    # those. Its plan has `lite` instead of moves.
    if lite_topic is not None or await is_lite_group(cluster, group, topic):
        if queue_id is not None:
            raise Failure(f"group {group} consumes lite topics, not queues: name a lite topic")
        lite = await plan_lite_reset(cluster, group, topic, lite_topic, to, broker)
        text = "; ".join([lite.text, *describe_uncounted(lite.uncounted), *warnings])
        return ResetPlan(group, [], lite.tree | noted, text, lite, uncounted=lite.uncounted)
    moves = await cluster.admin.offsets.plan_reset(
        group, topic, to, queue_id=queue_id, broker=broker
    )
    # The topic's brokers that have no master. Their queues cannot be counted or reset.
    left = (
        {} if broker else (await cluster.admin.brokers.expected(topic, needs_master=True)).missing
    )
    tree: dict[str, Any] = {"group": group, "topic": topic}
    heading = ""
    if isinstance(to, AtTime):
        tree |= {"time_ms": to.timestamp_ms, "time": when_text(to.timestamp_ms)}
        heading = f"{tree['time']}: "
    if left:
        tree["left"] = list(left)
    notes = (*(f"{why}, so its queues are not reset" for why in left.values()), *warnings)
    plan = ResetPlan(
        group, moves, tree | noted, "", uncounted=reasons(left), heading=heading, notes=notes
    )
    return await count_plan(cluster, plan)


async def count_plan(cluster: Cluster, plan: ResetPlan, *, is_result: bool = False) -> ResetPlan:
    """Return the plan with what its moves repeat and skip, in `text` and in `tree`.

    Offsets give the true counts only for a stopped group that takes every message. Otherwise a plan
    says why they are estimates, and a result has none. A broadcast has none in either.
    """
    moves = plan.moves
    topics = sorted({move.queue.topic for move in moves})
    with allow_partial():  # A broker that is missed is in `problems`.
        online = await cluster.admin.connections.consumers(plan.group)
        lags = [await cluster.admin.offsets.lag(plan.group, topic) for topic in topics]
    again = sum(move.again for move in moves)
    skipped = sum(move.skipped for move in moves)
    text = f"{again} messages to be consumed again, {skipped} to be skipped"
    doubt = "it is running" if online is not None else _find_doubt(lags, moves)
    is_broadcast = online is not None and online.is_broadcasting
    has_counts = not (is_broadcast or (doubt and is_result))
    if is_broadcast:
        doubt = "its members broadcast, and keep their own offsets"
        moves = [move._replace(before=NONE) for move in moves]  # So any message may be skipped.
    if not has_counts:
        queues = counted(len(moves), "queue")
        text = f"{queues} to be reset; the messages are not counted, because {doubt}"
    elif doubt:
        text += f"; these are estimates from the group's offsets, because {doubt}"
    if moves and not is_broadcast and all(move.before == NONE for move in moves):
        text += f"; group {plan.group} had no offset in {listed(topics)} before"
    rows = [move_to_json(move, has_counts=has_counts) for move in moves]
    return plan._replace(
        moves=moves,
        tree=plan.tree | {"queues": rows, "is_exact": not doubt},
        text="; ".join([plan.heading + text, *plan.notes]),
    )


def _find_doubt(lags: list[Lag], moves: list[Move]) -> str:
    """Why the offsets of a stopped group do not tell how many messages it repeats and skips."""
    brokers = {move.queue.broker_name for move in moves}
    for lag in lags:
        if silent := brokers & lag.problems.keys():
            return f"{listed(silent)} did not respond"
        if any(one.in_flight or one.waiting for one in lag.queues.values()):
            return "it has popped messages without an ack"
        if any(one.filtered or "filtered" in one.estimated for one in lag.balances.values()):
            return "its filter rejects some messages"
    return ""


async def _check_store_times(cluster: Cluster, topic: str, broker: str) -> list[str]:
    """Warn of brokers whose store timestamps are in the future, which misleads a reset by time.

    A broker that cannot be checked, as when the account lacks the right, is only a warning too.
    """
    addresses = masters(await cluster.nameservers.route(topic))
    chosen = {name: address for name, address in addresses.items() if broker in {"", name}}
    asked = await ask_each(chosen, lambda address: cluster.admin.hosts.facts(address, now_ms))
    warnings = [f"the clock of {name} could not be checked" for name in asked.problems]
    for name, response in asked.answers.items():
        if response is not None and response[0].has_store_times_ahead:
            warnings.append(f"at {name}, {describe_store_times(response[0])}")
    return warnings


async def refuse_if_more_skipped(cluster: Cluster, plan: ResetPlan) -> None:
    """Count a confirmed plan again. Raises `SafetyRefusal` if it would now skip more.

    The group may have been moved back meanwhile. A reset of lite topics to their end also covers
    messages that came after the plan.
    """
    try:
        skipped = await _count_skipped(cluster, plan)
    except ClientError as error:
        raise SafetyRefusal(f"{NOT_COUNTED}: {error}", UNCOUNTED_ADVICE) from error
    if skipped > plan.skipped:
        text = f"this would now skip {skipped} messages, and {plan.skipped} were confirmed"
        raise SafetyRefusal(text, "plan it again")


async def _count_skipped(cluster: Cluster, plan: ResetPlan) -> int:
    if plan.lite is not None:
        return await count_lite_skipped(cluster, plan.lite)
    moves = zip(plan.moves, await _read_moves_again(cluster, plan), strict=True)
    # What the group has consumed in one queue makes up for nothing in another.
    return sum(max(planned.skipped, now.skipped) for planned, now in moves)


async def _read_moves_again(cluster: Cluster, plan: ResetPlan) -> list[Move]:
    """The plan's moves, from the offsets that the group has now."""
    masters: dict[str, str] = {}
    moves = []
    for move in plan.moves:
        broker = move.queue.broker_name
        if broker not in masters:
            masters |= await cluster.admin.brokers.masters(broker=broker)
        before = await cluster.admin.offsets.committed(plan.group, move.queue, masters[broker])
        moves.append(move._replace(before=before))
    return moves


async def apply_reset(cluster: Cluster, plan: ResetPlan) -> ResetPlan:
    """Set the offsets of the plan, and return it with the counts of that moment.

    Raises `NoSuchGroup` if the group has been deleted since.
    """
    with allow_partial():  # The reset itself fails at a broker that it needs and misses.
        await cluster.admin.groups.configs(plan.group)
    if plan.lite is not None:
        await apply_lite_reset(cluster, plan.lite)
        return plan
    current = plan._replace(moves=await _read_moves_again(cluster, plan))
    result = await count_plan(cluster, current, is_result=True)
    await cluster.admin.offsets.reset(plan.group, plan.moves, operation_id=plan.operation_id)
    return result


def when_text(time_ms: int) -> str:
    """Format a time with its distance from now, so the user sees how it was understood."""
    return f"{time_text(time_ms)} ({age_text(time_ms, now_ms())})"


def move_to_json(move: Move, *, has_counts: bool) -> dict[str, Any]:
    """One queue of a plan as JSON."""
    return {
        "topic": move.queue.topic,
        "broker": move.queue.broker_name,
        "queue": move.queue.queue_id,
        "before": move.before,
        "after": move.after,
        "min_offset": move.low,
        "max_offset": move.high,
        "again": move.again if has_counts else None,
        "skipped": move.skipped if has_counts else None,
    }

"""Plans the reset of a group's offsets, and applies exactly that plan.

`offset reset` and the console show the plan to the operator before they apply it. A `Place` is the
target of a reset: "first", "last", an offset or a time.
"""

from collections.abc import Mapping
from typing import Any, NamedTuple

from broker_trio.client.admin.asking import ask_each
from broker_trio.client.admin.brokers import headless
from broker_trio.client.admin.cluster import Cluster
from broker_trio.client.admin.guard import NOT_COUNTED
from broker_trio.client.admin.loss.wording import describe_uncounted
from broker_trio.client.admin.offsets import AtTime, Move, Place
from broker_trio.client.admin.problems import reasons
from broker_trio.client.errors import ClientError
from broker_trio.client.routes.nameservers import masters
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
    """Count the messages that a reset would repeat and skip. Changes nothing."""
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
    left = {} if broker else headless(await cluster.nameservers.route(topic))
    time_ms = to.timestamp_ms if isinstance(to, AtTime) else None
    again = sum(m.again for m in moves)
    skipped = sum(m.skipped for m in moves)
    text = f"{again} messages to be consumed again, {skipped} to be skipped"
    if time_ms is not None:
        text = f"{when_text(time_ms)}: {text}"
    if moves and all(move.before < 0 for move in moves):  # -1: no offset was committed
        text += f"; group {group} had no offset in {topic} before"
    text = "; ".join([text, *(f"{why}, so its queues are not reset" for why in left.values())])
    tree = {
        "group": group,
        "topic": topic,
        **({} if time_ms is None else {"time_ms": time_ms, "time": when_text(time_ms)}),
        "queues": [move_to_json(move) for move in moves],
        **({"left": list(left)} if left else {}),
    }
    return ResetPlan(
        group, moves, tree | noted, "; ".join([text, *warnings]), uncounted=reasons(left)
    )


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
    offsets = cluster.admin.offsets
    masters: dict[str, str] = {}
    skipped = 0
    for move in plan.moves:
        broker = move.queue.broker_name
        if broker not in masters:
            masters |= await cluster.admin.brokers.masters(broker=broker)
        before = await offsets.committed(plan.group, move.queue, masters[broker])
        # What the group has consumed in one queue makes up for nothing in another.
        skipped += max(move.skipped, move._replace(before=before).skipped)
    return skipped


async def apply_reset(cluster: Cluster, plan: ResetPlan) -> None:
    """Set the offsets of the plan."""
    if plan.lite is None:
        await cluster.admin.offsets.reset(plan.group, plan.moves, operation_id=plan.operation_id)
    else:
        await apply_lite_reset(cluster, plan.lite)


def when_text(time_ms: int) -> str:
    """Format a time with its distance from now, so the user sees how it was understood."""
    return f"{time_text(time_ms)} ({age_text(time_ms, now_ms())})"


def move_to_json(move: Move) -> dict[str, Any]:
    """One queue of a plan as JSON."""
    return {
        "broker": move.queue.broker_name,
        "queue": move.queue.queue_id,
        "before": move.before,
        "after": move.after,
        "min_offset": move.low,
        "max_offset": move.high,
        "again": move.again,
        "skipped": move.skipped,
    }

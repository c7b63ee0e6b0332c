"""Plans and applies the offset reset of a group that consumes lite topics.

Such a group has an offset in each lite topic instead of each of the parent's queues, so offsets.py
delegates to this module. A `Place` is the target of a reset: "first", "last", an offset or a time.
"""

from collections.abc import Mapping
from typing import Any, NamedTuple

from broker_trio.client.admin.cluster import Cluster
from broker_trio.client.admin.lite.resets import reset_lite_topics
from broker_trio.client.admin.loss.wording import describe_uncounted
from broker_trio.client.admin.offsets import Place, count_waiting
from broker_trio.client.errors import ClientError
from broker_trio.model.lite import is_lite_parent
from broker_trio.ops.actions.consent import UNCOUNTED_ADVICE
from broker_trio.ops.errors import Failure, SafetyRefusal
from broker_trio.ops.text import time_text


class LiteReset(NamedTuple):
    """The plan of a reset in lite topics.

    `name` is None for all lite topics. `backlog` counts the group's unconsumed messages in the
    selected lite topics, before the reset. `uncounted` has the brokers that did not report theirs.
    """

    group: str
    parent: str
    name: str | None
    to: Place
    masters: dict[str, str]
    backlog: int
    broker: str = ""  # the only one to reset, if any
    uncounted: Mapping[str, str] = {}

    @property
    def may_skip(self) -> bool:
        return bool(self.backlog) and self.to != "first"

    @property
    def tree(self) -> dict[str, Any]:
        return {
            "group": self.group,
            "topic": self.parent,
            "lite_topic": self.name,
            "brokers": list(self.masters),
            "backlog": self.backlog,
            "queues": [],
        }

    @property
    def text(self) -> str:
        which = f"lite topic {self.name}" if self.name else "every lite topic that it consumes"
        if self.to == "last":
            return f"the group skips {self.backlog} messages, to the end of {which}"
        if self.to == "first":
            return f"the group starts again at the first message of {which}"
        to = f"offset {self.to}" if isinstance(self.to, int) else time_text(self.to.timestamp_ms)
        return f"the group moves to {to} in {which}, and may skip up to {self.backlog} messages"


async def is_lite_group(cluster: Cluster, group: str, topic: str) -> bool:
    """Whether `topic` is a parent, and the group is configured to consume its lite topics."""
    if not any(map(is_lite_parent, (await cluster.admin.topics.configs(topic)).values())):
        return False
    return (await cluster.admin.offsets.lag(group, topic)).lite_parent == topic


async def plan_lite_reset(
    cluster: Cluster, group: str, parent: str, name: str | None, to: Place, broker: str = ""
) -> LiteReset:
    """Count the backlog that a reset could skip. Changes nothing. Raises `Failure`.

    If `name` is None, the reset covers all lite topics of the group, and `to` cannot be an offset
    (an int). Otherwise it covers that one lite topic, at each broker that has it, and an offset
    must be within its range at each of them.
    """
    admin = cluster.admin
    masters = await admin.brokers.masters_of_topic(parent)
    if broker:
        masters = await admin.brokers.masters(broker=broker)
    if name is None:
        if isinstance(to, int):
            raise Failure("an offset applies to one lite topic: name it with --lite-topic")
        loss = await count_waiting(admin.offsets, admin.brokers, group, parent)
        uncounted = _select(loss.uncounted, broker)
        return LiteReset(group, parent, None, to, masters, loss.messages, broker, uncounted)
    page = await admin.lite.page(parent, group=group, name=name)
    rows = [row for row in page.rows if row.broker in masters]
    if not rows:
        silent = "".join(f"; no response from {one}: {why}" for one, why in page.problems.items())
        text = f"{parent} has no lite topic {name}{silent}"
        raise SafetyRefusal(text, UNCOUNTED_ADVICE) if silent else Failure(text)
    for row in rows:
        if isinstance(to, int) and not row.first_offset <= to <= row.next_offset:
            raise Failure(
                f"offset {to} is outside of {name} at {row.broker}, which has "
                f"{row.first_offset} to {row.next_offset}"
            )
    holding = {row.broker: masters[row.broker] for row in rows}
    backlog = sum(row.backlog for row in rows)
    uncounted = _select(page.problems, broker)
    return LiteReset(group, parent, name, to, holding, backlog, broker, uncounted)


def _select(problems: Mapping[str, str], broker: str) -> dict[str, str]:
    return {name: why for name, why in problems.items() if broker in {"", name}}


async def count_lite_skipped(cluster: Cluster, reset: LiteReset) -> int:
    """Count the most messages that a planned reset would skip now. Raises `ClientError`."""
    if reset.to == "first":
        return 0
    now = await plan_lite_reset(
        cluster, reset.group, reset.parent, reset.name, reset.to, reset.broker
    )
    if now.uncounted:
        raise ClientError("; ".join(describe_uncounted(now.uncounted)))
    return now.backlog


async def apply_lite_reset(cluster: Cluster, reset: LiteReset) -> None:
    await reset_lite_topics(
        cluster.calls, reset.masters, reset.group, reset.parent, reset.name, reset.to
    )

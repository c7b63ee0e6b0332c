"""Deploys a wider filter in the simulation `mixed`, while the old members still run.

    begin ─▶ sends, pauses, faults ─┬─ any other step ─▶ finish: the old members stop
                                    └─ roll_back: the new member stops

From the new member's joining on the group is owed every tag, and a rollback forgives nothing: what
only that member wanted must come when the wider filter is deployed again.
"""

from collections.abc import Awaitable, Callable
from typing import Final, NamedTuple, final

import trio

from broker_trio.sim.time import until
from tests.simulator.scenarios.mixed.faults import FAULTS, HOLDS
from tests.simulator.scenarios.mixed.group import HELD_S, ModelGroup
from tests.simulator.scenarios.mixed.members import PAUSE_S, MixedMember
from tests.simulator.scenarios.mixed.operator.desk import OperatorDesk
from tests.simulator.scenarios.mixed.steps import EVERY_TAG, ConsumerKind, MixedStep, StepVerb

JOIN_S: Final = 60.0
REGISTER_S: Final = 1.0  # A gRPC member has joined at its first broker, and needs the others too.
DURING: Final = frozenset(
    {
        *FAULTS,
        StepVerb.SEND,
        StepVerb.WAIT,
        StepVerb.AWAIT_SENDS,
        StepVerb.AWAIT_DELIVERY,
        StepVerb.SWITCHOVER,
        StepVerb.ROLL_BACK,
    }
).difference(HOLDS)
"""The steps that a deployment outlasts."""


class Deployment(NamedTuple):
    """A group whose old members have one tag, and whose new member has all."""

    group: ModelGroup
    old_tag: str
    new_member: MixedMember


@final
class DeploymentOperator:
    """Runs one deployment at a time."""

    def __init__(self, desk: OperatorDesk, check_delivery: Callable[[], Awaitable[None]]) -> None:
        self._desk = desk
        self._check_delivery = check_delivery
        self._running: Deployment | None = None

    async def begin(self, group: ModelGroup) -> None:
        """Add a member with every tag to a running group that filters."""
        desk = self._desk
        shares_queues = group.kind is not ConsumerKind.BROADCAST and not group.kind.is_lite
        is_running = desk.members.of_group[group.name] and not group.is_paused
        if not (shares_queues and is_running) or group.tag == EVERY_TAG:
            return
        await desk.faults.wait_for_repairs()
        old_tag = group.tag
        group.interrupt(PAUSE_S[group.kind])  # queues move
        group.filters_until_s[EVERY_TAG] = 0.0  # The member may get other tags before it reports.
        member = desk.members.start(group, EVERY_TAG)
        await until(lambda: member.has_joined, JOIN_S)
        await trio.sleep(REGISTER_S)
        group.change_filter(EVERY_TAG, 0.0)
        group.note_tag_started()
        self._running = Deployment(group, old_tag, member)

    async def finish_before(self, step: MixedStep) -> None:
        if step.verb not in DURING:
            await self.finish()

    async def finish(self) -> None:
        """Stop the old members, if a deployment runs."""
        if self._running is None:
            return
        group, _, new_member = self._running
        self._running = None
        members = self._desk.members
        await self._desk.faults.wait_for_repairs()
        old = [one for one in members.of_group[group.name] if one is not new_member]
        await members.stop_some(group, old)
        await trio.sleep(HELD_S)  # A broker may still hold a request of theirs.

    async def roll_back(self, group: ModelGroup) -> None:
        """Stop the new member, check the old ones, and then deploy the wider filter for good."""
        if self._running is None or self._running.group is not group:
            return
        _, old_tag, new_member = self._running
        self._running = None
        await self._desk.faults.wait_for_repairs()
        await self._desk.producer.finish()
        group.change_filter(old_tag, HELD_S)
        await self._desk.members.stop_some(group, [new_member])
        group.allow_pause(PAUSE_S[group.kind])
        await self._check_delivery()
        await self.begin(group)
        await self.finish()
        await self._check_delivery()

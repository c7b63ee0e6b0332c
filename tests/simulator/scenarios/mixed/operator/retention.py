"""Changes the live settings of a mixed run's brokers, and frees their space on request.

A confirmed change of live settings must survive faults. Freeing space is the command
`cluster free`, which must delete no message that a group has yet to read.

`model.confirm` records a successful change, with a callback in case a permitted data loss undoes
it. A lost setting violates the invariant `CONFIRMED`, and a deleted unread message `ACCOUNTED`.
`desk.insist` repeats a command until it succeeds, and `disturbing()` counts a step as a fault.
"""

from functools import partial
from typing import Final, final

import trio

from broker_trio.client.admin.loss.space import SpaceFreer
from tests.simulator.checkers.verdict import Violation
from tests.simulator.scenarios.mixed.model import ACCOUNTED, CONFIRMED
from tests.simulator.scenarios.mixed.operator.desk import OperatorDesk
from tests.simulator.scenarios.mixed.operator.disks import DiskOperator
from tests.simulator.scenarios.mixed.steps import TOPIC, ConsumerKind

FIRST_HOURS: Final = 73  # each change sets a retention of one hour more, so none deletes a message
QUOTA_PER_S: Final = 1_000_000  # so high that sends are counted against it, but never refused


@final
class RetentionOperator:
    """Changes settings even during faults, and frees space only in a healthy cluster."""

    def __init__(self, desk: OperatorDesk, disks: DiskOperator) -> None:
        self._desk = desk
        self._cluster = desk.cluster
        self._model = desk.model
        self._disks = disks
        self._next_hours = FIRST_HOURS
        self._confirmed_hours: dict[str, int] = {}

    async def change_settings(self, broker: str) -> None:
        if broker not in self._cluster.in_service:
            return
        hours = self._next_hours
        self._next_hours += 1
        changes = {"retention_hours": str(hours), f"topic_messages_per_s.{TOPIC}": str(QUOTA_PER_S)}
        began_s = trio.current_time()
        await self._desk.insist(
            partial(self._desk.admin.statistics.change_settings, broker, changes)
        )
        self._confirmed_hours[broker] = hours
        self._model.confirm(began_s=began_s, on_loss=self._confirmed_hours.clear)

    def check_settings(self) -> None:
        """Check that each master has the last confirmed retention, unless a loss was permitted."""
        for broker in self._cluster.in_service:
            master = self._cluster.order_hosts(broker)[0]
            hours = self._cluster.parts(master).store.retention.config.retention_hours
            confirmed = self._confirmed_hours.get(broker, hours)
            if hours != confirmed:
                text = f"{master} keeps messages for {hours} hours, but {confirmed} were confirmed"
                raise Violation(CONFIRMED, text)

    async def free_space(self, broker: str) -> None:
        if broker not in self._cluster.in_service:
            return
        await self._desk.wait_for_broker(broker)
        await self._desk.producer.finish()
        master = self._cluster.order_hosts(broker)[0]
        before = set(await self._cluster.read_host(master, TOPIC))
        freer = SpaceFreer(self._desk.client.session.calls, self._desk.admin.brokers)

        async def free() -> None:
            await freer.free(await freer.plan(broker))

        async def free_and_check(_host: str) -> None:
            await self._desk.insist(free)
            deleted = before - set(await self._cluster.read_host(master, TOPIC))
            self._check_consumed(master, {(one.queue_id, one.offset) for one in deleted})

        with self._desk.faults.disturbing():
            await self._disks.delete_segments(master, free_and_check)

    def _check_consumed(self, master: str, deleted: set[tuple[int, int]]) -> None:
        """Check that no group's next message was deleted, ignoring those that it filters out."""
        offsets = self._cluster.parts(master).offsets
        for group in self._model.groups.values():
            if group.kind is ConsumerKind.BROADCAST or group.kind.is_lite:
                continue
            key = f"{TOPIC}@{group.name}"
            for queue_id, offset in offsets.table.get(key, {}).items():
                tally = offsets.tallies.find(key, queue_id)
                wanted = offset if tally is None else tally.pass_rejected(offset)
                if (queue_id, wanted) in deleted:
                    text = f"freeing space deleted offset {wanted} of queue {queue_id} unread"
                    raise Violation(ACCOUNTED, f"{group.name}: {text}")

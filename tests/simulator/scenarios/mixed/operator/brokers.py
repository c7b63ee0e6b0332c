"""Adds a broker to a mixed run, and drains and removes one.

To *forgive* a message takes it off those that a group is owed. A broker's drain is complete when
producers no longer get routes to it and its holdings (client/admin/loss/holdings.py) are empty.

The run calls `BrokerOperator` for these steps. `desk` has the admin client and the run's other
parts, and its `insist` repeats a command until it succeeds. `interrupt` tells the model that a
group may stand still for a while, and get messages again.
"""

from functools import partial
from typing import Final, final

import trio

from broker_trio.client.admin.loss.holdings import AllHoldings
from tests.simulator.scenarios.mixed.members import PAUSE_S
from tests.simulator.scenarios.mixed.operator.desk import OperatorDesk
from tests.simulator.scenarios.mixed.operator.tables import TableOperator
from tests.simulator.scenarios.mixed.steps import BROKERS, TOPIC, ConsumerKind

DRAIN_POLLS: Final = 4
DRAIN_POLL_S: Final = 3.0


@final
class BrokerOperator:
    """Adds and removes brokers by the same steps as the playbooks."""

    def __init__(self, desk: OperatorDesk, tables: TableOperator) -> None:
        self._desk = desk
        self._cluster = desk.cluster
        self._model = desk.model
        self._tables = tables

    async def add_broker(self, broker: str) -> None:
        hosts = self._cluster.hosts_of(broker)
        if self._cluster.node(hosts[0]).starts:
            return
        await self._desk.faults.wait_for_repairs()
        await self._cluster.start_hosts(hosts)
        self._cluster.in_service.append(broker)
        if len(self._cluster.in_service) > 1:
            self._model.before_new_broker = set(self._model.messages)
            self._model.forget_lite_offsets()
        await self._desk.faults.wait_for_repairs()
        await self._tables.apply_all()

    async def remove_broker(self, broker: str) -> None:
        """Drain and remove a broker as `decommission.yml` does, trusting only `holdings`."""
        cluster = self._cluster
        if len(cluster.in_service) < len(BROKERS):
            return
        for name in cluster.in_service:
            await self._desk.wait_for_broker(name)
        await self._permit(broker, writable=False)
        if not await self._drains(broker):  # It still holds something, so it stays in service.
            await self._permit(broker, writable=True)
            return
        hosts = cluster.order_hosts(broker)
        names = [copy.name for copy in await cluster.read_host(hosts[0], TOPIC)]
        for name in names:
            self._model.messages[name].is_deleted = True
        lite_groups = sum(group.kind.is_lite for group in self._model.groups.values())
        for group in self._model.groups.values():
            group.interrupt(PAUSE_S[group.kind])
            # Two kinds of group may lose unread messages, because the holdings cannot count them.
            # A broadcasting group keeps its offsets in its members, and not at the broker.
            if group.kind is ConsumerKind.BROADCAST:
                group.forgive(names)
            # A group that subscribes to lite topics by name may not have done so at this broker.
            # If another lite group has read them, the broker takes them for consumed.
            has_subscribed = group.knows_new_broker and self._desk.members.of_group[group.name]
            if group.kind.names_lite_topics and lite_groups > 1 and not has_subscribed:
                group.forgive(names)
        cluster.in_service.remove(broker)
        for host in reversed(hosts):
            await cluster.stop(host)

    async def _permit(self, broker: str, *, writable: bool) -> None:
        """Drain a broker or end that, at every nameserver."""
        let_write = self._desk.admin.statistics.let_write
        change = partial(let_write, broker, writable=writable, moves_keys=True)
        await self._desk.insist(partial(self._desk.move_keys, change))

    async def _drains(self, broker: str) -> bool:
        """Return whether the broker's holdings are empty at two polls in a row."""
        holdings = AllHoldings(
            self._desk.client.session.calls, self._desk.client.session.nameservers
        )
        await self._desk.producer.finish()
        was_empty = False
        for poll in range(DRAIN_POLLS):
            if poll:
                await trio.sleep(DRAIN_POLL_S)
            is_empty = (await holdings.of(broker)).is_empty
            if is_empty and was_empty:
                return True
            was_empty = is_empty
        return False

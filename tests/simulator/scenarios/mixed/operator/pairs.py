"""Switches pairs over, and runs the failover commands for pairs that cannot recover by themselves.

This is the operator of the mixed scenario. Like the command line, it first makes a command's plan
(see cluster/pair_operator.py), and then carries it out. Where a change of master may lose
messages, it tells the scenario's model.

A pair runs on hosts such as broker-a0 and broker-a1. `promote` makes a replica the master,
`degrade` lets a master acknowledge without its slave, and `--accept-loss` forces a promotion.
`pair status` advises which one is needed, and its "finish" means to complete an interrupted one.
`desk` has the admin client and the run's other parts.
"""

from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import Final, final

import trio

from broker_trio.client.admin.pairs.plans import (
    PairPlan,
    plan_degrade,
    plan_force,
    plan_promote,
    plan_switchover,
)
from broker_trio.client.admin.pairs.verdict import verdict
from broker_trio.client.admin.pairs.view import PairView
from broker_trio.client.errors import ClientError, NoRoute
from broker_trio.model.addresses import BROKER_PORT
from broker_trio.model.pair import MemberStatus
from broker_trio.sim.time import until
from tests.simulator.cluster.pair_operator import RISK
from tests.simulator.scenarios.mixed.faults import FAILOVER_S, POLL_S
from tests.simulator.scenarios.mixed.operator.desk import OperatorDesk
from tests.simulator.scenarios.mixed.steps import TOPIC

ATTEND_S: Final = 8.0  # How long a running pair may stay unhealthy before the operator acts.

Planner = Callable[[PairView, MemberStatus], PairPlan]
ACCEPT_LOSS: Final[Planner] = partial(plan_force, risk=RISK)


@final
class PairOperator:
    """Runs the failover commands."""

    def __init__(self, desk: OperatorDesk) -> None:
        self._desk = desk
        self._cluster = desk.cluster
        self._model = desk.model
        self._masters: dict[str, str] = {}  # by broker, the host that was last seen writing
        self._is_switching = False

    async def switch_over(self, broker: str) -> None:
        if not self._cluster.has_pairs or broker not in self._cluster.in_service:
            return
        await self._desk.wait_for_broker(broker)
        self._is_switching = True
        await self._run_switchover(broker)
        self._masters[broker] = self._cluster.order_hosts(broker)[0]
        self._is_switching = False
        for group in self._model.groups.values():
            group.interrupt(FAILOVER_S)

    async def try_to_switch_over(self, broker: str) -> None:
        """Switch over despite faults. If that fails half-way, the pair must still recover."""
        if not self._cluster.has_pairs or broker not in self._cluster.in_service:
            return
        with self._desk.faults.disturbing(), suppress(ClientError):
            await self._run_switchover(broker)

    async def _run_switchover(self, broker: str) -> None:
        master_id = _find_replica_id(self._cluster.order_hosts(broker)[0])

        def plan(view: PairView) -> PairPlan:
            replicas = sorted(view.replicas.values(), key=lambda one: one.replica_id != master_id)
            if not replicas:
                raise NoRoute(TOPIC, f"no replica of {broker} responds")
            slaves = (
                one for one in replicas if one.kept and one.kept.store_id == replicas[0].follower
            )
            return plan_switchover(view, replicas[0], next(slaves, replicas[-1]))

        planned = await self._desk.admin.pairs.plan(broker, plan)
        if planned.steps:
            self._cluster.world.strike("switchover", broker)
            await self._desk.admin.pairs.carry_out(planned)

    async def try_command(self, host: str, planner: Planner) -> None:
        """Run a command for one replica. It is refused if the pair is changing by itself."""
        broker = host[:-1]

        def plan(view: PairView) -> PairPlan:
            for replica in view.replicas.values():
                if replica.replica_id == _find_replica_id(host):
                    return planner(view, replica)
            raise NoRoute(TOPIC, f"{host} does not respond")

        pairs = self._desk.admin.pairs
        with suppress(ClientError):  # the run fails later if the pair does not become healthy
            await pairs.carry_out(
                await pairs.plan(broker, plan, replicas=self._list_replicas(broker))
            )

    def _list_replicas(self, broker: str) -> tuple[str, ...]:
        nodes = map(self._cluster.node, self._cluster.hosts_of(broker))
        return tuple(f"{node.network.ip}:{BROKER_PORT}" for node in nodes)

    async def watch_failovers(self) -> None:
        """Tell the model of each failover of an asynchronous pair, which loses the lag."""
        while True:
            await trio.sleep(POLL_S)
            for broker in self._cluster.in_service:
                host = self._cluster.order_hosts(broker)[0]
                if self._is_switching or not self._cluster.may_write(host):
                    continue
                if self._masters.get(broker, host) != host:
                    self._desk.faults.note_loss(broker)
                self._masters[broker] = host

    async def attend(self, broker: str) -> None:
        """Do what `pair status` says whenever both replicas run and the pair stays unhealthy."""
        cluster = self._cluster

        def needs_nothing() -> bool:
            is_up = all(map(cluster.is_serving, cluster.hosts_of(broker)))
            return not is_up or cluster.is_broker_healthy(broker)

        while True:
            await trio.sleep(1.0)
            if not await until(needs_nothing, ATTEND_S, 1.0):
                with suppress(ClientError):  # no nameserver responds; the loop asks again
                    await self._follow_instruction(broker)

    async def _follow_instruction(self, broker: str) -> None:
        """Run the advised command. Accept a loss only where ASYNC_FLUSH can explain one."""
        view = await self._desk.admin.pairs.look(broker, self._list_replicas(broker))
        instruction = verdict(view).instruction
        self._cluster.world.log("instruction", instruction.kind, instruction.command)
        if (
            instruction.kind not in ("promote", "finish", "degrade")
            and "--accept-loss" not in instruction.command
        ):
            return
        _, command, replica, *flags = instruction.command.split()
        host = self._cluster.hosts_of(broker)[int(replica[-1]) - 1]
        if "--accept-loss" not in flags:
            await self.try_command(host, plan_degrade if command == "degrade" else plan_promote)
        elif self._cluster.mode.has_async_flush:
            self._desk.faults.note_loss(broker)
            await self.try_command(host, ACCEPT_LOSS)


def _find_replica_id(host: str) -> int:
    return int(host[-1]) + 1

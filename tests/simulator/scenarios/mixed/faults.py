"""Injects the faults of the simulation `mixed`. Each ends in the background, so they overlap.

A run passes the steps that are faults to `MixedFaults.strike`. A step's `verb` is the kind of
fault, `broker` the broker name, and `target` the hosts that it strikes. A broker may be a pair.

Each fault *excuses* the groups there: they may stand still for a while, and get unfinished messages
again. A *held server* stays down until a later step releases it. `MOVING` names the invariant that
nothing stands still for too long.
"""

import errno
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from contextlib import asynccontextmanager, contextmanager
from functools import partial
from typing import Final, final

import trio

from broker_trio.sim.disk_faults import Kind
from broker_trio.sim.time import until
from broker_trio.sim.world import Node
from tests.simulator.checkers.verdict import Violation
from tests.simulator.cluster.damage import CHECKPOINTED_S
from tests.simulator.scenarios.features.run import RECEIVER, SENDER
from tests.simulator.scenarios.mixed import producer
from tests.simulator.scenarios.mixed.cluster import MixedCluster
from tests.simulator.scenarios.mixed.damage import damage_replica
from tests.simulator.scenarios.mixed.members import PAUSE_S, SLOW_S, MixedMembers
from tests.simulator.scenarios.mixed.model import MOVING, DeliveryModel
from tests.simulator.scenarios.mixed.steps import (
    BrokerMode,
    ConsumerKind,
    Handling,
    MixedStep,
    StepTarget,
    StepVerb,
)
from tests.simulator.scenarios.mixed.stopping import stop_under_pulls

HOUR_MS: Final = 3_600_000
HEALTHY_S: Final = 150.0
FAILOVER_S: Final = 10.0  # until an ordered queue goes on
UNSAFE_S: Final = 1.0  # in a calm cluster, all that is older is flushed and replicated
PROMOTION_S: Final = 4.0
BLOCKED_S: Final = 12.0  # long enough for a failover
POLL_S: Final = 0.2
SLOW_NETWORK_S: Final = (0.05, 0.4)  # one way
DRIFT: Final = 0.5  # seconds gained in a second
RECOVERY_OPERATIONS: Final = 40  # of the disk; the power goes again at one of these
DISK_ERRORS: Final[dict[StepVerb, tuple[Kind, str]]] = {
    StepVerb.DISK_FAILS: ("flush", "commitlog"),
    StepVerb.WRITE_FAILS: ("write", "commitlog"),
    StepVerb.RENAME_FAILS: ("rename", ""),
}
"""The call that fails once with EIO, and how its path begins."""
POWER_LOSSES: Final = (StepVerb.POWER, StepVerb.POWER_TWICE)
HOLDS: Final = (StepVerb.STOP_AND_HOLD, StepVerb.KILL_AND_HOLD)  # the server stays down
# Faults that end a process.
ENDS: Final = (
    *HOLDS,
    StepVerb.TABLES_FULL,
    StepVerb.KILL,
    StepVerb.KILL_AFTER_ACK,
    StepVerb.SHUT_DOWN,
    *POWER_LOSSES,
    *DISK_ERRORS,
)
LINK_FAULTS: Final = (
    StepVerb.CUT,
    StepVerb.CUT_TO_MASTER,
    StepVerb.CUT_FROM_MASTER,
    StepVerb.BLOCK_PORTS,
    StepVerb.CUT_FROM_NAMESERVERS,
    StepVerb.REFUSE,
    StepVerb.DELAY,
    StepVerb.RESET,
    StepVerb.LOSE_RESPONSES,
)
DISKS: Final = (StepVerb.DISK_HANGS, StepVerb.DISK_SLOW, StepVerb.DISK_FULL)
# Ways of handling a message that end in a consumer's ack.
EVENTUALLY_ACKED: Final = (Handling.SUCCEEDS, Handling.FAILS_ONCE, Handling.SLOW)
FAULTS: Final = (*ENDS, *LINK_FAULTS, *DISKS, StepVerb.CLOCK, StepVerb.CLOCK_DRIFTS)


@final
class MixedFaults:
    """The faults of one run. A host has one at a time, beside those of its network links."""

    def __init__(
        self,
        cluster: MixedCluster,
        model: DeliveryModel,
        members: MixedMembers,
        tasks: trio.Nursery,
    ) -> None:
        self._cluster = cluster
        self._model = model
        self._members = members
        self._tasks = tasks
        self._struck_hosts: set[str] = set()
        self._held: dict[str, trio.Event] = {}
        self._active = 0
        self._calm_since_s = 0.0
        self._safe_until_s = 0.0  # what was acknowledged before this time cannot be lost
        self.count = 0

    @property
    def is_calm(self) -> bool:
        return not self._active and self._cluster.is_healthy()

    def was_calm_since(self, began_s: float) -> bool:
        return self.is_calm and self._calm_since_s <= began_s

    async def wait_for_repairs(self) -> None:
        """Wait until all faults are over and all pairs are healthy. Raises `Violation`."""
        while self._held:
            self._held.popitem()[1].set()
        await until(lambda: not self._active, every_s=POLL_S)
        if not await until(self._cluster.is_healthy, HEALTHY_S, POLL_S):
            raise Violation(MOVING, f"a broker is not healthy {HEALTHY_S:g} s after the last fault")

    def _begin_fault(self) -> None:
        self._advance_safe_time()
        self._active += 1

    def _end_fault(self) -> None:
        self._active -= 1
        if not self._active:
            self._calm_since_s = trio.current_time()
            self._model.note_faults(is_under_fault=False)

    def _advance_safe_time(self) -> None:
        safe_s = trio.current_time() - UNSAFE_S
        if not self._active and self._calm_since_s <= safe_s:
            self._safe_until_s = safe_s

    def note_loss(self, broker: str) -> None:
        """Tell the model that a broker may have lost its writes since the cluster was last calm."""
        self._advance_safe_time()
        self._model.lose_since(broker, self._safe_until_s)

    @contextmanager
    def disturbing(self) -> Iterator[None]:
        """Count the block as a fault. It must not wait for all repairs."""
        self._begin_fault()
        self._excuse_groups()
        yield
        self._excuse_groups()
        self._end_fault()

    async def release_oldest(self) -> None:
        """Start a server that has stayed down, and give it the time to become the master."""
        if not self._held:
            return
        host = next(iter(self._held))
        self._held.pop(host).set()
        await until(lambda: host not in self._struck_hosts, every_s=POLL_S)
        cluster = self._cluster
        if cluster.has_pairs:
            hosts = cluster.hosts_of(host[:-1])
            await until(lambda: any(map(cluster.may_write, hosts)), PROMOTION_S, POLL_S)

    async def strike(self, step: MixedStep) -> None:
        """Begin a step's fault at each of its hosts that has none yet, or at their links."""
        if step.broker not in self._cluster.in_service:
            return
        if step.verb is StepVerb.KILL_AFTER_ACK:
            await self._wait_for_ack()
            step = step._replace(target=StepTarget.MASTER)
        for host in self._list_hosts(step):
            if step.verb not in LINK_FAULTS:
                if host in self._struck_hosts:
                    continue
                self._struck_hosts.add(host)
            self.count += 1
            self._begin_fault()
            self._excuse_groups(step)
            self._tasks.start_soon(self._strike_host, step, host)
            if step.verb in HOLDS:
                self._held[host] = trio.Event()
                await self._cluster.node(host).stopped()

    async def damage_file(self, step: MixedStep, send: Callable[[], Awaitable[None]]) -> None:
        """Damage a healthy pair. Until the repair, only its network links get further faults."""
        if self._cluster.mode is not BrokerMode.PAIR or step.broker not in self._cluster.in_service:
            return
        await self.wait_for_repairs()
        await trio.sleep(CHECKPOINTED_S)
        self.count += 1
        self._begin_fault()
        self._struck_hosts.update(self._cluster.hosts_of(step.broker))
        self._tasks.start_soon(self._damage_pair, step, send)

    async def _damage_pair(self, step: MixedStep, send: Callable[[], Awaitable[None]]) -> None:
        cluster = self._cluster
        hosts = cluster.order_hosts(step.broker)[:2]
        if step.target is StepTarget.SLAVE:
            hosts.reverse()
        self._excuse_groups(step)
        await damage_replica(cluster, step, cluster.node(hosts[0]), other=cluster.node(hosts[1]))
        with trio.move_on_after(HEALTHY_S):
            while not await until(cluster.is_healthy, FAILOVER_S, POLL_S):
                await send()  # an idle master does not give up a slave that has lost its store id
        self._struck_hosts.difference_update(cluster.hosts_of(step.broker))
        self._excuse_groups(step)
        self._end_fault()

    @asynccontextmanager
    async def without_master(self, broker: str) -> AsyncIterator[None]:
        """Kill the master of a pair. The block runs while the slave has taken its place."""
        step = MixedStep(StepVerb.KILL, broker=broker)
        master, slave, *_ = self._cluster.order_hosts(broker)
        self.count += 1
        self._begin_fault()
        self._excuse_groups(step)
        await self._cluster.end(master)
        if not await until(partial(self._cluster.may_write, slave), HEALTHY_S):
            raise Violation(MOVING, f"{broker} has no master {HEALTHY_S:g} s after a crash")
        self._excuse_groups(step)
        yield
        await self._cluster.up(master)
        self._end_fault()
        await self.wait_for_repairs()

    async def _wait_for_ack(self) -> None:
        """Wait until just after a consumer's next success, if one can be expected."""
        before = self._model.successes
        is_slow = any(
            message.handling in EVENTUALLY_ACKED and message.may_arrive
            for group in self._model.groups.values()
            if self._members.of_group[group.name] and not group.is_paused
            for message in group.debts.values()
        )
        await until(lambda: self._model.successes > before, SLOW_S if is_slow else 0.0, 0.03)
        await trio.sleep(0.02)

    def _list_hosts(self, step: MixedStep) -> list[str]:
        cluster = self._cluster
        replicas = cluster.order_hosts(step.broker)
        if cluster.has_learners and self.count % 3:  # Every third fault strikes the learner too.
            replicas.pop()
        hosts = {
            StepTarget.MASTER: replicas[:1],
            StepTarget.SLAVE: replicas[1:],
            StepTarget.NAMESERVER: cluster.nameserver_names[:1],
            StepTarget.PROXIES: [
                name for name in (SENDER, RECEIVER) if name in cluster.world.nodes
            ],
            StepTarget.PRODUCER: [producer.HOST],
            StepTarget.CONSUMERS: self._members.list_hosts(),
        }
        return hosts[step.target]

    async def _strike_host(self, step: MixedStep, host: str) -> None:
        if step.verb in LINK_FAULTS:
            await self._harm_link(step, host)
        else:
            node = self._cluster.node(host)
            if step.verb in ENDS:
                await self._end_process(step, node)
            elif step.verb in DISKS:
                await self._harm_disk(step, node)
            elif step.verb is StepVerb.CLOCK_DRIFTS:
                await self._speed_up_clock(step, node)
            else:
                await self._step_clock(step, node)
            self._struck_hosts.remove(host)
        await until(self._cluster.is_healthy, HEALTHY_S, POLL_S)
        self._excuse_groups(step)
        self._end_fault()

    def _excuse_groups(self, step: MixedStep | None = None) -> None:
        """Let every group stand still for a while, and get its unfinished messages again.

        A fault of the producer's link excuses no group. If the master of a default pair is killed
        or shut down, its slave takes over, so ordered groups get only the short `FAILOVER_S`.
        `step` is None for the block of `disturbing`.
        """
        if step is not None and step.target is StepTarget.PRODUCER:
            return
        self._model.note_faults(is_under_fault=True)
        is_failover = (
            step is not None
            and self._cluster.mode is BrokerMode.PAIR
            and step.target is StepTarget.MASTER
            and step.verb in (StepVerb.KILL, StepVerb.KILL_AFTER_ACK, StepVerb.SHUT_DOWN)
        )
        for group in self._model.groups.values():
            is_ordered = group.kind in (ConsumerKind.ORDERED, ConsumerKind.GRPC_ORDERED)
            group.interrupt(FAILOVER_S if is_failover and is_ordered else PAUSE_S[group.kind])

    async def _harm_link(self, step: MixedStep, host: str) -> None:
        network = self._cluster.world.network
        master = self._cluster.order_hosts(step.broker)[0]
        if step.verb is StepVerb.RESET:
            network.reset(host, master)
            return
        if step.verb is StepVerb.BLOCK_PORTS:
            network.block_ports(master)
            await trio.sleep(BLOCKED_S)
            network.open_ports(master)
            return
        if step.verb is StepVerb.CUT_FROM_NAMESERVERS:
            await self._cut_from_nameservers(host)
            return
        if step.verb is StepVerb.DELAY:
            self._cluster.world.strike("slow network", f"{host} – {master}")
            network.set_delay(host, master, SLOW_NETWORK_S)
            await trio.sleep(step.seconds)
            network.set_delay(host, master, network.delay_s)
            return
        if step.verb is StepVerb.CUT:
            network.cut(host, master)
        elif step.verb is StepVerb.REFUSE:
            network.reject(host, master)
        elif step.verb is StepVerb.CUT_TO_MASTER:
            network.cut_one_way(host, master)
        else:  # CUT_FROM_MASTER and LOSE_RESPONSES
            network.cut_one_way(master, host)
        await trio.sleep(step.seconds)
        if step.verb is StepVerb.LOSE_RESPONSES:
            # A cut only holds the responses back. The reset drops them before the link is healed.
            network.reset(host, master)
        network.heal(host, master)

    async def _cut_from_nameservers(self, host: str) -> None:
        network = self._cluster.world.network
        for nameserver in self._cluster.nameserver_names:
            network.cut(host, nameserver)
        await trio.sleep(BLOCKED_S)
        for nameserver in self._cluster.nameserver_names:
            network.heal(host, nameserver)

    async def _end_process(self, step: MixedStep, node: Node) -> None:
        """End a server's process in the step's way, keep it down, and start it again.

        A process that still runs after the clean stop or the disk fault is killed. A held server
        stays down until it is released, any other for the step's `seconds`. With POWER_TWICE it
        loses power once more during its recovery.
        """
        released = self._held.get(node.name)
        if step.verb in (StepVerb.SHUT_DOWN, StepVerb.STOP_AND_HOLD):
            await self._stop_cleanly(node)
        elif step.verb is StepVerb.TABLES_FULL:
            node.disk.faults.fail("write", path="config", number=errno.ENOSPC, times=None)
            await trio.sleep(step.seconds)
        elif step.verb in DISK_ERRORS:
            call, path = DISK_ERRORS[step.verb]
            node.disk.faults.fail(call, path=path)
            with trio.move_on_after(1.0):
                await node.stopped()
        await self._cluster.end(node.name, power=step.verb in POWER_LOSSES)
        node.disk.faults.clear()
        if released is None:
            await trio.sleep(step.seconds)
        else:
            await released.wait()
        if self._loses_unflushed(step):
            self.note_loss(step.broker)
        if step.verb is StepVerb.POWER_TWICE:
            await self._interrupt_recovery(node)
        if step.target is StepTarget.PROXIES:
            node.start()
        else:
            await self._cluster.up(node.name)

    async def _stop_cleanly(self, node: Node) -> None:
        app = self._cluster.apps.get(node.name)
        is_serving_broker = app is not None and app.parts is not None and node.alive
        if is_serving_broker:
            await stop_under_pulls(self._cluster, node.name)
        else:
            await node.stop()

    def _loses_unflushed(self, step: MixedStep) -> bool:
        return (
            self._cluster.mode is BrokerMode.SINGLE_ASYNC_FLUSH
            and step.target is StepTarget.MASTER
            and step.verb in (*POWER_LOSSES, StepVerb.DISK_FAILS)
        )

    async def _interrupt_recovery(self, node: Node) -> None:
        node.disk.faults.power_off_at(node.entropy.randint(1, RECOVERY_OPERATIONS))
        self._cluster.begin(node.name)
        with trio.move_on_after(1.0):
            await node.stopped()
        await self._cluster.end(node.name, power=True)
        node.disk.faults.clear()

    async def _harm_disk(self, step: MixedStep, node: Node) -> None:
        self._cluster.world.strike(step.verb.name.lower().replace("_", " "), node.name)
        if step.verb is StepVerb.DISK_HANGS:
            node.disk.hang()
        elif step.verb is StepVerb.DISK_SLOW:
            node.disk.slow = 30.0
        else:
            node.disk.faults.fail("reserve", path="commitlog", number=errno.ENOSPC, times=None)
        await trio.sleep(step.seconds)
        node.disk.faults.clear()
        node.disk.resume()
        node.disk.slow = 1.0

    async def _step_clock(self, step: MixedStep, node: Node) -> None:
        self._cluster.world.strike("clock steps", node.name)
        self._model.has_clock_stepped = True
        node.clock.step(step.hours * HOUR_MS)
        await trio.sleep(step.seconds)
        node.clock.step(-step.hours * HOUR_MS)

    async def _speed_up_clock(self, step: MixedStep, node: Node) -> None:
        self._cluster.world.strike("clock drifts", node.name)
        self._model.has_clock_stepped = True
        node.clock.drift(DRIFT)
        await trio.sleep(step.seconds)
        node.clock.drift(0.0)
        node.clock.step(-round(step.seconds * DRIFT * 1_000))

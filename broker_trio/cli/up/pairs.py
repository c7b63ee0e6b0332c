"""Watches the pairs that `up` started: whether each is healthy, and which replica is its master.

    status of each replica ─┬─▶ verdict        `up` is ready when every pair is healthy and routed
    routes of a nameserver ─┘                  changes of roles are shown while it runs

The verdict of `pair status` has the master, any problem, and what to do next. A replica's
`kept.established` is its current epoch record, which lists the in-sync replicas (`members`) and the
copies that a send needs (`min`).

A new pair is healthy within a second, once its slave is in sync. Until then its verdict is
"degraded", which needs no action and is not shown.
"""

from collections.abc import Callable
from typing import TYPE_CHECKING, Final, NamedTuple

import trio

from broker_trio.client.admin.cluster import Cluster
from broker_trio.client.admin.pairs.statuses import status_of
from broker_trio.client.admin.pairs.verdict import verdict
from broker_trio.client.admin.pairs.view import PairView
from broker_trio.client.errors import ClientError
from broker_trio.client.routes.calls import Calls
from broker_trio.client.routes.nameservers import Nameservers
from broker_trio.model.codes import RequestCode
from broker_trio.model.pair import MASTER_STATES, DurableState, MemberStatus, state_name
from broker_trio.remoting.client import RemotingClient, Unreachable, connect_tcp
from broker_trio.wire.bodies.route import decode_cluster_info

if TYPE_CHECKING:
    from broker_trio.cli.up.plan import Process, UpPlan

POLL_S: Final = 0.1  # until all are healthy, and while a replica is missing
WATCH_S: Final = 0.5
ASK_S: Final = 1.0
STILL_S: Final = 3.0  # how long failover is paused so that all replicas can be stopped
REPORT_S: Final = 1.0
PROBLEM_AFTER_S: Final = 2.0  # One missed response on a busy machine is no lost replica.
SLOW_START_AFTER_S: Final = 10.0  # A longer wait is explained, although it needs no action.


class Obstacle(NamedTuple):
    """Why `up` is not ready yet. `is_passing` marks a normal, transient state of a start."""

    text: str
    is_passing: bool


class ReplicaSeen(NamedTuple):
    """One replica at a moment. `broker_id` is what clients know it by: 0 is the master."""

    process: "Process"
    status: MemberStatus | None  # None: no response

    @property
    def kept(self) -> DurableState | None:
        return None if self.status is None else self.status.kept

    @property
    def is_master(self) -> bool:
        return self.status is not None and self.status.state in MASTER_STATES

    @property
    def is_degraded(self) -> bool:
        return self.is_master and self.kept is not None and len(self.kept.established.members) == 1

    @property
    def broker_id(self) -> int:
        return 0 if self.is_master or not self.process.peer else self.process.replica_id

    @property
    def role(self) -> str:
        return "slave" if self.broker_id else "master"

    @property
    def state(self) -> str:
        """The replica's state in JSON and, of a master, how many copies a send needs."""
        return "silent" if self.status is None else self._add_copies(self.status.state)

    @property
    def state_for_people(self) -> str:
        return "silent" if self.status is None else self._add_copies(state_name(self.status.state))

    def _add_copies(self, state: str) -> str:
        kept = self.kept
        if not self.is_master or kept is None:
            return state
        copies = "one copy" if kept.established.min == 1 else f"{kept.established.min} copies"
        return f"{state}, epoch {kept.established.epoch.counter}, {copies}"


def why_not_healthy(replicas: list[ReplicaSeen], nameserver_option: str = "") -> Obstacle | None:
    """What a pair still waits for, by its verdict; None where it is healthy."""
    name = replicas[0].process.broker_name
    statuses = [one.status for one in replicas if one.status is not None]
    silent = [one.process.label_with_host for one in replicas if one.status is None]
    found = verdict(PairView.of(name, statuses))
    todo = found.instruction
    # There is no master yet. That is a normal start, as long as every replica responds.
    if not found.master:
        states = [f"{one.process.label_with_host} is {one.state_for_people}" for one in replicas]
        return Obstacle(f"no master yet: {', '.join(states)}", is_passing=not silent)
    if not found.problem:
        return None
    # The pair needs an operator, and the verdict names the command.
    if todo.command and todo.kind != "wait":
        text = f"{name}: {todo.text}\n next: {todo.command}{nameserver_option}"
        return Obstacle(text, is_passing=False)
    if silent:
        return Obstacle(f"{name}: {found.problem}; no response from {silent[0]}", is_passing=False)
    slaves = [one.process.label_with_host for one in replicas if not one.is_master]
    # The usual state of a new pair: a slave is connected (`follower`), and not yet in sync.
    is_joining = any(one.is_degraded and one.status and one.status.follower for one in replicas)
    if slaves and is_joining:
        return Obstacle(f"{name}: waiting until {slaves[0]} is in sync", is_passing=True)
    return Obstacle(f"{name}: {found.problem}", is_passing=True)


class WatchedPairs:
    """All pairs of a plan. Plans without pairs are healthy at once, and never change."""

    def __init__(self, plan: "UpPlan", nameserver_option: str) -> None:
        self._plan = plan
        self._nameserver_option = nameserver_option
        self._connect = plan.identity.connect or connect_tcp
        self._replicas = [process for process in plan.brokers if process.peer]
        self.seen: dict[str, ReplicaSeen] = {
            process.instance: ReplicaSeen(process, None) for process in plan.brokers
        }

    async def wait_healthy(self, notify: Callable[[str], None]) -> None:
        """Wait until all pairs are healthy and routed; pass a problem or long wait to `notify`."""
        if not self._replicas:
            return
        async with RemotingClient(self._connect) as client:
            cluster = self._cluster(client)
            began = trio.current_time()
            reported_at = began
            passing_at = began  # the last poll that found nothing but an ordinary start
            while obstacle := await self._find_obstacle(cluster):
                now = trio.current_time()
                if obstacle.is_passing:
                    passing_at = now
                # Report a real problem once it has lasted a while, and a normal start only if it is
                # slow.
                is_due = now - passing_at >= PROBLEM_AFTER_S or now - began >= SLOW_START_AFTER_S
                if is_due and now - reported_at >= REPORT_S:
                    reported_at = now
                    notify(obstacle.text)
                await trio.sleep(POLL_S)

    async def watch(self, changed: Callable[[ReplicaSeen], None]) -> None:
        """Call `changed` for each replica whose role or state changes, until cancelled."""
        async with RemotingClient(self._connect) as client:
            cluster = self._cluster(client)
            while self._replicas:
                before = dict(self.seen)
                await self._poll(cluster)
                for name, now in self.seen.items():
                    if now.status is None:
                        self.seen[name] = before[name]
                    elif now.is_master != before[name].is_master or now.state != before[name].state:
                        changed(now)
                await trio.sleep(WATCH_S)

    async def hold_still(self, notify: Callable[[str], None]) -> None:
        """Pause automatic failover before all replicas stop, so that no master switches over."""
        async with RemotingClient(self._connect) as client:
            cluster = self._cluster(client)
            await self._poll(cluster)
            statuses = [one.status for one in self.seen.values() if one.status is not None]
            for status in statuses:
                if status.failover is None or status.failover.paused_ms > STILL_S * 1_000:
                    continue
                try:
                    await cluster.admin.pairs.pause(
                        PairView.of(status.broker_name, [status]), STILL_S
                    )
                except ClientError as error:
                    notify(f"{status.address} may switch over as it stops: {error}")

    def _cluster(self, client: RemotingClient) -> Cluster:
        calls = Calls(client, timeout_s=ASK_S, credentials=self._plan.identity.credentials())
        addresses = [process.address for process in self._plan.nameservers]
        return Cluster(calls, Nameservers(calls, addresses))

    async def _poll(self, cluster: Cluster) -> None:
        async def ask(process: "Process") -> None:
            status = await status_of(cluster.calls, process.address, process.broker_name)
            found = status if isinstance(status, MemberStatus) else None
            self.seen[process.instance] = ReplicaSeen(process, found)

        async with trio.open_nursery() as nursery:
            for process in self._replicas:
                nursery.start_soon(ask, process)

    async def _find_obstacle(self, cluster: Cluster) -> Obstacle | None:
        await self._poll(cluster)
        for name in self._plan.names:
            replicas = [one for one in self.seen.values() if one.process.broker_name == name]
            if obstacle := why_not_healthy(replicas, self._nameserver_option):
                return obstacle
        for nameserver in self._plan.nameservers:
            routed = await _fetch_registered_addresses(cluster, nameserver.address)
            for one in self.seen.values():
                key = (one.process.broker_name, one.broker_id)
                if one.process.peer and routed.get(key) != one.process.address:
                    text = f"{nameserver.label} does not show {one.process.label_with_host} yet"
                    return Obstacle(text, is_passing=True)
        return None


async def _fetch_registered_addresses(
    cluster: Cluster, nameserver: str
) -> dict[tuple[str, int], str]:
    """The addresses that a nameserver has registered, by broker name and broker id."""
    try:
        response = await cluster.calls.ask(nameserver, RequestCode.GET_BROKER_CLUSTER_INFO)
    except (ClientError, Unreachable):
        return {}
    info = decode_cluster_info(response.body, response.serialize)
    return {
        (name, broker_id): address
        for name, data in info.broker_addr_table.items()
        for broker_id, address in data.broker_addrs.items()
    }

"""Checks I59: with a learner, no send is acknowledged with one copy while two would be possible.

Two copies are possible once the master and another replica have both been healthy for `HEALTHY_S`:
they run with working disks, reach each other, and are connected to most nameservers. The watch
judges that by the true state of links, disks and processes. It trusts the master only about the
time for which a replica that has stalled must keep up again (rule T7).
"""

from collections.abc import Sequence
from itertools import permutations
from typing import Final, final

import trio

from broker_trio.broker.pairing import Pairing
from broker_trio.model.pair import majority
from tests.simulator.checkers.verdict import Violation
from tests.simulator.cluster.cluster import SimCluster

# A replica tries to attach every two seconds, may waste three on a dead host, and must then keep up
# for two.
HEALTHY_S: Final = 8.0
POLL_S: Final = 0.05


@final
class CopiesWatch:
    """Watches the three replicas of one broker name."""

    def __init__(self, cluster: SimCluster, hosts: Sequence[str]) -> None:
        self._cluster = cluster
        self._hosts = hosts
        self._healthy_since: dict[tuple[str, str], float] = {}  # by master and other replica

    async def run(self) -> None:
        """Poll until cancelled. Raises `Violation`."""
        while True:
            self.poll()
            await trio.sleep(POLL_S)

    def poll(self) -> None:
        """Check once. Raises `Violation`."""
        now = trio.current_time()
        healthy = {host: one for host in self._hosts if (one := self._find_healthy(host))}
        for master, other in permutations(self._hosts, 2):
            if not (master in healthy and other in healthy and self._are_joined(master, other)):
                self._healthy_since.pop((master, other), None)
                continue
            since = self._healthy_since.setdefault((master, other), now)
            replica = healthy[master].replica
            if not replica.may_ack_with_one_copy(now):
                if replica.machine.current.forced:  # The operator begins again with one copy.
                    self._healthy_since[master, other] = now
            elif _is_on_probation(healthy[other], healthy[master], now):
                self._healthy_since[master, other] = now
            elif now - since > HEALTHY_S:
                raise Violation(
                    "I59",
                    f"{master} acknowledges with one copy, although {other} has been healthy for "
                    f"{now - since:.1f} s",
                )

    def _find_healthy(self, host: str) -> Pairing | None:
        cluster = self._cluster
        app = cluster.apps.get(host)
        if app is None or app.parts is None or app.parts.pairing is None or not self._works(host):
            return None
        connected = sum(
            self._works(one) and self._are_joined(host, one) for one in cluster.nameserver_names
        )
        has_room = not app.parts.store.retention.describe_disk().is_exhausted
        is_healthy = has_room and connected >= majority(len(cluster.nameserver_names))
        return app.parts.pairing if is_healthy else None

    def _works(self, host: str) -> bool:
        node = self._cluster.node(host)
        nameserver = self._cluster.nameserver_apps.get(host)
        if nameserver is not None and nameserver.epoch_service.epoch_table.forgot:
            return False
        return node.alive and node.disk.is_well and not (node.is_frozen or node.stopping.is_set())

    def _are_joined(self, one: str, other: str) -> bool:
        network = self._cluster.world.network
        return not any(
            network.is_cut(source, target) or network.is_blocked(source, target)
            for source, target in ((one, other), (other, one))
        )


def _is_on_probation(learner: Pairing, master: Pairing, now: float) -> bool:
    assert master.autopilot is not None, "learners step in only under automatic failover"
    return any(
        one.probation_s > 0 and one.status.replica_id == learner.replica.settings.replica_id
        for one in master.autopilot.describe_situation(now).learners
    )

"""Stops, starts and damages the hosts of one broker, and judges how their processes end.

The simulated damage scenarios control their single broker or pair through `DamagedHosts`. A broker
that was killed starts again, as under systemd. An exception fails the run, except for:

* one `StoreFailed` for each bad sector, if a write has met it: a failed write stops a broker;
* `StoreCorrupt` on a host in `may_refuse`, which then starts with `accept_damage`: the setting by
  which an operator accepts the loss of what cannot be repaired.
"""

from collections import Counter
from typing import Final, Literal, final

import trio

from broker_trio.model.errors import StoreCorrupt, StoreFailed
from broker_trio.sim.world import list_leaves
from tests.simulator.checkers.verdict import Violation
from tests.simulator.cluster.damage import DamageKind, FileDamage, apply_damage
from tests.simulator.scenarios.mixed.cluster import MixedCluster
from tests.simulator.scenarios.mixed.steps import BROKERS

BROKER: Final = BROKERS[0]
DELIVERED: Final = "I50"  # invariant: groups get each message that has a good copy, unchanged
SERVING: Final = "I52"  # invariant: a damaged broker starts and serves without an operator
RESTART_S: Final = 0.5

Ending = Literal["stop", "kill", "power"]
ENDINGS: Final[tuple[Ending, ...]] = ("stop", "kill", "power")


@final
class DamagedHosts:
    """One host, or the two of a pair."""

    def __init__(self, cluster: MixedCluster) -> None:
        self._cluster = cluster
        self.names = cluster.hosts_of(BROKER)
        self.nodes = [cluster.node(name) for name in self.names]
        self.may_refuse: set[str] = set()
        self._held_down: set[str] = set()  # stopped on purpose, so not restarted
        self._bad_sectors = Counter[str]()
        self._damages: list[str] = []

    def make_violation(self, invariant: str, what: str) -> Violation:
        """Return the error for a broken rule, which lists all damages so far."""
        return Violation(invariant, "\n  ".join([f"{what}; damages:", *self._damages]))

    def damage(self, damage: FileDamage) -> None:
        cluster = self._cluster
        state = "running" if cluster.node(damage.host).alive else "stopped"
        if cluster.may_write(damage.host):
            state = "master"
        self._damages.append(f"{trio.current_time():.3f} s, {state}: {damage}")
        if damage.kind is DamageKind.BAD_SECTOR:
            self._bad_sectors[damage.host] += 1
        apply_damage(cluster.world, damage)

    def evict_caches(self) -> None:
        """Drop damaged files from the page caches, so that reads meet the damage."""
        for node in self.nodes:
            node.disk.evict()

    async def stop(self, *hosts: str, how: Ending = "stop") -> None:
        """End brokers in this order. They stay down until `start`."""
        self._held_down.update(hosts)
        for host in hosts:
            if how == "stop":
                await self._cluster.stop(host)
            else:
                await self._cluster.end(host, power=how == "power")
            self._judge_exit(host)

    def start(self) -> None:
        """Start the stopped brokers, without waiting: a damaged one may need the other."""
        for host in sorted(self._held_down):
            self._cluster.begin(host)
        self._held_down.clear()

    def accept_damage(self, host: str) -> None:
        self._cluster.overrides[host]["accept_damage"] = True

    def are_healthy(self) -> bool:
        return all(map(self._cluster.is_serving, self.names)) and self._cluster.is_healthy()

    async def supervise(self) -> None:
        """Restart the brokers that end by themselves. Raises `Violation`."""
        while True:
            await trio.sleep(RESTART_S)
            for node in self.nodes:
                if not node.running and node.name not in self._held_down:
                    self._judge_exit(node.name)
                    self._cluster.begin(node.name)

    def _judge_exit(self, host: str) -> None:
        """Raise `Violation` if the process ended with an exception that is not excused.

        The module docstring lists the two excuses. Each is used up when it applies.
        """
        node = self._cluster.node(host)
        if node.crash is None:  # It was stopped or killed, and raised nothing.
            return
        errors = list_leaves(node.crash)
        has_write_failed = node.disk.bad_sector_writes > 0 and self._bad_sectors[host] > 0
        if has_write_failed and all(isinstance(error, StoreFailed) for error in errors):
            self._bad_sectors[host] -= 1
            node.disk.bad_sector_writes = 0
        elif host in self.may_refuse and all(isinstance(error, StoreCorrupt) for error in errors):
            self.may_refuse.remove(host)
            self.accept_damage(host)
        else:
            what = f"{host} ended with {type(errors[0]).__name__}: {errors[0]}"
            raise self.make_violation(SERVING, what) from node.crash

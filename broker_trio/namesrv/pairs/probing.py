"""Probes the replicas of each pair, so that a master which nobody can connect to is noticed.

A *TCP probe* opens a TCP connection to a replica's client port, and closes it.

There is no timer: each lease request of a master starts the probes that are due, and so does each
report of a replica (sightings.py). So only addresses that a running replica names are probed.
"""

from dataclasses import dataclass
from math import inf
from typing import Final, NamedTuple, final

import trio

from broker_trio.model.pair import ProbeReport
from broker_trio.runtime.addresses.probes import RETRY_S, PortProbe
from broker_trio.runtime.seams import Clock, Network
from broker_trio.wire.bodies.pair import ProbeRequest

ROUTINE_S: Final = 10.0
PROBES_MAX: Final = 512  # Concurrent probes. Any more wait for a later request.
OVERLOADED: Final = "it is slow to accept its connections"


@dataclass
class ProbedPort:
    """Holds the probes of one address. Each has its own pace, so one that hangs delays no other."""

    probe: PortProbe
    ended_at: float = -inf  # of the last probe; `inf` while one is under way
    is_wanted: bool = False


class ProbedPair(NamedTuple):
    """Holds the ports of one pair. `store_id` is that of the master which asked last."""

    store_id: str
    master: ProbedPort
    slave: ProbedPort

    @property
    def ports(self) -> tuple[ProbedPort, ProbedPort]:
        return (self.master, self.slave)

    def report(self, now: float) -> ProbeReport:
        return ProbeReport(master=self.master.probe.report(now), slave=self.slave.probe.report(now))


@final
class ReplicaProbes:
    """Holds the probes by broker name. There is at most one entry for each epoch record."""

    def __init__(self, network: Network, clock: Clock) -> None:
        self._network = network
        self._clock = clock
        self._pairs: dict[str, ProbedPair] = {}
        self._under_way = 0
        self._nursery: trio.Nursery | None = None

    async def run(self) -> None:
        """Carry out the probes, until cancelled."""
        async with trio.open_nursery() as nursery:
            self._nursery = nursery
            try:
                await trio.sleep_forever()
            finally:
                self._nursery = None

    def asked(self, name: str, store_id: str, request: ProbeRequest) -> None:
        """Start the probes that are due at a master's lease request."""
        now = self._clock.monotonic()
        pair = self._pairs[name] = self._build_pair(name, store_id, request)
        if request.is_backlogged:
            pair.master.probe.note_inconclusive(OVERLOADED)
        report = pair.report(now)
        for port in pair.ports:
            is_urgent = request.misses_slave or report.master.is_lost or port.is_wanted
            if now - port.ended_at >= (RETRY_S if is_urgent else ROUTINE_S):
                self.start_probe(port)

    def _build_pair(self, name: str, store_id: str, request: ProbeRequest) -> ProbedPair:
        """Build a pair's entry. An address keeps its probe results when the master changes."""
        before = self._pairs.get(name)
        known = {} if before is None else {port.probe.address: port for port in before.ports}
        master, slave = (
            known.get(address) or self.add_port(address)
            for address in (request.address, request.peer)
        )
        return ProbedPair(store_id, master, slave)

    def add_port(self, address: str) -> ProbedPort:
        """Return a port that was never probed."""
        return ProbedPort(PortProbe(address, self._network, self._clock))

    def start_probe(self, port: ProbedPort) -> None:
        """Probe a port, unless that is going on, or too many probes are."""
        if self._nursery is not None and port.ended_at < inf and self._under_way < PROBES_MAX:
            self._under_way += 1
            port.ended_at = inf
            port.is_wanted = False
            self._nursery.start_soon(self._probe, port)

    async def _probe(self, port: ProbedPort) -> None:
        await port.probe.probe()
        self._under_way -= 1
        port.ended_at = self._clock.monotonic()

    def hurry(self, name: str) -> None:
        """Probe this pair soon, because someone waits for the outcome."""
        if name in self._pairs:
            for port in self._pairs[name].ports:
                port.is_wanted = True

    def report(self, name: str, master: str | None) -> ProbeReport | None:
        """Return what the probes have found, if the master with this store id has asked for any."""
        pair = self._pairs.get(name)
        if pair is None or pair.store_id != master:
            return None
        return pair.report(self._clock.monotonic())

"""Remembers each replica's last report of whether it can serve, and probes the port that it names.

Replicas with automatic failover report with each of their status requests, and read all sightings
of their pair in the response (rule T2 of docs/internals/failover-rules.md). The nameserver judges
nothing itself, and saves nothing.
"""

from dataclasses import dataclass
from typing import Final, final

from broker_trio.model.pair import CUT_OFF, Fitness, Sighting, StoreId
from broker_trio.namesrv.pairs.probing import OVERLOADED, ProbedPort, ReplicaProbes
from broker_trio.runtime.addresses.probes import RETRY_S
from broker_trio.wire.bodies.pair import ReplicaReport

REPLICAS_MAX: Final = 8  # of one broker name; the one that reported longest ago is dropped


@dataclass
class LastReport:
    """Holds what is known of one store."""

    port: ProbedPort
    at: float
    fitness: Fitness = Fitness.UNKNOWN
    able_at: float | None = None


@final
class Sightings:
    """Holds the last reports by broker name and store. Only names with a record may report."""

    def __init__(self, probes: ReplicaProbes) -> None:
        self._probes = probes
        self._names: dict[str, dict[StoreId, LastReport]] = {}

    def note(self, name: str, report: ReplicaReport, now: float) -> None:
        """Note a replica's report, and probe its port if the last probe is too old for it."""
        last = self._find(name, report, now)
        last.at = now
        last.fitness = report.fitness
        if report.fitness is Fitness.ABLE:
            last.able_at = now
        elif report.fitness in CUT_OFF:
            last.able_at = None
        probe = last.port.probe
        if report.is_backlogged:
            probe.note_inconclusive(OVERLOADED)
        reach = probe.report(now)
        is_due = reach.is_lost and reach.probed_ms >= RETRY_S * 1_000
        if is_due or reach.probed_ms >= report.probe_within_ms:
            self._probes.start_probe(last.port)

    def _find(self, name: str, report: ReplicaReport, now: float) -> LastReport:
        stores = self._names.setdefault(name, {})
        last = stores.get(report.store_id)
        if last is None or last.port.probe.address != report.address:
            last = stores[report.store_id] = LastReport(self._probes.add_port(report.address), now)
            if len(stores) > REPLICAS_MAX:
                del stores[min(stores, key=lambda one: stores[one].at)]
        return last

    def describe(self, name: str, now: float) -> dict[StoreId, Sighting]:
        """Return what this nameserver knows of each replica of a pair."""
        return {
            store_id: Sighting(
                heard_ms=int((now - last.at) * 1_000),
                reach=last.port.probe.report(now),
                fitness=last.fitness,
                able_ms=-1 if last.able_at is None else int((now - last.able_at) * 1_000),
            )
            for store_id, last in self._names.get(name, {}).items()
        }

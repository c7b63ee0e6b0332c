"""Collects what a replica knows about whether others can connect to the master's port.

A master whose port a firewall blocks still looks healthy: it keeps renewing its *lease* (its right
to write) at the nameservers, because it opens those connections itself. Automatic failover
(autopilot.py) replaces such a master too, by rule T13 in docs/internals/failover-rules.md.

A *probe* opens a TCP connection to the port, and closes it. A slave probes its master itself. A
master cannot test its own port from outside, so it keeps what the nameservers' probes have found.
"""

from collections.abc import Callable
from typing import Final, final

import msgspec
import trio

from broker_trio.broker.failover.survey import FRESH_S
from broker_trio.model.pair import AGE_MS_MAX, ProbeReport
from broker_trio.runtime.addresses.probes import RETRY_S, PortProbe
from broker_trio.runtime.seams import Clock, Network

PROBE_S: Final = 2.0


@final
class Reachability:
    """Probes the other replica while `is_needed`, and ages the reports of nameservers."""

    def __init__(
        self, peer: str, network: Network, clock: Clock, is_needed: Callable[[], bool]
    ) -> None:
        self._probe = PortProbe(peer, network, clock)
        self._clock = clock
        self._is_needed = is_needed
        self._reports: dict[str, tuple[float, ProbeReport]] = {}

    async def run(self) -> None:
        """Probe until cancelled."""
        while True:
            await trio.sleep(
                RETRY_S if self._probe.is_failing(self._clock.monotonic()) else PROBE_S
            )
            if self._is_needed():
                await self._probe.probe()

    def peer_unreachable_s(self, now: float) -> float:
        """Return for how long all probes of the other replica have failed; below 0 if none has."""
        return self._probe.report(now).failing_ms / 1_000

    def note_report(self, nameserver: str, report: ProbeReport) -> None:
        self._reports[nameserver] = (self._clock.monotonic(), report)

    def list_reports(self, now: float) -> tuple[ProbeReport, ...]:
        """Return the fresh reports of nameservers, with their ages as of now."""
        return tuple(
            _add_age(report, now - at)
            for at, report in self._reports.values()
            if now - at < FRESH_S
        )


def _add_age(report: ProbeReport, seconds: float) -> ProbeReport:
    probed_ms = min(report.master.probed_ms + int(seconds * 1_000), AGE_MS_MAX)
    master = msgspec.structs.replace(report.master, probed_ms=probed_ms)
    return msgspec.structs.replace(report, master=master)

"""Delays the clean stop of a replica while clients with an old route still use it.

Under automatic failover, a master that is asked to stop first switches over to its slave. Clients
learn of that only when they refresh their routes, so the former master stays up and forwards their
requests. `BrokerApp` awaits `Draining.wait` before it goes on with the stop.
"""

from typing import Final, final

import structlog
import trio

from broker_trio.broker.counters import BrokerStats
from broker_trio.broker.failover.autopilot import Autopilot
from broker_trio.broker.forwarding.consumers import ConsumerForwarder
from broker_trio.broker.forwarding.forwarder import POLL_S, SendForwarder
from broker_trio.broker.forwarding.held import HOLD_S
from broker_trio.broker.pair.machine import NEVER
from broker_trio.runtime.seams import Clock

QUIET_S: Final = 5.0
DRAIN_S_MAX: Final = 33.0  # A Java client asks for its routes every 30 s.
LEAVE_S_MAX: Final = 40.0  # the whole stop: the switchover, the draining and the last queued sends
SAMPLE_S: Final = 1.0

log = structlog.get_logger()


@final
class Draining:
    """Knows when a client last sent to this replica, or committed there as at a master."""

    def __init__(
        self,
        send_forwarder: SendForwarder,
        consumers: ConsumerForwarder,
        autopilot: Autopilot,
        stats: BrokerStats,
        clock: Clock,
    ) -> None:
        self._send_forwarder = send_forwarder
        self._consumers = consumers
        self._autopilot = autopilot
        self._stats = stats
        self._clock = clock
        self._puts = 0
        self._put_at = NEVER
        autopilot.attach(self)

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Sample the count of stored sends until cancelled, so that no send must note its time."""
        task_status.started()
        while True:
            await trio.sleep(SAMPLE_S)
            self._sample_puts()

    def _sample_puts(self) -> None:
        if self._puts != self._stats.totals.puts:
            self._puts = self._stats.totals.puts
            self._put_at = self._clock.monotonic()

    def is_needed(self) -> bool:
        """Return whether clients used this replica lately, and it has a master to forward to.

        The autopilot, which runs automatic failover, knows the state of that master (the peer).
        """
        now = self._clock.monotonic()
        found = self._autopilot.describe_situation(now)
        has_master = not found.leads and not found.peer_refuses and found.master_lost_s < HOLD_S
        used_at = max(self._put_at, self._send_forwarder.used_at, self._consumers.used_at)
        is_used = now - used_at < QUIET_S
        return found.peer_is_auto and has_master and is_used

    async def wait(self) -> None:
        """Wait until clients stop using this replica or no master is left, then stop forwarding.

        The wait lasts at most `DRAIN_S_MAX`, by when every client has renewed its route.
        """
        self._sample_puts()
        if self.is_needed():
            log.info("pair.passing_on", until_quiet_s=QUIET_S, at_most_s=DRAIN_S_MAX)
        with trio.move_on_after(DRAIN_S_MAX):
            while self.is_needed():  # noqa: ASYNC110 -- it ends by the absence of events
                await trio.sleep(POLL_S)
        await self._send_forwarder.close()

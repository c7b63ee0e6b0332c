"""Measures how far a broker is behind with the sends that it has taken, so that senders wait.

A send that was taken from its connection waits in one of four places, each of which has a limit:

    unconfirmed   for its fsync, or for the slave's ack
    unflushed     for the disk; with ASYNC_FLUSH it has its response by then
    forwarded     for a master, at a replica that may not write
    waiting       for its lite topic, or for the search of its first copy

A send that met such a limit would be refused, and most clients do not repeat it. So the scheduler
acts long before that: it leaves further sends in their connections, those of heavy senders first.
"""

from typing import Final, final

import trio

from broker_trio.broker.produce.waiting_sends import WaitingSends
from broker_trio.broker.role import BrokerRole
from broker_trio.store.config import StoreConfig
from broker_trio.store.store import Store

CONGESTED_AFTER_S: Final = 0.025
CONGESTED_SENDS: Final = 256
CONGESTED_BYTES: Final = 4 << 20
"""Heavy senders wait once 256 sends or 4 MiB are unconfirmed, the oldest for 25 ms."""
FULLY_CONGESTED: Final = 4  # At four times these thresholds, only previously idle senders go on.

QUEUE_SLOWS_AT: Final = 0.05
QUEUE_STOPS_AT: Final = 0.4  # The rest leaves room for one more round with the largest frame.
UNFLUSHED_SLOWS_AT: Final = 0.6  # A flush has begun at half of the limit.
UNFLUSHED_STOPS_AT: Final = 0.85
"""The shares of a limit at which heavy senders begin to wait, and at which all senders do."""


def _scale(fill: float, slows_at: float, stops_at: float) -> float:
    """Return 0 up to `slows_at`, and more than 1 beyond `stops_at`."""
    return max(fill - slows_at, 0.0) / (stops_at - slows_at)


@final
class Congestion:
    """Computes one measure of back pressure from the four places where sends wait."""

    def __init__(
        self, store: Store, config: StoreConfig, role: BrokerRole, waiting: WaitingSends
    ) -> None:
        self._store = store
        self._unflushed_bytes_max = config.unflushed_bytes_max
        self._flush_timeout_s = config.flush_timeout_ms / 1_000
        self._role = role
        self._waiting = waiting

    @property
    def _unflushed_fill(self) -> float:
        return self._store.log.unflushed_bytes / self._unflushed_bytes_max

    def measure(self) -> float:
        """Return the congestion for the scheduler: the higher it is, the more senders wait.

        At 0 no sender waits, at 1 only previously idle ones go on, and above 1 none does.
        """
        congestion = self._measure_unconfirmed()
        unflushed = self._unflushed_fill
        if unflushed > UNFLUSHED_SLOWS_AT and not self.is_disk_overdue():
            congestion = max(congestion, _scale(unflushed, UNFLUSHED_SLOWS_AT, UNFLUSHED_STOPS_AT))
        forwarding = self._role.forwarding
        if forwarding is not None and forwarding.is_queueing:
            congestion = max(congestion, _scale(forwarding.fill, QUEUE_SLOWS_AT, QUEUE_STOPS_AT))
        if self._waiting.waiting_count:
            fill = self._waiting.fill
            congestion = max(congestion, _scale(fill, QUEUE_SLOWS_AT, QUEUE_STOPS_AT))
        return congestion

    def is_disk_overdue(self) -> bool:
        """Return whether much is unflushed, and the running fsync has passed its timeout.

        The disk may hang for good, so waiting is now worse than a refusal at the limit, after which
        a client can try another broker.
        """
        if self._unflushed_fill <= UNFLUSHED_SLOWS_AT:
            return False
        return self._store.flush_running_s >= self._flush_timeout_s

    def count_refused(self) -> int:
        """Return the number of sends that a full queue has refused despite the back pressure."""
        count = self._waiting.refused_full
        if self._role.acks is not None:
            count += self._role.acks.refused_busy
        if self._role.forwarding is not None:
            count += self._role.forwarding.refused_full
        return count

    def _measure_unconfirmed(self) -> float:
        """Return 0 to 1 for the sends that wait for their fsync or, in a pair, for the slave.

        It is 0 unless they are many or large, and the oldest has waited `CONGESTED_AFTER_S`.
        """
        acks = self._role.acks  # None on a single broker
        store = self._store
        count = store.flush_waiting_count if acks is None else acks.waiting_count
        if not count:
            return 0.0
        size = store.log.max_offset - store.confirm_offset
        if count < CONGESTED_SENDS and size < CONGESTED_BYTES:
            return 0.0
        waited_s = (
            store.flush_oldest_wait_s if acks is None else acks.oldest_wait_s(trio.current_time())
        )
        if waited_s < CONGESTED_AFTER_S:
            return 0.0
        excess = max(count / CONGESTED_SENDS, size / CONGESTED_BYTES)
        return min(excess / FULLY_CONGESTED, 1.0)

"""Counts connections, bytes and responses; metrics/ reads the counters when it is scraped."""

from bisect import bisect_left
from typing import Final

from broker_trio.model.errors import RemoteProtocolError, TooLarge

LATENCY_BOUNDS_S: Final = (
    0.0005, 0.001, 0.0025, 0.003, 0.005, 0.007, 0.01, 0.025, 0.05, 0.1, 0.2, 0.5, 1.0, 2.0, 3.0,
    4.0, 5.0, 10.0,
)  # fmt: skip
"""The upper bounds of the buckets; one more has the rest. They are the union of the bounds of
RocketMQ's rpc latency and of our own metric, so that each response is counted once for both."""


class CodeStats:
    """The responses with one pair of request code and response code."""

    __slots__ = ("buckets", "count", "sum_s")

    def __init__(self) -> None:
        self.count = 0
        self.sum_s = 0.0
        self.buckets = [0] * (len(LATENCY_BOUNDS_S) + 1)


class RemotingStats:
    """The counters and gauges of one server's connections."""

    def __init__(self) -> None:
        self.connections = 0  # gauge
        self.buffered_bytes = 0  # gauge: unfinished frames
        self.outbound_bytes = 0  # gauge: responses that were not sent yet
        self.parked = 0  # gauge: requests waiting for a flush or a message
        # gauges: requests that became tasks, by processor (a family such as send, pull or admin)
        self.waiting: dict[str, int] = {}
        self.queued_bytes = 0  # gauge: requests that were read and are not handled yet
        self.accepted = 0
        self.bytes_in = 0
        self.bytes_out = 0
        self.frames_in = 0
        self.protocol_errors: dict[str, int] = {}
        self.refused: dict[str, int] = {}  # connections, by the limit that was reached
        self.by_code: dict[tuple[int, int, bool], CodeStats] = {}

    def answered(
        self,
        request_code: int,
        response_code: int,
        seconds: float,
        *,
        parked: bool = False,
        count: int = 1,
    ) -> None:
        """Count responses that took equally long. `parked`: they waited for a flush or a message.

        Peers may send any request code. Unknown ones get the response code 3 (not supported), and
        share the entry (-1, 3, False), so that the table is bounded.
        """
        key = (request_code, response_code, parked)
        stats = self.by_code.get(key)
        if stats is None:
            if response_code == 3:
                key = (-1, 3, False)
            stats = self.by_code.setdefault(key, CodeStats())
        stats.count += count
        stats.sum_s += seconds * count
        stats.buckets[bisect_left(LATENCY_BOUNDS_S, seconds)] += count

    def wait(self, processor: str, change: int) -> None:
        """Count a request that begins (1) or ends (-1) to wait in a task."""
        self.waiting[processor] = self.waiting.get(processor, 0) + change

    def protocol_error(self, error: RemoteProtocolError) -> None:
        """Count a closed connection by the kind of its error."""
        self.count_error("too_large" if isinstance(error, TooLarge) else "malformed")

    def count_error(self, kind: str) -> None:
        self.protocol_errors[kind] = self.protocol_errors.get(kind, 0) + 1

    def refuse(self, reason: str) -> None:
        """Count a connection that was refused. Refused requests are counted by their responses."""
        self.refused[reason] = self.refused.get(reason, 0) + 1

"""Counts the canary's probes of one way into the cluster, and logs when their result changes.

A new cause of failure counts as a change too.
"""

from collections.abc import Iterator
from typing import Final, Literal, final, get_args

import structlog

from broker_trio.canary.paths import ClientPath
from broker_trio.metrics.collector import Sample, sample
from broker_trio.metrics.families_canary import PROBE_SECONDS
from broker_trio.runtime.histogram import Histogram

ProbeResult = Literal["ok", "failed", "unsupported"]
NEW_CAUSE_S: Final = 10.0  # A cause may differ at each probe, so it is logged only this often.

log = structlog.get_logger("canary")


@final
class PathStats:
    """The figures of one path. Times are seconds of the monotonic clock."""

    def __init__(self, path: ClientPath, interval_s: float) -> None:
        self.address = ""
        self.result: ProbeResult | None = None
        self.counts: dict[ProbeResult, int] = dict.fromkeys(get_args(ProbeResult), 0)
        self._seconds = dict.fromkeys(self.counts, 0.0)
        self._path = path
        self._interval_s = interval_s
        self._latency = Histogram(PROBE_SECONDS)
        self._result_since = 0.0
        self._logged_cause = ""
        self._logged_at = 0.0

    def record_probe(self, result: ProbeResult, cause: str, *, began: float, ended: float) -> None:
        self.counts[result] += 1
        # Count time as well: probes that time out run less often, so counts understate an outage.
        self._seconds[result] += max(ended - began, self._interval_s)
        if result == "ok":
            self._latency.observe(ended - began)
        if result != self.result:
            self.result = result
            self._result_since = began
            self._log_change(cause, ended)
        elif cause != self._logged_cause and ended - self._logged_at >= NEW_CAUSE_S:
            self._log_change(cause, ended)

    def _log_change(self, cause: str, now: float) -> None:
        self._logged_cause = cause
        self._logged_at = now
        fields = {"path": self._path.kind, "broker": self._path.broker_name, "target": self.address}
        if self.result == "ok":
            log.info("canary.path_works", **fields)
        elif self.result == "failed":
            log.warning("canary.path_fails", **fields, cause=cause)
        else:
            log.warning("canary.path_unsupported", **fields, cause=cause)

    def samples(self, now: float) -> Iterator[Sample]:
        """Yield the path's metrics. The gauge appears only if the last probe worked or failed."""
        path = self._path
        for result, seconds in self._seconds.items():
            yield sample("brokertrio_canary_probes_total", self.counts[result], *path, result)
            yield sample("brokertrio_canary_probed_seconds_total", seconds, *path, result)
        yield sample("brokertrio_canary_latency_seconds", self._latency, *path)
        if self.result in ("ok", "failed"):
            failing_s = now - self._result_since if self.result == "failed" else 0.0
            yield sample("brokertrio_canary_failing_seconds", failing_s, *path, self.address)

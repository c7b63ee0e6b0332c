"""Turns the nameserver's counters and tables into samples for its metrics page."""

import sys
from collections.abc import Iterator
from typing import final

import trio

from broker_trio import __version__
from broker_trio.access.control import AccessControl
from broker_trio.metrics.collector import Sample, sample
from broker_trio.model.codes import ResponseCode
from broker_trio.namesrv.pairs.epoch_service import EpochService
from broker_trio.namesrv.routes import views
from broker_trio.namesrv.routes.table import RouteTable
from broker_trio.namesrv.stats import NameserverStats
from broker_trio.remoting.stats import RemotingStats
from broker_trio.runtime.pauses.loop_lag import LoopLag
from broker_trio.runtime.pauses.steps import longest_steps
from broker_trio.runtime.seams import Clock


@final
class NameserverSource:
    """A source for `MetricsCollector`. It walks copies, as tables change between two samples."""

    def __init__(
        self,
        clock: Clock,
        table: RouteTable,
        stats: NameserverStats,
        remoting: RemotingStats,
        loop_lag: LoopLag,
        *,
        access: AccessControl,
        insecure: bool = False,
        epoch_service: EpochService | None = None,
    ) -> None:
        self._clock = clock
        self._table = table
        self._stats = stats
        self._remoting = remoting
        self._loop_lag = loop_lag
        self._insecure = insecure
        self._epoch_service = epoch_service
        self.ready = False
        self._access = access

    def __call__(self) -> Iterator[Sample]:
        yield sample("brokertrio_ready", float(self.ready and not self._access.not_ready))
        yield from self._process()
        yield from self._routes()
        yield from self._records()

    def _process(self) -> Iterator[Sample]:
        python = ".".join(map(str, sys.version_info[:3]))
        yield sample("brokertrio_build_info", 1.0, __version__, python, trio.__version__)
        yield sample("brokertrio_insecure", float(self._insecure))
        stats = self._remoting
        yield sample("brokertrio_connections", stats.connections)
        yield sample("brokertrio_connections_accepted_total", stats.accepted)
        for kind, count in list(stats.protocol_errors.items()):
            yield sample("brokertrio_protocol_errors_total", count, kind)
        for reason, count in list(stats.refused.items()):
            yield sample("brokertrio_connections_refused_total", count, reason)
        for reason, code in (
            ("flow_control", ResponseCode.SYSTEM_BUSY),
            ("unsupported", ResponseCode.REQUEST_CODE_NOT_SUPPORTED),
        ):
            counts = [one.count for key, one in stats.by_code.items() if key[1] == code]
            yield sample("brokertrio_ns_requests_rejected_total", sum(counts), reason)
        yield sample("brokertrio_network_bytes_total", stats.bytes_in, "in")
        yield sample("brokertrio_network_bytes_total", stats.bytes_out, "out")
        yield sample("brokertrio_event_loop_lag_seconds", self._loop_lag.delays)
        for task, seconds in longest_steps():
            yield sample("brokertrio_event_loop_longest_step_seconds", seconds, task)

    def _routes(self) -> Iterator[Sample]:
        table = self._table
        stats = self._stats
        yield sample("brokertrio_ns_topics", len(table.topics))
        yield sample("brokertrio_ns_route_cache_bytes", self._stats.route_cache_bytes)
        yield sample("brokertrio_ns_route_fingerprint", table.fingerprint)
        for result, count in stats.registrations.items():
            yield sample("brokertrio_ns_registrations_total", count, result)
        yield sample("brokertrio_ns_route_requests_total", stats.route_found, "found")
        yield sample("brokertrio_ns_route_requests_total", stats.route_not_found, "not_found")
        yield sample("brokertrio_ns_route_duration_seconds", stats.route_duration)
        # Expose 0 before the first loss: Prometheus sees no increase in a series that begins at 1.
        none_yet = {live.broker_name: 0 for live in table.live}
        for name, count in (none_yet | stats.expirations).items():
            yield sample("brokertrio_ns_expirations_total", count, name)
        for (cluster, role), count in views.broker_counts(table).items():
            yield sample("brokertrio_ns_brokers", count, cluster, role)
        for name in sorted(table.wiped):
            yield sample("brokertrio_ns_write_wiped", 1.0, name)
        yield from self._heartbeats()

    def _records(self) -> Iterator[Sample]:
        """The epoch records of pairs that this nameserver keeps."""
        if self._epoch_service is None:
            return
        known = self._epoch_service.epoch_table.state
        yield sample("brokertrio_ns_witness_forgot", float(known is None))
        if known is not None:
            for name, record in list(known.records.items()):
                yield sample("brokertrio_ns_record_epoch", record.epoch.counter, name)
                if (probes := self._epoch_service.report_probes(name)) is not None:
                    lost_s = probes.master.failing_ms / 1_000 if probes.master.is_lost else 0.0
                    yield sample("brokertrio_ns_master_unreachable_seconds", lost_s, name)
                yield sample("brokertrio_ns_record_members", len(record.members), name)

    def _heartbeats(self) -> Iterator[Sample]:
        """Times of the last heartbeats: monotonic in the table, seconds since 1970 on the page."""
        began = self._clock.wall_ms() / 1_000 - self._clock.monotonic()
        family = "brokertrio_ns_broker_last_heartbeat_timestamp_seconds"
        heard: dict[tuple[str, str], float] = {}
        for live in self._table.live:
            key = (live.broker_name, str(live.broker_id))
            heard[key] = max(heard.get(key, 0.0), began + live.last_update)
        for (name, broker_id), when in heard.items():
            yield sample(family, when, name, broker_id)

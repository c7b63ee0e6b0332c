"""Lists the metric families of the nameserver, and those that all servers share.

RocketMQ's nameserver has no metrics. Nameservers never talk to each other, so only the fingerprint
of their route tables shows that two of them hand out different routes.
"""

from typing import Final

from broker_trio.metrics.families import (
    BOTH,
    CANARY,
    NAMESERVER,
    SERVERS,
    FamilyStatus,
    counter,
    gauge,
    histogram,
    table,
)
from broker_trio.runtime.histogram import PUT_SECONDS
from broker_trio.runtime.pauses.loop_lag import BOUNDS_S as LOOP_LAG_SECONDS

# fmt: off
_SHARED_NOW: Final = table(
    gauge("brokertrio_build_info",
        "Always 1; the labels give the versions.", "version python trio"),
    gauge("brokertrio_ready", "1 while the process serves requests."),
    gauge("brokertrio_connections", "Open client connections."),
    counter("brokertrio_connections_accepted_total", "Connections accepted since the start."),
    counter("brokertrio_protocol_errors_total",
        "Connections closed because the peer violated the protocol or a limit.",
        "kind", "malformed too_large first_frame slow_frame stalled idle"),
    counter("brokertrio_connections_refused_total",
        "Connections refused, by the limit that was reached.",
        "reason", "connections connections_per_address not_a_balancer proxy_headers"),
    counter("brokertrio_network_bytes_total",
        "Bytes of remoting traffic; on a proxy, of gRPC.", "direction", "in out"),
    histogram("brokertrio_event_loop_lag_seconds",
        "How late timers of the event loop fire.", buckets=LOOP_LAG_SECONDS),
    gauge("brokertrio_event_loop_longest_step_seconds",
        "Longest CPU time for which a task blocked the event loop in the last 1 to 2 minutes, "
        "for the five worst tasks; up to 1 ms too high.", "task"),
    gauge("brokertrio_insecure",
        "1 if allow_insecure_listen permits clients without authentication and TLS."),
    roles=SERVERS,
)

_OF_THE_COLLECTOR: Final = table(
    gauge("brokertrio_metrics_series", "Series that the previous scrape exposed."),
    counter("brokertrio_metrics_dropped_series_total",
        "Series not exposed because there are too many."),
    roles=SERVERS | CANARY,
)

_SHARED_LATER: Final = table(
    gauge("brokertrio_config_last_reload_success",
        "1 if the last reload of the configuration succeeded."),
    gauge("brokertrio_config_last_reload_timestamp_seconds",
        "When the configuration was last reloaded."),
    roles=BOTH, status=FamilyStatus.LATER,
)

SHARED_FAMILIES: Final = (*_SHARED_NOW, *_OF_THE_COLLECTOR, *_SHARED_LATER)

NAMESERVER_FAMILIES: Final = table(
    gauge("brokertrio_ns_brokers", "Brokers registered now.", "broker_cluster role"),
    gauge("brokertrio_ns_topics", "Topics in the route table."),
    gauge("brokertrio_ns_broker_last_heartbeat_timestamp_seconds",
        "Time of each broker's last heartbeat.", "broker_name broker_id"),
    counter("brokertrio_ns_registrations_total",
        "Broker registrations by result.", "result", "new refresh unchanged rejected"),
    counter("brokertrio_ns_expirations_total",
        "Brokers removed because their heartbeats stopped or their connection closed.",
        "broker_name"),
    counter("brokertrio_ns_requests_rejected_total",
        "Requests rejected with SYSTEM_BUSY at a limit, or because their code is unsupported.",
        "reason", "flow_control unsupported"),
    counter("brokertrio_ns_route_requests_total",
        "Route requests by result.", "result", "found not_found"),
    histogram("brokertrio_ns_route_duration_seconds",
        "Time to respond to a route request.", buckets=PUT_SECONDS),
    gauge("brokertrio_ns_route_cache_bytes",
        "Size of the LRU cache of route responses, which is limited to 32 MiB."),
    gauge("brokertrio_ns_route_fingerprint",
        "48-bit hash of the route table; equal on nameservers that agree."),
    gauge("brokertrio_ns_witness_forgot",
        "1 while this nameserver has lost its data on pairs and renews no master's lease."),
    gauge("brokertrio_ns_record_epoch",
        "A pair's epoch, as this nameserver knows it.", "broker_name"),
    gauge("brokertrio_ns_record_members",
        "A pair's in-sync replicas, as this nameserver knows them; 1 means degraded.",
        "broker_name"),
    gauge("brokertrio_ns_master_unreachable_seconds",
        "How long this nameserver has been unable to connect to a master that still contacts it; "
        "0 if it can connect, or never could.", "broker_name"),
    gauge("brokertrio_ns_write_wiped",
        "1 while a broker is drained: an operator has removed its write permission.",
        "broker_name"),
    roles=NAMESERVER,
)

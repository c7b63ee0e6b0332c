"""Lists the metric families of the gRPC proxy. Those without `worker` sum all workers."""

from typing import Final

from broker_trio.metrics.families import PROXY, counter, gauge, histogram, table
from broker_trio.runtime.histogram import PUT_SECONDS

WORKER_CPU: Final = "brokertrio_proxy_worker_cpu_seconds_total"

# fmt: off
PROXY_FAMILIES: Final = table(
    counter("brokertrio_proxy_calls_total",
        "Finished gRPC calls by status: 20000 is success, 40401 an empty receive, `reset` "
        "cancelled by the client, `grpc_N` an unreadable request.", "method code",
        "SendMessage/20000 SendMessage/42900 SendMessage/50001 SendMessage/50400"),
    histogram("brokertrio_proxy_call_duration_seconds",
        "Response time of gRPC calls, except ReceiveMessage and Telemetry.",
        "method", "SendMessage", buckets=PUT_SECONDS),
    gauge("brokertrio_proxy_open_calls",
        "Open calls, limited by grpc.calls_max.", "method", "ReceiveMessage Telemetry"),
    counter("brokertrio_proxy_messages_total",
        "Messages stored for producers (in) and delivered to consumers (out).",
        "direction", "in out"),
    gauge("brokertrio_proxy_clients",
        "Clients connected to this proxy.", "type", "producer consumer"),
    gauge("brokertrio_proxy_calls_waiting_for_master",
        "Calls waiting for their broker to have a master, as during a failover."),
    gauge("brokertrio_proxy_doubted_sends",
        "Sends that may be stored although their clients have had no success, and whose repeats "
        "would be marked."),
    gauge("brokertrio_proxy_nameservers_reachable", "1 while at least one nameserver responds."),
    gauge("brokertrio_proxy_buffered_bytes",
        "Bytes in use, limited by grpc.buffered_bytes_max and grpc.working_bytes_max.",
        "kind", "buffered working"),
    gauge("brokertrio_proxy_workers", "Running worker processes."),
    counter(WORKER_CPU,
        "CPU time of each worker, numbered from 1. A worker can use one core.", "worker"),
    counter("brokertrio_proxy_worker_restarts_total", "Restarts of worker processes."),
    roles=PROXY,
)
# fmt: on

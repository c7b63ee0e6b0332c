"""Lists the metric families of the gRPC proxy. Those without `worker` sum all workers."""

from typing import Final

from broker_trio.metrics.families import PROXY, counter, gauge, histogram, table
from broker_trio.runtime.histogram import PUT_SECONDS

# fmt: off
PROXY_FAMILIES: Final = table(
    counter("brokertrio_proxy_calls_total",
        "Finished calls by their status: 20000 is success, 40401 an empty receive, `reset` a call "
        "that its client gave up, and `grpc_N` a request that could not be read.", "method code",
        "SendMessage/20000 SendMessage/42900 SendMessage/50001 SendMessage/50400"),
    histogram("brokertrio_proxy_call_duration_seconds",
        "Time from a call's headers to its response, but for ReceiveMessage and Telemetry.",
        "method", "SendMessage", buckets=PUT_SECONDS),
    gauge("brokertrio_proxy_open_calls",
        "Calls that count against grpc.calls_max.", "method", "ReceiveMessage Telemetry"),
    counter("brokertrio_proxy_messages_total",
        "Messages that producers have stored (in) and consumers have received (out).",
        "direction", "in out"),
    gauge("brokertrio_proxy_clients",
        "Clients that the proxy names to the masters.", "type", "producer consumer"),
    gauge("brokertrio_proxy_calls_waiting_for_master",
        "Requests that wait because their broker has no master that serves them."),
    gauge("brokertrio_proxy_nameservers_reachable", "1 while at least one nameserver responds."),
    gauge("brokertrio_proxy_buffered_bytes",
        "Bytes that count against grpc.buffered_bytes_max and grpc.working_bytes_max.",
        "kind", "buffered working"),
    gauge("brokertrio_proxy_workers", "Worker processes that are running."),
    counter("brokertrio_proxy_worker_cpu_seconds_total",
        "CPU time of each worker, numbered from 1. A worker can use one core.", "worker"),
    counter("brokertrio_proxy_worker_restarts_total", "Workers that were started again."),
    roles=PROXY,
)
# fmt: on

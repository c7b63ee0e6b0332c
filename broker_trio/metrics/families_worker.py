"""Lists the metric families of workers: the handlers that `broker-trio worker` runs."""

from typing import Final

from broker_trio.metrics.families import WORKER, counter, gauge, histogram, table

HANDLER_SECONDS: Final = (0.001, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10, 60, 300)

# fmt: off
WORKER_FAMILIES: Final = table(
    gauge("brokertrio_worker_ready", "1 while the worker's /readyz responds with 200."),
    counter("brokertrio_worker_handled_total",
        "Messages that a handler acknowledged.", "consumer_group topic"),
    counter("brokertrio_worker_failed_total",
        "Failed attempts: `retry` if the handler raised, timed out or asked for one, `rejected` "
        "if it rejected the message or the payload was invalid.", "consumer_group topic outcome"),
    gauge("brokertrio_worker_in_flight_messages",
        "Messages being handled.", "consumer_group topic"),
    histogram("brokertrio_worker_handler_duration_seconds",
        "Time to decode and handle a message.", "consumer_group topic", buckets=HANDLER_SECONDS),
    roles=WORKER, identity=(),
)
# fmt: on

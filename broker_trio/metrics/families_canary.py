"""Lists the metric families of the canary, a process that probes the cluster like a client.

canary/ defines a path and a probe.
"""

from typing import Final

from broker_trio.metrics.families import CANARY, counter, gauge, histogram, table

PROBE_SECONDS: Final = (0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5)
PATH: Final = "path broker_name proxy"

# fmt: off
CANARY_FAMILIES: Final = table(
    counter("brokertrio_canary_probes_total",
        "Probes by `path` (`nameservers`, `direct`, `pair_address`, `proxy`) and `result`: `ok`, "
        "`failed`, or `unsupported` while no broker of broker_trio is registered.",
        f"{PATH} result"),
    histogram("brokertrio_canary_latency_seconds",
        "Time for a successful probe to send a message and consume it.",
        PATH, buckets=PROBE_SECONDS),
    gauge("brokertrio_canary_failing_seconds",
        "How long all probes of a path have failed; 0 after a success.", f"{PATH} target"),
    counter("brokertrio_canary_probed_seconds_total",
        "Time from each probe to the next, by result; ok gives a path's uptime.", f"{PATH} result"),
    gauge("brokertrio_canary_paths",
        "Paths to brokers: `probed`, or `dropped` as too many.", "state"),
    roles=CANARY,
)
# fmt: on

"""Adds the overview dashboard's first row: availability and latency as the canary sees them.

broker_trio/canary/ defines a path and a probe. The path `nameservers` only asks for routes, so it
does not count for availability and latency.

Each call such as `board.graph` adds a Grafana panel. `q(expr, legend)` makes its query, in which
`[c]` becomes the label matcher of the chosen cluster. `steps(GREEN, (1, RED))` are thresholds:
green, and red from 1 on.
"""

from grafana.src.dashboards.builder import AMBER, BLUE, GREEN, RATE, RED, Dashboard, q, steps

WORKING = 'brokertrio_canary_probed_seconds_total{[c],path!="nameservers",result="ok"}'
PROBED = 'brokertrio_canary_probed_seconds_total{[c],path!="nameservers"}'
LATENCY = 'brokertrio_canary_latency_seconds_bucket{[c],path!="nameservers"}'
DOWN = 'label_replace(up{[c],node_type="canary"} == 0, "result", "down", "", "")'
HEIGHT = 9  # A lower panel cuts off the third line of its legend.


def add_canary(board: Dashboard) -> None:
    """Add the row. Without a canary its panels stay empty, since a default would look measured."""
    board.row("What clients see")
    board.stat(
        "Availability",
        "Share of the shown time in which the canary could send and consume, over all its paths. Needs a canary.",
        q(f"sum(increase({WORKING}[$__range])) / sum(increase({PROBED}[$__range]))"),
        unit="percentunit", thresholds=steps(RED, (0.99, AMBER), (0.999, GREEN)), width=4, height=HEIGHT,
    )  # fmt: skip
    board.graph(
        "Round trip, p99",
        "Time until the canary has sent a message and consumed it, by path.",
        q(f"histogram_quantile(0.99, sum by (le, path) (rate({LATENCY}{RATE})))", "{{path}}"),
        unit="s", width=6, height=HEIGHT,
    )  # fmt: skip
    board.graph(
        "Failing paths",
        "For how long every probe of a path has failed. A failover is a short spike.",
        q("max by (path, broker_name, proxy) (brokertrio_canary_failing_seconds{[c]})", "{{path}} {{broker_name}} {{proxy}}"),
        unit="s", width=7, height=HEIGHT,
    )  # fmt: skip
    # Areas of thresholds would be red on the default axis of a line at 0, and green as it rises.
    board.colour_by_highest(steps(GREEN, (0.001, RED)))
    board.graph(
        "Probes",
        "Probes per second of each canary: one for each path that works. A canary that cannot be scraped is `down`, at 0.",
        q(f"sum by (node_id, result) (rate(brokertrio_canary_probes_total{{[c]}}{RATE})) or {DOWN}", "{{node_id}} {{result}}"),
        unit="ops", width=7, height=HEIGHT,
    )  # fmt: skip
    board.colour_by_name({".* ok": GREEN, ".* (failed|down)": RED, ".* unsupported": BLUE})

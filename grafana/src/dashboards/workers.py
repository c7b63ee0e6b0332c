"""Adds the row on Python workers to the dashboard of topics and groups.

A *worker* is a consumer process, `broker-trio worker`, that runs an application's message handlers.

`board.graph` adds a Grafana panel. `q(expr, legend)` makes its query, in which `[c]` becomes the
label matcher of the chosen cluster. `OR_NONE` draws a line at 0 if no worker is scraped.
"""

from grafana.src.dashboards.builder import RATE, Dashboard, or_none, q

OF = '[c],topic=~"$topic",consumer_group=~"$group"'
BY = "consumer_group, topic"
LEGEND = "{{consumer_group}} {{topic}}"
OR_NONE = or_none("consumer_group", "no workers")


def add_workers(board: Dashboard) -> None:
    board.row("Workers")
    board.graph(
        "Handled by workers",
        "Messages per second that handlers of broker-trio worker acknowledged. Needs a scrape of the workers' --http port.",
        q(f"sum by ({BY}) (rate(brokertrio_worker_handled_total{{{OF}}}{RATE}))" + OR_NONE, LEGEND),
        unit="mps", width=6,
    )  # fmt: skip
    board.graph(
        "Failed in workers",
        "Failed attempts per second: to be retried, or rejected as dead letters.",
        q(f"sum by ({BY}, outcome) (rate(brokertrio_worker_failed_total{{{OF}}}{RATE}))" + OR_NONE, LEGEND + " {{outcome}}"),
        unit="mps", width=6,
    )  # fmt: skip
    board.graph(
        "Handler duration, p99",
        "Time to decode and handle a message.",
        q(f"histogram_quantile(0.99, sum by (le, {BY}) (rate(brokertrio_worker_handler_duration_seconds_bucket{{{OF}}}{RATE})))" + OR_NONE, LEGEND),
        unit="s", width=6,
    )  # fmt: skip
    board.graph(
        "In handlers",
        "Messages that handlers have now. At the group's concurrency in every process, add workers.",
        q(f"sum by ({BY}) (brokertrio_worker_in_flight_messages{{{OF}}})" + OR_NONE, LEGEND),
        width=6,
    )  # fmt: skip

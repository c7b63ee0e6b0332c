"""Adds the rows on scrapes and on Prometheus itself to the dashboard of hosts.

`board.graph` and `board.timeline` add a Grafana panel with a title, a description and queries.
`q(expr, legend)` makes a query, in which `[c]` becomes the label matcher of the chosen cluster.
`states(down=(0, RED))` shows the value 0 as a red "down".
"""

from grafana.src.dashboards.builder import GREEN, RATE, RED, Dashboard, q, states


def add_monitoring(board: Dashboard) -> None:
    _add_scrapes(board)
    _add_prometheus(board)


def _add_scrapes(board: Dashboard) -> None:
    board.row("Scrapes")
    board.timeline(
        "Scrape targets",
        "Whether Prometheus can scrape each target.",
        q("up{[c]}", "{{job}} {{instance}}"),
        mappings=states(down=(0, RED), up=(1, GREEN)), height=8,
    )  # fmt: skip
    board.graph(
        "Scrapes in ten minutes",
        "Stored scrapes of a target, by job. Alerts need at least 10. All lines fall when Prometheus stores no samples.",
        q("max by (job) (count_over_time(up{[c]}[10m]))", "{{job}}"),
        width=6,
    )
    board.graph(
        "Dropped series",
        "Series that a server left out of its scrapes in ten minutes, because of http.series_max.",
        q("increase(brokertrio_metrics_dropped_series_total{[c]}[10m])", "{{instance}}"),
        width=6,
    )


def _add_prometheus(board: Dashboard) -> None:
    board.row("Prometheus on the cluster's monitors")
    board.graph(
        "Prometheus storage",
        "Bytes of stored samples. At the limit, prometheus_retention_size, the oldest are deleted; 0 is no limit.",
        q("prometheus_tsdb_storage_blocks_bytes{[c]}", "{{host}} blocks"),
        q("prometheus_tsdb_retention_limit_bytes{[c]}", "{{host}} limit"),
        unit="bytes", width=6,
    )  # fmt: skip
    board.timeline(
        "Prometheus configuration",
        "After a failed reload, Prometheus runs with its previous configuration and rules.",
        q("prometheus_config_last_reload_successful{[c]}", "{{host}}"),
        mappings=states(not_loaded=(0, RED), loaded=(1, GREEN)), width=6, height=8,
    )  # fmt: skip
    failures = "increase(prometheus_rule_evaluation_failures_total{[c]}[5m])"
    board.graph(
        "Failed rule evaluations",
        "Failures in five minutes, by group of rules.",
        q(f"{failures} > 0 or on (host) sum by (host) ({failures})", "{{host}} {{rule_group}}"),
        width=6,
    )
    known = "prometheus_notifications_alertmanagers_discovered{[c]}"
    board.graph(
        "Alertmanagers",
        "The Alertmanagers that each Prometheus knows, and its failed deliveries per second.",
        q(known, "{{host}} knows"),
        q(f"rate(prometheus_notifications_errors_total{{[c]}}{RATE}) or on (host) 0 * {known}", "{{host}} errors/s {{alertmanager}}"),
        width=6,
    )  # fmt: skip

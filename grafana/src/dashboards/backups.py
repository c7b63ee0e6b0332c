"""Builds the dashboard of backups: how far they are behind, and when a restore last passed.

A *shipper* beside each replica uploads the commit log to an S3 bucket, in repeated rounds. A
timestamp of 0 means never, which shows as an age of over 50 years.

`python -m grafana.src` saves the result as Grafana's JSON. `board.graph` adds a panel with a title,
a description and queries. `q(expr, legend)` makes a query, and replaces `[c]` with the label
matcher of the cluster that the viewer has chosen. `or_none` draws a named line at 0 if there is no
series.
"""

from grafana.src.dashboards.builder import CLUSTER_VARIABLE, RATE, Dashboard, PanelQuery, or_none, q

DRILL = "brokertrio_restore_drill"


def dashboard() -> Dashboard:
    board = Dashboard(
        "bt-backups",
        "Broker Trio / Backups",
        "What would be lost with both replicas, and whether the backups can be restored.",
        variables=(CLUSTER_VARIABLE,),
    )
    _add_ages(board)
    _add_shipping(board)
    _add_drills(board)
    return board


def _query_by_broker(expr: str, absent: str) -> PanelQuery:
    return q(expr + or_none("broker_name", absent), "{{broker_name}}")


def _query_age(metric: str, absent: str) -> PanelQuery:
    return _query_by_broker(f"time() - max by (broker_name) ({metric}{{[c]}})", absent)


def _query_last_pass(figure: str) -> PanelQuery:
    """Query a figure of the newest passed restore drill. Each host reports only its own."""
    newest = f"topk by (broker_name) (1, {DRILL}_success_timestamp_seconds{{[c]}})"
    return _query_by_broker(
        f"max by (broker_name) ({DRILL}_{figure}{{[c]}} and {newest})", "no pass"
    )


def _add_ages(board: Dashboard) -> None:
    board.row("Age")
    board.graph(
        "Age of the bucket's newest backup",
        "Messages that are younger than this would be lost with the site. Over 50 years means that no backup was seen there.",
        _query_age("brokertrio_backup_shipped_timestamp_seconds", "no bucket"),
        unit="s", width=8,
    )  # fmt: skip
    board.graph(
        "Age of the newest scheduled backup",
        "Time since the newest backup into a directory began. Over 50 years means that there is none.",
        _query_age("brokertrio_backup_timestamp_seconds", "no schedule"),
        unit="s", width=8,
    )  # fmt: skip
    board.graph(
        "Time since a restore passed",
        "Time since the last passed restore drill began. Over 50 years means that none has passed.",
        _query_age(f"{DRILL}_success_timestamp_seconds", "no drill"),
        unit="s", width=8,
    )  # fmt: skip


def _add_shipping(board: Dashboard) -> None:
    board.row("Shipping to the bucket")
    board.graph(
        "Log not in the bucket",
        "Bytes of the confirmed log that wait for an upload.",
        _query_by_broker("max by (broker_name) (brokertrio_backup_behind_bytes{[c]})", "no bucket"),
        unit="bytes", width=6,
    )  # fmt: skip
    board.graph(
        "Uploads",
        "Bytes per second that go to the bucket.",
        _query_by_broker(f"sum by (broker_name) (rate(brokertrio_backup_uploaded_bytes_total{{[c]}}{RATE}))", "no bucket"),
        unit="Bps", width=6,
    )  # fmt: skip
    board.graph(
        "Duration of a round",
        "How long the last round of uploads took.",
        _query_by_broker("max by (broker_name) (brokertrio_backup_round_seconds{[c]})", "no bucket"),
        unit="s", width=6,
    )  # fmt: skip
    board.graph(
        "Failed rounds",
        "Rounds that failed in the last five minutes. The journal of broker-trio-ship@ has each cause.",
        _query_by_broker("sum by (broker_name) (increase(brokertrio_backup_failures_total{[c]}[5m]))", "no bucket"),
        width=6,
    )  # fmt: skip


def _add_drills(board: Dashboard) -> None:
    board.row("Audits and restore drills")
    board.graph(
        "Failed restore drills",
        "1 while the newest restore drill of a broker has failed.",
        _query_by_broker(f"(max by (broker_name) ({DRILL}_failure_timestamp_seconds{{[c]}}) > bool max by (broker_name) ({DRILL}_success_timestamp_seconds{{[c]}}))", "no drill"),
        width=6,
    )  # fmt: skip
    board.graph(
        "Time to restore",
        "How long the last passed drill took to write the store and to start a broker on it.",
        _query_last_pass("recovery_seconds"),
        unit="s", width=6,
    )  # fmt: skip
    board.graph(
        "Age of the restored data",
        "How old the newest backup was when the last passed drill began.",
        _query_last_pass("data_age_seconds"),
        unit="s", width=6,
    )  # fmt: skip
    board.graph(
        "Problems of stored backups",
        "Above 0 while the bucket's audit or expiry fails, or a scheduled backup has a damaged manifest.",
        _query_by_broker("max by (broker_name) (brokertrio_backup_upkeep_failing{[c]} > 0 or brokertrio_backup_unreadable_manifests{[c]} > 0)", "none"),
        width=6,
    )  # fmt: skip

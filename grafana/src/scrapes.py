"""Builds parts of queries that work at any scrape interval up to a minute, and across gaps.

Alert rules use them, because they must also work in an operator's own Prometheus, whose interval we
do not choose. A *gap* is a time in which Prometheus stored no samples.
"""

from typing import Final

INTERVAL_MAX_S: Final = 60
"""Prometheus' default, and the longest interval at which all alerts work."""
TWO_SCRAPES: Final = "135s"
"""The shortest range that always holds two samples: two intervals, and 15 s for a running scrape.

Two intervals alone are too few, as Prometheus 3 leaves out a sample at the start of a range.
"""
ON_DISKS: Final = 'fstype!~"tmpfs|ramfs|overlay|squashfs"'
"""Matches the node exporter's file systems that alerts and panels watch."""
REPORTS_OLD_EVENTS: Final = (
    "A new Prometheus reports once what a server has counted since its start."
)
"""What the manual says of an alert that uses `new_within`, while Prometheus has no past samples."""


def last_minute(counter: str) -> str:
    """Return a query for the last minute's rate, or that of the last two samples if it has fewer.

    A longer range would do as well, but alerts would then page for a single refusal, and go on
    firing for longer after a fault. `and` drops the series of a process that has stopped.
    """
    return f"(rate({counter}[1m]) or irate({counter}[{TWO_SCRAPES}]) and {counter})"


def new_within(counter: str, window: str) -> str:
    """Return a query for counters that appeared above 0 within the window, which `increase` misses.

    If Prometheus stored nothing a window ago, every series looks new. So the query leaves out those
    whose value has not changed since before that gap.
    """
    unchanged = f"{counter} == last_over_time({counter}[1d] offset {window})"
    hidden_by_gap = f"{unchanged} unless on (cluster) up offset {window}"
    return f"({counter} > 0 unless {counter} offset {window} unless ({hidden_by_gap}))"

"""Builds parts of queries that work at any scrape interval up to a minute, and across gaps.

Alert rules use them, because they must also work in an operator's own Prometheus, whose interval we
do not choose. A *scrape gap* is a time in which Prometheus stored no samples. One failed scrape
makes a gap too: Prometheus ends all series of that target at once, and only `up` goes on, as 0.
"""

import re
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
JUST_MISSED: Final = f"up == 0 and idelta(up[{TWO_SCRAPES}]) < 0"
"""The targets whose last scrape failed, after one that succeeded."""
MISSED_RECORDED: Final = "cluster:up_just_missed:count"
"""Their number, recorded with the other recorded series, so that it marks the gaps in those."""


def hold_over_missed_scrape(name: str, expr: str) -> str:
    """Return an alert's expression, extended so that it goes on firing during a missed scrape.

    Otherwise the alert would resolve, wait for its `for` again, and notify a second time. Its value
    is unknown meanwhile. `keep_firing_for` would delay every resolution, and needs Prometheus 2.42.
    """
    # While the miss lies in a range, it spoils a minimum of `up`, and a rate of very few samples.
    scrapes = f"count_over_time(up[{TWO_SCRAPES}])"
    spoiled = scrapes if "min_over_time(up" in expr else f"({scrapes} <= 3)"
    missed = [JUST_MISSED, f"{spoiled} - sum_over_time(up[{TWO_SCRAPES}]) == 1"]
    # A recorded series has the gap up to one evaluation later, and again at each of its offsets.
    offsets = re.findall(r"\b\w+:\w+:\w+( offset \w+)?", expr)
    missed += [MISSED_RECORDED + offset for offset in sorted({"", *offsets}) if offsets]
    firing = f'ALERTS{{alertname="{name}",alertstate="firing"}}'
    unknown = f"NaN * sum without (alertname, alertstate, severity) ({firing})"
    return f"({expr}) or {unknown} and on (cluster) ({' or '.join(missed)})"


def latest(selector: str) -> str:
    """Return a query for series that outlast a missed scrape, where their absence would fire."""
    return f"last_over_time({selector}[{TWO_SCRAPES}])"


def last_minute(counter: str) -> str:
    """Return a query for the last minute's rate, or that of the last two samples if it has fewer.

    A longer range would do as well, but alerts would then page for a single refusal, and go on
    firing for longer after a fault. `and` drops the series of a process that has stopped.
    """
    return f"(rate({counter}[1m]) or irate({counter}[{TWO_SCRAPES}]) and {counter})"


def new_within(counter: str, window: str) -> str:
    """Return a query for counters that appeared above 0 within the window, which `increase` misses.

    If their server was not scraped a window ago, all its series look new. So the query leaves out
    those whose value has not changed since before that gap.
    """
    now = latest(counter)
    unchanged = f"{now} == last_over_time({counter}[1d] offset {window})"
    hidden_by_gap = f"{unchanged} unless on (cluster, instance) up offset {window} == 1"
    before = f"last_over_time({counter}[{TWO_SCRAPES}] offset {window})"
    return f"({now} > 0 unless {before} unless ({hidden_by_gap}))"

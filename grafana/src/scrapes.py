"""Builds rates that have a value at every scrape interval up to a minute."""

from typing import Final

INTERVAL_MAX_S: Final = 60
"""Prometheus' default, and the longest interval at which all alerts work."""
TWO_SCRAPES: Final = "135s"
"""The shortest range that always holds two samples: two intervals, and 15 s for a running scrape.

Two intervals alone are too few, as Prometheus 3 leaves out a sample at the start of a range.
"""


def last_minute(counter: str) -> str:
    """The rate over the last minute, or between the last two samples where that has only one.

    A longer range would do as well, but alerts would then page for a single refusal, and go on
    firing for longer after a fault. `and` drops the series of a process that has stopped.
    """
    return f"(rate({counter}[1m]) or irate({counter}[{TWO_SCRAPES}]) and {counter})"

"""Estimates the time that work still needs, from how fast its remainder has shrunk.

The playbooks run this file on hosts without our package, so it needs only Python 3.9.
"""

from __future__ import annotations

import math
from typing import TypedDict

WINDOW_S = 60.0
SAMPLE_S = 1.0


class WorkSample(TypedDict):
    """The remainder at one time. It is a dict because the playbooks pass samples on as JSON."""

    at_s: float
    remainder: float


class WorkMeter:
    """Estimates the time left from the last minute's `samples`, also an earlier process's."""

    def __init__(self, samples: list[WorkSample] | None = None) -> None:
        self._samples = [] if samples is None else samples

    def record(self, remainder: float, now: float) -> None:
        samples = self._samples
        if samples and now - samples[-1]["at_s"] < SAMPLE_S:
            return
        samples.append(WorkSample(at_s=now, remainder=remainder))
        while len(samples) > 2 and now - samples[1]["at_s"] >= WINDOW_S:
            del samples[0]

    def estimate_seconds(self, remainder: float, now: float) -> int | None:
        """Record the remainder, and return the time left. None means that it is not shrinking."""
        self.record(remainder, now)
        oldest = self._samples[0]
        elapsed_s = now - oldest["at_s"]
        done = oldest["remainder"] - remainder
        if elapsed_s < SAMPLE_S or done <= 0:
            return None
        rate = done / elapsed_s
        return math.ceil(remainder / rate)


def describe_time_left(seconds: int | None) -> str:
    if seconds is None:
        return "time left unknown"
    if seconds < 120:
        return f"about {seconds} s left"
    if seconds < 7_200:
        return f"about {seconds / 60:.0f} min left"
    return f"about {seconds / 3_600:.1f} h left"

"""Reads times, rates and delays from options, and writes times and durations as text.

`model/parse/times.py` reads times and durations. A rate is 10/s, 600/min, or 0.5 a second.
"""

import re
import time
from datetime import datetime
from typing import Any, Final

import click

from broker_trio.cli.common.param_type import ParamType
from broker_trio.model.parse.times import UNITS, read_duration, read_time

RATE: Final = re.compile(r"(\d+(?:\.\d+)?)(?:\s*/\s*(s|min|m|h|d))?\Z")


def now_ms() -> int:
    return time.time_ns() // 1_000_000


def parse_rate(text: str) -> float:
    """Events a second, above 0. Raises `ValueError`."""
    found = RATE.match(text.strip())
    rate = float(found[1]) / UNITS[(found[2] or "s")[0]] if found else 0.0
    if rate <= 0:
        raise ValueError(f"{text!r} is not a rate above 0: 10, 10/s, 600/min")
    return rate


class When(ParamType[int]):
    """A time option; its value is ms since 1970."""

    name = "time"

    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> int:
        if isinstance(value, int):
            return value
        try:
            return read_time(str(value), now_ms())
        except ValueError as error:
            self.fail(str(error), param, ctx)


class Rate(ParamType[float]):
    """A rate option; its value is events a second."""

    name = "rate"

    def convert(
        self, value: Any, param: click.Parameter | None, ctx: click.Context | None
    ) -> float:
        if isinstance(value, float):
            return value
        try:
            return parse_rate(str(value))
        except ValueError as error:
            self.fail(str(error), param, ctx)


class Delay(ParamType[float]):
    """A duration with its unit, as 10s, 90m or 3d; its value is seconds."""

    name = "delay"

    def convert(
        self, value: Any, param: click.Parameter | None, ctx: click.Context | None
    ) -> float:
        try:
            return read_duration(str(value))
        except ValueError as error:
            self.fail(str(error), param, ctx)


def time_text(timestamp_ms: int) -> str:
    """Local time to the millisecond; "" for 0, which RocketMQ sends for never."""
    if timestamp_ms <= 0:
        return ""
    try:
        when = datetime.fromtimestamp(timestamp_ms / 1_000).astimezone()
    except (ValueError, OverflowError, OSError):
        return f"{timestamp_ms} ms"
    return when.strftime("%Y-%m-%d %H:%M:%S.") + f"{timestamp_ms % 1_000:03}"


def age_text(timestamp_ms: int, now: int) -> str:
    """`3 s ago`, `2 h 5 min ago`; "" for never."""
    if timestamp_ms <= 0:
        return ""
    seconds = (now - timestamp_ms) / 1_000
    return f"in {span_text(-seconds)}" if seconds < -1 else f"{span_text(max(seconds, 0))} ago"


def span_text(seconds: float) -> str:
    """The two largest units: `850 ms`, `3 s`, `4 min 5 s`, `2 h 5 min`, `3 d 4 h`."""
    if seconds < 1:
        return f"{seconds * 1_000:.0f} ms"
    whole = int(seconds)
    for size, unit, smaller, below in (
        (86_400, "d", 3_600, "h"),
        (3_600, "h", 60, "min"),
        (60, "min", 1, "s"),
    ):
        if whole >= size:
            rest = whole % size // smaller
            return f"{whole // size} {unit}" + (f" {rest} {below}" if rest else "")
    return f"{whole} s"

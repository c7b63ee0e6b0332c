"""Reads times, rates and delays from options, and writes times and durations as text.

`model/parse/times.py` reads times and durations. A rate is 10/s, 600/min, or 0.5 a second.
"""

import re
from typing import Any, Final

import click

from broker_trio.cli.common.param_type import ParamType
from broker_trio.model.parse.times import UNITS, read_duration, read_time
from broker_trio.ops.text import describe_future, now_ms

RATE: Final = re.compile(r"(\d+(?:\.\d+)?)(?:\s*/\s*(s|min|m|h|d))?\Z")


def parse_rate(text: str) -> float:
    """Events a second, above 0. Raises `ValueError`."""
    found = RATE.match(text.strip())
    rate = float(found[1]) / UNITS[(found[2] or "s")[0]] if found else 0.0
    if rate <= 0:
        raise ValueError(f"{text!r} is not a rate above 0: 10, 10/s, 600/min")
    return rate


class When(ParamType[int]):
    """A time option; its value is ms since 1970. With `is_end`, a day alone means its end.

    A time in the future gets a warning, unless it `is_planned`: 23:00 in the morning is tonight.
    """

    name = "time"

    def __init__(self, *, is_end: bool = False, is_planned: bool = False) -> None:
        self._is_end = is_end
        self._is_planned = is_planned

    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> int:
        if isinstance(value, int):
            return value
        now = now_ms()
        try:
            time_ms = read_time(str(value), now, is_end=self._is_end)
            begin_ms = read_time(str(value), now)  # Today is not in the future, though its end is.
        except ValueError as error:
            self.fail(str(error), param, ctx)
        if not self._is_planned and (future := describe_future(begin_ms, now)):
            name = "" if param is None else f"{param.opts[0]} "
            click.echo(f"warning: {name}{value}: {future}", err=True)
        return time_ms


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

"""Reads times and durations.

30s 10m 2h30m "5 minutes"   a duration         10m  "2h ago"          that long ago
now                                            2026-11-23T09:00       local time; Z or +01:00 else
1795427640760               ms since 1970      2026-11-23#09:00:00:000  as RocketMQ's tools write it
1795427640                  seconds since 1970 20261123090000         as RocketMQ's consumers do
"""

import math
import re
from datetime import datetime, timedelta
from typing import Final

UNITS: Final = {"ms": 0.001, "s": 1.0, "m": 60.0, "h": 3_600.0, "d": 86_400.0}
_WORDS: Final = {
    "ms": "ms", "msec": "ms", "millisecond": "ms",
    "s": "s", "sec": "s", "second": "s",
    "m": "m", "min": "m", "minute": "m",
    "h": "h", "hr": "h", "hour": "h",
    "d": "d", "day": "d",
}  # fmt: skip
_PART: Final = re.compile(r"([0-9]+(?:\.[0-9]+)?)\s*([a-z]+)\s*")
_AGO: Final = re.compile(r"(.*[a-z])\s*\bago\Z")
_TOOLS: Final = re.compile(r"(\d{4}-\d{2}-\d{2})#(\d{2}:\d{2}:\d{2})(?::(\d{3}))?\Z")
"""`mqadmin` separates day and time by `#`, and milliseconds by a colon."""
COMPACT: Final = {8: "%Y%m%d", 12: "%Y%m%d%H%M", 14: "%Y%m%d%H%M%S"}
"""Digits alone: RocketMQ's consumers take a timestamp of 14 digits, people leave out its end."""
SECONDS_DIGITS = 10
MS_DIGITS = 13
EXPIRATION_DAYS_MAX: Final = 30  # of a lite topic


def read_duration(value: str | float | timedelta) -> float:
    """Read a duration in seconds: a number, or a text with a unit. Raises `ValueError`."""
    if isinstance(value, timedelta):
        return value.total_seconds()
    if isinstance(value, int | float) and not isinstance(value, bool):
        return float(value)
    text = str(value).strip().lower()
    seconds = 0.0
    position = 0
    while found := _PART.match(text, position):
        word = found[2] if found[2] in _WORDS else found[2].removesuffix("s")
        if word not in _WORDS:
            break
        seconds += float(found[1]) * UNITS[_WORDS[word]]
        position = found.end()
    if not text or position < len(text):
        raise ValueError(f"{value!r} is not a duration; write a number and its unit: 30s, 5m, 2h")
    if math.isinf(seconds * 1_000):  # Callers round it to milliseconds.
        raise ValueError(f"{value!r} is too large for a duration")
    return seconds


def read_expiration(text: str) -> int:
    """Minutes, from a duration or `never` (-1). Raises `ValueError`."""
    if text.strip().lower() == "never":
        return -1
    minutes = read_duration(text) / 60
    if not minutes.is_integer() or not 1 <= minutes <= EXPIRATION_DAYS_MAX * 24 * 60:
        raise ValueError(f"{text!r} is not never, or whole minutes up to {EXPIRATION_DAYS_MAX}d")
    return int(minutes)


def read_time(value: str, now_ms: int) -> int:
    """Read a time in milliseconds since 1970. Raises `ValueError` with the allowed forms."""
    word = value.strip()
    if word.lower() == "now":
        return now_ms
    if word.isascii() and word.isdigit():
        return _digits(word)
    found = _AGO.match(word.lower())
    try:
        return now_ms - round(read_duration(found[1] if found else word) * 1_000)
    except ValueError:
        pass  # not a duration: a date then
    if tools := _TOOLS.match(word):
        word = f"{tools[1]}T{tools[2]}.{tools[3] or '000'}"
    try:
        return _ms(datetime.fromisoformat(word.replace("/", "-").replace(",", ".")))
    except (ValueError, OverflowError) as error:
        raise _build_time_error(value) from error


def _digits(text: str) -> int:
    if len(text) == SECONDS_DIGITS:
        return int(text) * 1_000
    if len(text) == MS_DIGITS:
        return int(text)
    try:
        return _ms(datetime.strptime(text, COMPACT[len(text)]))  # noqa: DTZ007 - local time
    except (KeyError, ValueError, OverflowError) as error:
        raise _build_time_error(text) from error


def _ms(when: datetime) -> int:
    return round(when.astimezone().timestamp() * 1_000)


def _build_time_error(value: str) -> ValueError:
    return ValueError(
        f"{value!r} is not a time: 10m (ago), 2026-11-23T09:00, 2026-11-23T09:00Z, "
        "20261123090000, now, or ms since 1970"
    )

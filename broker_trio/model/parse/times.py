"""Reads times and durations.

These are the forms:

    30s  10m  2h30m  1w  "5 minutes"       a duration; as a time, that long ago, like "2h ago"
    now  yesterday  09:00                  relative to this day, also "yesterday 9:00"
    2026-11-23  2026-11-23T09:00           ISO 8601: local time, unless Z, UTC or an offset follows
    1795427640  1795427640760              seconds or milliseconds since 1970
    20261123090000                         as RocketMQ's consumers write it
"""

import math
import re
from datetime import date, datetime, time, timedelta, tzinfo
from typing import Final

UNITS: Final = {
    "ms": 0.001, "s": 1.0, "m": 60.0, "h": 3_600.0, "d": 86_400.0, "w": 604_800.0,
    "y": 365 * 86_400.0,
}  # fmt: skip
_WORDS: Final = {
    "ms": "ms", "msec": "ms", "millisecond": "ms",
    "s": "s", "sec": "s", "second": "s",
    "m": "m", "min": "m", "minute": "m",
    "h": "h", "hr": "h", "hour": "h",
    "d": "d", "day": "d",
    "w": "w", "week": "w",
    "y": "y", "year": "y",
}  # fmt: skip
_PART: Final = re.compile(r"([0-9]+(?:\.[0-9]+)?)\s*([a-z]+)\s*")
_AGO: Final = re.compile(r"(.*[a-z])\s*\bago\Z")
_MONTHS_OR_MINUTES: Final = re.compile(r"[\d.]+\s*M(\s+ago)?")
_DAY: Final = re.compile(r"yesterday|\d{4}-?\d\d-?\d\d")
_DAY_AND_CLOCK: Final = re.compile(rf"({_DAY.pattern})[t\s](.+)")
_CLOCK: Final = re.compile(r"\d\d?:.+")
_FRACTION_OF_HOUR_OR_MINUTE: Final = re.compile(r"\d\d(:?\d\d)?[.,]")
"""`fromisoformat` would take these for fractions of a second."""
_DAY_AND_HOUR: Final = re.compile(r"20\d\d(0[1-9]|1[0-2])(0[1-9]|[12]\d|3[01])([01]\d|2[0-3])")
_YEAR_MS: Final = 365 * 86_400_000
CONSUMER_DIGITS = 14
SECONDS_DIGITS = 10
MS_DIGITS = 13
EXPIRATION_DAYS_MAX: Final = 30  # of a lite topic


def read_duration(value: str | float | timedelta) -> float:
    """Read a duration in seconds: a number, or a text with a unit. Raises `ValueError`."""
    if isinstance(value, timedelta):
        return value.total_seconds()
    if isinstance(value, int | float) and not isinstance(value, bool):
        return float(value)
    refuse_ambiguity(value)
    text = str(value).strip().lower()
    seconds = 0.0
    position = 0
    while found := _PART.match(text, position):
        unit_s = find_unit_seconds(found[2])
        if unit_s is None:
            break
        seconds += float(found[1]) * unit_s
        position = found.end()
    if not text or position < len(text):
        raise ValueError(f"{value!r} is not a duration; write a number and its unit: 30s, 5m, 2h")
    if math.isinf(seconds * 1_000):  # Callers round it to milliseconds.
        raise ValueError(f"{value!r} is too large for a duration")
    return seconds


def find_unit_seconds(word: str) -> float | None:
    """Return the seconds in a unit such as `h` or `hours`; None for any other word."""
    unit = _WORDS.get(word) or _WORDS.get(word.removesuffix("s"))
    return UNITS[unit] if unit else None


def refuse_ambiguity(value: object) -> None:
    """Raise `ValueError` for a duration such as `1M`, which may mean months."""
    if _MONTHS_OR_MINUTES.fullmatch(str(value).strip()):
        raise ValueError(f"{value!r} could be minutes or months; write one such as 5m or 180d")


def read_expiration(text: str) -> int:
    """Minutes, from a duration or `never` (-1). Raises `ValueError`."""
    if text.strip().lower() == "never":
        return -1
    minutes = read_duration(text) / 60
    if not minutes.is_integer() or not 1 <= minutes <= EXPIRATION_DAYS_MAX * 24 * 60:
        raise ValueError(f"{text!r} is not never, or whole minutes up to {EXPIRATION_DAYS_MAX}d")
    return int(minutes)


def read_time(value: str, now_ms: int, *, is_end: bool = False) -> int:
    """Read a time in milliseconds since 1970. Raises `ValueError` with the allowed forms.

    A day alone means its beginning, or with `is_end` its last millisecond.
    """
    refuse_ambiguity(value)
    word = value.strip().lower()
    if word == "now":
        return now_ms
    found = _AGO.match(word)
    try:
        return now_ms - round(read_duration(found[1] if found else word) * 1_000)
    except ValueError:
        pass  # not a duration: a date then
    try:
        return _read_date(word, now_ms, is_end=is_end)
    except (ValueError, OverflowError) as error:
        raise ValueError(
            f"{value!r} is not a time: 10m (ago), 09:00, yesterday, 2026-11-23T09:00, "
            "2026-11-23T09:00Z, 20261123090000, now, or ms since 1970"
        ) from error


def _read_date(word: str, now_ms: int, *, is_end: bool) -> int:
    if _DAY.fullmatch(word):
        midnight = datetime.combine(_read_day(word, now_ms), time())
        return _ms(midnight + timedelta(days=1)) - 1 if is_end else _ms(midnight)
    if word.isascii() and word.isdigit():
        return _read_digits(word, now_ms)
    if found := _DAY_AND_CLOCK.fullmatch(word):
        return _read_day_and_clock(found[1], found[2], now_ms)
    if _CLOCK.fullmatch(word):
        return _read_day_and_clock("today", word, now_ms)
    raise ValueError("it has neither a day nor a clock time")


def _read_digits(text: str, now_ms: int) -> int:
    """Read milliseconds or seconds since 1970, or YYYYMMDDHHMMSS in local time."""
    if len(text) == MS_DIGITS:
        return int(text)
    if len(text) == SECONDS_DIGITS and not _is_day_and_hour(text, now_ms):
        return int(text) * 1_000
    if len(text) == CONSUMER_DIGITS:
        return _ms(datetime.fromisoformat(f"{text[:8]}T{text[8:]}"))
    raise ValueError("the digits are in none of these forms")


def _is_day_and_hour(digits: str, now_ms: int) -> bool:
    """Return whether ten digits probably mean YYYYMMDDHH rather than seconds since 1970.

    2027010109 could be either: as seconds, it is in the year 2034. Such digits are read as seconds
    only if that time is within a year of now, and are refused otherwise.
    """
    return bool(_DAY_AND_HOUR.fullmatch(digits)) and abs(int(digits) * 1_000 - now_ms) > _YEAR_MS


def _read_day_and_clock(day: str, clock: str, now_ms: int) -> int:
    # ISO 8601 has no blank before the zone, Z for UTC, and two digits for the hour.
    clock = "".join(clock.split()).upper().replace("UTC", "Z")
    if clock[1:2] == ":":
        clock = f"0{clock}"
    if _FRACTION_OF_HOUR_OR_MINUTE.match(clock):
        raise ValueError("only seconds may have a fraction")
    zone = time.fromisoformat(clock).tzinfo
    return _ms(datetime.fromisoformat(f"{_read_day(day, now_ms, zone)}T{clock}"))


def _read_day(day: str, now_ms: int, zone: tzinfo | None = None) -> date:
    today = datetime.fromtimestamp(now_ms / 1_000, zone).date()
    if day == "today":
        return today
    if day == "yesterday":
        return today - timedelta(days=1)
    return date.fromisoformat(day)


def _ms(when: datetime) -> int:
    return round(when.astimezone().timestamp() * 1_000)

"""Reads times and durations.

These are the forms:

    30s  10m  2h30m  1w  "5 minutes"       a duration; as a time, that long ago, like "2h ago"
    now  yesterday  "today 9:00"  09:00    relative to this day
    2026-11-23T09:00  "2026/1/2 9:00"      local time, unless Z, UTC or an offset follows
    1795427640  1795427640760              seconds or milliseconds since 1970
    2026-11-23#09:00:00:000                as RocketMQ's tools write it
    20261123090000                         as RocketMQ's consumers do
"""

import math
import re
from datetime import UTC, date, datetime, time, timedelta, timezone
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
_TOOLS: Final = re.compile(r"(\d{4}-\d{2}-\d{2})#(\d{2}:\d{2}:\d{2})(?::(\d{3}))?\Z")
"""`mqadmin` separates day and time by `#`, and milliseconds by a colon."""
_MONTHS_OR_MINUTES: Final = re.compile(r"[\d.]+\s*M(\s+ago)?")
_DAYS_FROM_TODAY: Final = {"yesterday": -1, "today": 0, "tomorrow": 1}
_DAY_AND_CLOCK: Final = re.compile(
    r"""
    (?P<day> yesterday | today | tomorrow | \d{4} [-/] \d\d? [-/] \d\d? )?
    (?:
        (?(day) (?: t | \s+ ))
        (?P<hour> \d\d? ) (?(day) [:.] | : ) (?P<minute> \d\d )
        (?: [:.] (?P<second> \d\d ) (?: [.,] (?P<fraction> \d+ ) )? )?
    )?
    (?:
        (?(hour) \s* | \s+ )
        (?P<zone> z | utc | gmt | (?: utc | gmt )?
            (?P<sign> [+-] ) (?P<zone_hours> \d\d? ) (?: :? (?P<zone_minutes> [0-5]\d ) )?
        )
    )?
    """,
    re.VERBOSE | re.ASCII,
)
_FRACTION_OF_HOUR_OR_MINUTE: Final = re.compile(r"[t ]\d\d(:?\d\d)?[.,]\d")
"""`datetime.fromisoformat` would take these for fractions of a second."""
_DAY_AND_HOUR: Final = re.compile(r"20\d\d(0[1-9]|1[0-2])(0[1-9]|[12]\d|3[01])([01]\d|2[0-3])")
_YEAR_MS: Final = 365 * 86_400_000
COMPACT: Final = {8: "%Y%m%d", 10: "%Y%m%d%H", 12: "%Y%m%d%H%M", 14: "%Y%m%d%H%M%S"}
"""Digits alone: RocketMQ's consumers take a timestamp of 14 digits, people leave out its end."""
DAY_DIGITS = 8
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


def describe_ambiguity(value: object) -> str:
    """Return a warning for a duration such as `1M`, which may mean months; otherwise ""."""
    text = str(value).strip()
    if not _MONTHS_OR_MINUTES.fullmatch(text):
        return ""
    return f"{text!r} is read as minutes, not months; write one such as 5m or 180d"


def refuse_ambiguity(value: object) -> None:
    """Raise `ValueError` for a duration such as `1M`, where no release has accepted one."""
    if describe_ambiguity(value):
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
        if word.isascii() and word.isdigit():
            return _read_digits(word, now_ms, is_end=is_end)
        if word and (parts := _DAY_AND_CLOCK.fullmatch(word)):
            return _read_day_and_clock(parts, now_ms, is_end=is_end)
        return _read_iso(word)
    except (ValueError, OverflowError) as error:
        raise ValueError(
            f"{value!r} is not a time: 10m (ago), 09:00, yesterday, 2026-11-23T09:00, "
            "2026-11-23T09:00Z, 20261123090000, now, or ms since 1970"
        ) from error


def _read_digits(text: str, now_ms: int, *, is_end: bool) -> int:
    """Read a time that has only digits, by their number.

    13 digits are milliseconds since 1970, and 10 are usually seconds. 8, 12 and 14 digits, and
    otherwise 10, are the beginning of YYYYMMDDHHMMSS in local time.
    """
    if len(text) == MS_DIGITS:
        return int(text)
    if len(text) == SECONDS_DIGITS and not _is_day_and_hour(text, now_ms):
        return int(text) * 1_000
    if len(text) not in COMPACT:
        raise ValueError(f"no time has {len(text)} digits")
    when = datetime.strptime(text, COMPACT[len(text)])  # noqa: DTZ007 - local time
    return _last_ms_of_day(when) if is_end and len(text) == DAY_DIGITS else _ms(when)


def _is_day_and_hour(digits: str, now_ms: int) -> bool:
    """Return whether ten digits mean YYYYMMDDHH rather than seconds since 1970.

    2027010109 could be either: as seconds, it is in the year 2034. Such digits are read as seconds
    only if that time is within a year of now.
    """
    return bool(_DAY_AND_HOUR.fullmatch(digits)) and abs(int(digits) * 1_000 - now_ms) > _YEAR_MS


def _read_day_and_clock(parts: re.Match[str], now_ms: int, *, is_end: bool) -> int:
    zone = _read_zone(parts)
    written_day = parts["day"] or "today"
    if written_day in _DAYS_FROM_TODAY:
        today = datetime.fromtimestamp(now_ms / 1_000, zone).date()
        day = today + timedelta(days=_DAYS_FROM_TODAY[written_day])
    else:
        day = date(*map(int, re.split("[-/]", written_day)))
    if parts["hour"] is None:
        midnight = datetime.combine(day, time(), zone)
        return _last_ms_of_day(midnight) if is_end else _ms(midnight)
    clock = time(int(parts["hour"]), int(parts["minute"]), int(parts["second"] or 0))
    fraction_ms = round(float(f"0.{parts['fraction'] or 0}") * 1_000)
    return _ms(datetime.combine(day, clock, zone)) + fraction_ms


def _read_zone(parts: re.Match[str]) -> timezone | None:
    """Return the time zone that was written, or None for local time."""
    if parts["sign"] is None:
        return UTC if parts["zone"] else None
    offset = timedelta(hours=int(parts["zone_hours"]), minutes=int(parts["zone_minutes"] or 0))
    return timezone(-offset if parts["sign"] == "-" else offset)


def _read_iso(word: str) -> int:
    """Read the rarer forms of ISO 8601, and that of RocketMQ's tools."""
    if _FRACTION_OF_HOUR_OR_MINUTE.search(word):
        raise ValueError("only seconds may have a fraction")
    if tools := _TOOLS.match(word):
        word = f"{tools[1]}T{tools[2]}.{tools[3] or '000'}"
    return _ms(datetime.fromisoformat(word.upper().replace("/", "-").replace(",", ".")))


def _ms(when: datetime) -> int:
    return round(when.astimezone().timestamp() * 1_000)


def _last_ms_of_day(midnight: datetime) -> int:
    return _ms(midnight + timedelta(days=1)) - 1

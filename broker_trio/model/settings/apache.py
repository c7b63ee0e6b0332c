"""Translates the settings of Apache's broker to ours, and back."""

import re
from collections.abc import Iterable
from typing import Final

from broker_trio.model.message import DELAY_LEVELS_MAX

_LEVEL_UNITS_S: Final = {"d": 86_400, "h": 3_600, "m": 60, "s": 1}
_LEVEL: Final = re.compile(r"(\d{1,9})([dhms])")


def read_levels(text: str) -> tuple[int, ...]:
    """The seconds of each level in a value of `messageDelayLevel`. Raises `ValueError`."""
    found = [_LEVEL.fullmatch(word) for word in text.split()]
    if not 0 < len(found) <= DELAY_LEVELS_MAX or not all(found):
        raise ValueError(f"{text[:200]!r} is not 1 to {DELAY_LEVELS_MAX} delays like 5s 10m 2h 1d")
    return tuple(int(level[1]) * _LEVEL_UNITS_S[level[2]] for level in found if level)


def levels_text(seconds: Iterable[int]) -> str:
    """The value of `messageDelayLevel` for these delays."""
    return " ".join(map(_level_text, seconds))


def _level_text(delay_s: int) -> str:
    unit, size = next(pair for pair in _LEVEL_UNITS_S.items() if delay_s % pair[1] == 0)
    return f"{delay_s // size}{unit}"

"""Reads a property as a number, accepting exactly the spellings that Java accepts.

Every reader raises `ValueError` for any other text.
"""

import re
from math import copysign, inf, isnan
from typing import Final

Rank = tuple[float, float]

_BLANKS: Final = bytes(range(33))
_DOUBLE: Final = re.compile(
    rb"""[+-]?(?: NaN | Infinity
    | (?: \d++\.?+\d*+ | \.\d++ ) (?: [eE][+-]?\d++ )? [fFdD]?
    | (?P<hex>0[xX]) (?: [\da-fA-F]++\.?+[\da-fA-F]*+ | \.[\da-fA-F]++ ) [pP][+-]?\d++ [fFdD]? )""",
    re.VERBOSE,
)
_WHOLE: Final = re.compile(r"([+-]?)(?=\d)0*+(\d{0,19})")


def read_int(text: bytes) -> int:
    """A whole number of 32 bits."""
    return int(text) if len(text) < 10 and text.isdigit() else _read_whole(text, 1 << 31)


def read_long(text: bytes) -> int:
    """A whole number of 64 bits."""
    return int(text) if len(text) < 19 and text.isdigit() else _read_whole(text, 1 << 63)


def _read_whole(text: bytes, limit: int) -> int:
    found = _WHOLE.fullmatch(text.decode())
    if found is None or max(found[2], default="") > "\uffff":  # Java sees two characters there
        raise ValueError("not a whole number")
    number = int(f"{found[1]}0{found[2]}")
    if not -limit <= number < limit:
        raise ValueError("too large")
    return number


def read_double(text: bytes) -> Rank:
    """Read a floating-point number, and return its sort key (see `rank`)."""
    found = _DOUBLE.fullmatch(text.strip(_BLANKS))
    if found is None:
        raise ValueError("not a number")
    digits = found[0].rstrip(b"fFdD")
    try:
        return rank(float.fromhex(digits.decode()) if found["hex"] else float(digits))
    except OverflowError:
        return rank(-inf if digits.startswith(b"-") else inf)


def rank(number: float) -> Rank:
    """A key for Java's order of doubles: −0.0 is below 0.0, and NaN above all others."""
    return (inf, 2.0) if isnan(number) else (float(number), copysign(1.0, number))

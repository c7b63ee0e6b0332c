"""Reads a property as a number, in any spelling that Java reads as a `long` or a `double`."""

import re
from math import inf
from typing import Final

_BLANKS: Final = bytes(range(33))
_DOUBLE: Final = re.compile(
    rb"""[+-]?(?: Infinity
    | (?: \d++\.?+\d*+ | \.\d++ ) (?: [eE][+-]?\d++ )? [fFdD]?
    | (?P<hex>0[xX]) (?: [\da-fA-F]++\.?+[\da-fA-F]*+ | \.[\da-fA-F]++ ) [pP][+-]?\d++ [fFdD]? )""",
    re.VERBOSE,
)
_WHOLE: Final = re.compile(r"([+-]?)(?=\d)0*+(\d{0,19})")


def read_number(text: bytes) -> int | float | None:
    """The value of a property, or None if it is no number.

    A whole number of up to 19 digits is exact, so ids of 64 bits that differ are never equal.
    """
    if len(text) < 20 and text.isdigit():
        return int(text)
    whole = _WHOLE.fullmatch(text.decode(errors="replace"))
    if whole is not None:
        return int(f"{whole[1]}0{whole[2]}")
    return _read_double(text)


def _read_double(text: bytes) -> float | None:
    found = _DOUBLE.fullmatch(text.strip(_BLANKS))
    if found is None:
        return None
    digits = found[0].rstrip(b"fFdD")
    try:
        return float.fromhex(digits.decode()) if found["hex"] else float(digits)
    except OverflowError:
        return -inf if digits.startswith(b"-") else inf

"""Reads numbers without a unit: 9876, "9876", " 9876 ", 9876.0, "1e6"."""

import re
from typing import Final

_INTEGER: Final = re.compile(r"\s*([+-]?[0-9]+)\s*\Z", re.ASCII)


def whole_number(text: str) -> int | None:
    """The value of up to 18 digits in a peer's text; None for anything else."""
    return int(text) if text.isascii() and text.isdigit() and len(text) <= 18 else None


def find_number(value: object) -> float | None:
    """Return the number that a value or its text is, or None. An int keeps all its digits."""
    text = str(value).replace("_", "")
    try:
        number = float(text)
    except ValueError:
        return None
    return int(text) if number.is_integer() and _INTEGER.match(text) else number


def read_integer(value: object) -> int:
    """Read a whole number. Raises `ValueError` with the value and an example."""
    if isinstance(value, int) and not isinstance(value, bool):
        return value
    if isinstance(value, float) and value.is_integer():
        return int(value)
    found = _INTEGER.match(value) if isinstance(value, str) else None
    if found is None:
        raise ValueError(f"{value!r} is not an integer; write digits only, such as 100")
    return int(found[1])

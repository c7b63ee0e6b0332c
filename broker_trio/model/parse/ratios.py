"""Reads and writes shares of a whole: 0.7, "70%"."""

from broker_trio.model.parse.numbers import find_number


def read_ratio(value: object) -> float:
    """Read a share from 0 to 1. Raises `ValueError` with the allowed forms."""
    text = str(value).strip()
    number = find_number(text.removesuffix("%"))
    if number is None or not 0 <= number <= (100 if text.endswith("%") else 1):
        raise ValueError(f"{value!r} is not a ratio; write 0% to 100%, such as 85% or 0.85")
    return round(number / 100, 9) if text.endswith("%") else float(number)


def percent_text(ratio: float) -> str:
    """Write a share as `read_ratio` reads it: `87.5%`."""
    return f"{100 * ratio:.7g}%"

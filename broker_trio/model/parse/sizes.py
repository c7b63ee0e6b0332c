"""Reads and writes sizes in bytes: 4096, "64k", "1.5 GiB"; units are powers of 1024, also "kB"."""

import math
import re
from typing import Final

_SIZE: Final = re.compile(
    r"([0-9][0-9_]*(?:\.[0-9]+)?)\s*(?:([kmgt])(?:i?b)?|b(?:ytes?)?)?\Z", re.IGNORECASE
)
_POWERS: Final = {"": 0, "k": 1, "m": 2, "g": 3, "t": 4}


def read_size(value: str | int) -> int:
    """Read a size, rounded up to whole bytes. Raises `ValueError` with the allowed forms."""
    if isinstance(value, int) and not isinstance(value, bool):
        return value
    found = _SIZE.match(str(value).strip())
    if found is not None:
        size = float(found[1].replace("_", "")) * (1 << 10 * _POWERS[(found[2] or "").lower()])
        # A fraction of a byte is rounded up after a unit ("0.1k"). Without one ("1.5") it is
        # refused, because the unit was probably forgotten.
        if size.is_integer() or (found[2] and math.isfinite(size)):
            return math.ceil(size)
    raise ValueError(f"{value!r} is not a size; write bytes or a unit: 4096, 64k, 1.5 GiB")


def size_text(size: int) -> str:
    """Write a size, as in `512 bytes`, `1.5 KiB`, `3.0 GiB`."""
    for unit, scale in (("GiB", 1 << 30), ("MiB", 1 << 20), ("KiB", 1 << 10)):
        if size >= scale:
            return f"{size / scale:.1f} {unit}"
    return f"{size} bytes"


def bytes_text(size: int) -> str:
    """Format a size as Apache does: `0 B`, `1.5 KiB`."""
    value = float(size)
    units = ("B", "KiB", "MiB", "GiB", "TiB", "PiB", "EiB")
    unit = 0
    while abs(value) >= 1024 and unit < len(units) - 1:
        value = value / 1024
        unit = unit + 1
    return f"{value:.0f} B" if unit == 0 else f"{value:.1f} {units[unit]}"

"""Writes a count with its noun, in the singular or the plural."""


def counted(number: int, noun: str, *, thousands_separator: str = "") -> str:
    """Write a count, as in `1 message` and `2 messages`. The separator may be "," or "_"."""
    ending = "" if number == 1 else "s"
    return f"{number:{thousands_separator}} {noun}{ending}"

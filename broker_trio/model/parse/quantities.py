"""Reads a value for an option, a setting or a variable that holds a number in a fixed unit.

    Quantity.HOURS.read("2 days")       48
    Quantity.HOURS.read("48")           48      a bare number is in the quantity's own unit
    Quantity.PER_SECOND.read("2k")      2000

Each option, setting and variable declares its `Quantity`, and has no parser of its own.
"""

from enum import Enum

from broker_trio.model.parse.numbers import find_number
from broker_trio.model.parse.rates import read_byte_rate, read_rate
from broker_trio.model.parse.ratios import read_ratio
from broker_trio.model.parse.sizes import read_size
from broker_trio.model.parse.times import UNITS, read_duration


class Quantity(Enum):
    """What a number measures, and in which unit. The values are the words of error messages."""

    MILLISECONDS = "milliseconds"
    SECONDS = "seconds"
    MINUTES = "minutes"
    HOURS = "hours"
    DAYS = "days"
    BYTES = "bytes"
    BYTES_PER_SECOND = "bytes a second"
    PER_SECOND = "messages a second"
    RATIO = "ratio"
    PERCENT = "percent"

    def read(self, value: object) -> float:
        """Return the value in this unit, as an int if it has no fraction. Raises `ValueError`."""
        if self is Quantity.RATIO:
            return read_ratio(value)
        number = find_number(value)  # None unless it is a bare number, which needs no conversion
        # A bare percentage between 0 and 1 is read below as a ratio, so that 0.85 means 85%.
        if self is Quantity.PERCENT and number is not None and 0 < number < 1:
            number = None
        if number is None:
            number = self._read_with_unit(str(value).strip())
        return int(number) if float(number).is_integer() else number

    def read_whole(self, value: object) -> int:
        """Like `read`, but raise `ValueError` unless the result is a whole number."""
        number = self.read(value)
        if not isinstance(number, int):
            raise ValueError(f"{value!r} is not a whole number of {self.value}")  # noqa: TRY004
        return number

    def _read_with_unit(self, text: str) -> float:
        match self:
            case Quantity.BYTES:
                return read_size(text)
            case Quantity.BYTES_PER_SECOND:
                return read_byte_rate(text)
            case Quantity.PER_SECOND:
                return read_rate(text)
            case Quantity.PERCENT:
                return round(100 * read_ratio(text), 7)
            case _:
                return round(read_duration(text) / _UNITS_S[self], 9)


_UNITS_S = {
    Quantity.MILLISECONDS: UNITS["ms"],
    Quantity.SECONDS: UNITS["s"],
    Quantity.MINUTES: UNITS["m"],
    Quantity.HOURS: UNITS["h"],
    Quantity.DAYS: UNITS["d"],
}

"""The types of settings that have a unit. The type, not the name, says how a value is read.

retention_hours: Hours = 72             takes 48 and "2 days"
topic_messages_per_s: dict[str, Rate]   takes { shop = "2k" }
"""

import typing
from typing import Annotated

from broker_trio.model.parse.quantities import Quantity

Milliseconds = Annotated[int, Quantity.MILLISECONDS]
Seconds = Annotated[float, Quantity.SECONDS]
WholeSeconds = Annotated[int, Quantity.SECONDS]
Minutes = Annotated[int, Quantity.MINUTES]
Hours = Annotated[int, Quantity.HOURS]
Bytes = Annotated[int, Quantity.BYTES]
ByteRate = Annotated[int, Quantity.BYTES_PER_SECOND]
Rate = Annotated[int, Quantity.PER_SECOND]
Ratio = Annotated[float, Quantity.RATIO]


def find_quantity(kind: object) -> Quantity | None:
    """Return the quantity in a field's type, also that of the entries of a list or a table."""
    if isinstance(kind, Quantity):
        return kind
    return next(filter(None, map(find_quantity, typing.get_args(kind))), None)

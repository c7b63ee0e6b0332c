"""Decides when a master may forget that a group's offsets in a topic were deleted.

A slave accepts commits while its master is away, and the master merges them later. That must not
bring deleted offsets back. So a deletion raises the generation of its key `topic@group`, and the
master ignores older offsets.

    deleted ─▶ the slave has saved that ─▶ `KEPT` later deletions ─▶ forgotten

If generations were kept for good, those of short-lived groups would fill the memory and
consumerOffset.json. A master forgets no deletion that its slave may lack, so they add up while the
slave is away. It learns what the slave has saved from the markers that the slave echoes
(broker/pair/markers.py).
"""

from collections import OrderedDict
from typing import Final, NamedTuple, final

KEPT: Final = 2_000
FORGOTTEN_AT_ONCE_MAX: Final = 1_000  # An older store may have 500,000.


class AwaitedMarker(NamedTuple):
    """A marker that the slave has yet to save, and the number of deletions that it covers."""

    number: int
    deletion_count: int


@final
class DeletedKeys:
    """Numbers the keys `topic@group` whose offsets were deleted, the oldest first."""

    def __init__(self) -> None:
        self._numbers: OrderedDict[str, int] = OrderedDict()
        self._count = 0
        self._saved_count = 0  # deletions that the other replica has saved
        self._awaited = AwaitedMarker(0, 0)

    def add(self, key: str) -> None:
        self._count += 1
        self._numbers[key] = self._count
        self._numbers.move_to_end(key)

    def note_all_saved(self) -> None:
        """Note that no other replica can have the offsets that were deleted so far."""
        self._saved_count = self._count

    def note_markers(self, *, requested: int, saved: int) -> None:
        """Note the marker that a master has just requested, and the last that its slave saved."""
        if saved >= self._awaited.number:
            self._saved_count = max(self._saved_count, self._awaited.deletion_count)
            self._awaited = AwaitedMarker(requested, self._count)

    def take_surplus(self) -> list[str]:
        """Remove and return the keys whose deletion may be forgotten now."""
        surplus: list[str] = []
        while len(self._numbers) > KEPT and len(surplus) < FORGOTTEN_AT_ONCE_MAX:
            key, number = next(iter(self._numbers.items()))
            if number > self._saved_count:
                break
            del self._numbers[key]
            surplus.append(key)
        return surplus

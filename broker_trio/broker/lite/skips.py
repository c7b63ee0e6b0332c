"""Counts the messages that a group has passed in one lite topic without getting them. No I/O.

A group passes messages by choice ("reset", "started_later"), or because they are gone (such as
"retention" or "damaged").

cursors.py stores these counts with the group's offset, in a dict by cause, and balances.py reports
them. The extra key `CHOSEN_TO` holds the offset at which the last deliberate skip (a reset or a
later start) ended, so that a reset to an earlier offset can take skips back.

Example: a reset from offset 10 to 30 gives {"reset": 20, "to": 30}. A reset back to 25 then gives
{"reset": 15, "to": 25}.
"""

from collections.abc import Mapping
from typing import Final

from broker_trio.wire.balance import SkipCause

CHOSEN_TO: Final = "to"
CHOSEN_CAUSES: Final[tuple[SkipCause, ...]] = ("reset", "started_later")  # the later one first


def add_skip(skipped: dict[str, int], cause: SkipCause, count: int, end: int) -> None:
    """Count skipped messages, which lie before the offset `end`."""
    if count <= 0:
        return
    skipped[cause] = skipped.get(cause, 0) + count
    if cause in CHOSEN_CAUSES:
        skipped[CHOSEN_TO] = end


def take_back_skips(skipped: dict[str, int], offset: int) -> None:
    """Lower the counts for a reset to an earlier offset, as if the skips had no gap."""
    waiting_again = skipped.get(CHOSEN_TO, 0) - offset
    if waiting_again <= 0:
        return
    skipped[CHOSEN_TO] = offset
    for cause in CHOSEN_CAUSES:
        count = skipped.pop(cause, 0)
        if count > waiting_again:
            skipped[cause] = count - waiting_again
        waiting_again = max(waiting_again - count, 0)


def find_end_of_skips(skipped: Mapping[str, int], offset: int) -> int:
    """Return from where on a group at `offset` has skipped none of the stored messages."""
    if skipped.get("damaged"):  # Where these lie is not recorded, and a repair may restore them.
        return offset
    return skipped[CHOSEN_TO] if any(skipped.get(cause) for cause in CHOSEN_CAUSES) else 0


def count_by_cause(skipped: Mapping[str, int]) -> dict[str, int]:
    return {cause: count for cause, count in skipped.items() if cause != CHOSEN_TO}

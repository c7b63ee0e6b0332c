"""Describes how far a broker is with work that may take hours."""

from typing import Final

import msgspec

from broker_trio.model.parse.sizes import size_text
from broker_trio.model.progress_meter import describe_time_left

PROGRESS_EVENT: Final = "broker.progress"
ACTIVITIES: Final = {
    "copy": "copies the log",
    "recovery": "recovers its store",
    "key_index": "builds its key index",
}


class WorkProgress(msgspec.Struct, frozen=True, kw_only=True):
    """Says how much of the commit log a replica has worked through.

    A replica lists these in its response to PAIR_STATUS, from which commands show the progress.

    A recovery has phases, and its figures are those of the current one. `seconds_left` is None
    unless the remainder was seen to shrink.
    """

    kind: str  # a key of `ACTIVITIES`
    replica_id: int
    done_bytes: int
    total_bytes: int
    phase: str = ""
    seconds_left: int | None = None

    def describe(self) -> str:
        """Describe it, as in `copies the log: 1.0 GiB of 4.0 GiB, about 3 min left`."""
        text = ACTIVITIES.get(self.kind, self.kind)
        if self.phase:
            text += f" ({self.phase})"
        if self.total_bytes:
            text += f": {size_text(self.done_bytes)} of {size_text(self.total_bytes)}"
        return f"{text}, {describe_time_left(self.seconds_left)}"

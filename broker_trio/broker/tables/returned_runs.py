"""Defines the file that lists the dead letters which an operator has sent back to their group.

They stay in the dead-letter topic, so the file keeps them from counting as waiting.
wire/dismissals.py defines a run of offsets. broker/groups/returned_letters.py keeps the table.
"""

from typing import Final

import msgspec

from broker_trio.store import snapshot
from broker_trio.wire.bodies.offsets import OffsetRun

PATH: Final = "broker_trio/returned_letters.cbor"

RunTable = dict[str, list[OffsetRun]]
"""The sorted runs of each queue, by `topic@queue id`."""


class SavedRuns(msgspec.Struct, frozen=True):
    runs: RunTable


def decode_runs(data: bytes) -> SavedRuns:
    return snapshot.decode_or_raise(data, SavedRuns)


def rank_copy(data: bytes) -> tuple[int, ...]:
    """Rank a copy of the file for a repair. All copies that decode rank the same."""
    decode_runs(data)
    return ()

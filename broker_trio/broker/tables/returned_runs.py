"""Defines the file of dead letters that were sent back: broker/groups/returned_letters.py."""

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
    """All copies that decode rank the same."""
    decode_runs(data)
    return ()

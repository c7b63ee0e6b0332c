"""Reads the file in which release 0.8.0 kept where each group began in each queue.

Later releases keep these offsets in consumerOffset.json, as part of each queue's tally
(tallies.py). table.py reads the old file at a start only if consumerOffset.json has no tallies yet.
"""

from typing import Final

import msgspec

from broker_trio.runtime.seams import Disk
from broker_trio.store import snapshot

PATH: Final = "broker_trio/group_starts.cbor"


class SavedStarts(msgspec.Struct, frozen=True):
    starts: dict[str, dict[int, int]]


def load_starts(disk: Disk) -> dict[str, dict[int, int]]:
    """The starts by `topic@group` and queue id; none if the file is missing or damaged."""
    saved = snapshot.load(disk, PATH, SavedStarts)
    return {} if saved is None else saved.starts

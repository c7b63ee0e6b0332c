"""Defines the request that dismisses dead letters, and set operations on runs of offsets.

A dismissed dead letter stays stored, but no longer counts as waiting for an operator.

A *run of offsets* is a half-open range: (3, 6) is the offsets 3, 4 and 5.
"""

from bisect import bisect_right
from collections.abc import Iterable, Sequence
from typing import Final

import msgspec

from broker_trio.wire.bodies.offsets import OffsetRun
from broker_trio.wire.headers.base import I32, I64, Header

DISMISSAL_RUNS_MAX: Final = 1_000  # of one request


class DismissRequestHeader(Header, frozen=True, kw_only=True):
    """DISMISS_DEAD_LETTERS (ours), which an admin client sends to a master for an operator."""

    group: str
    queue_id: I32  # in the group's dead-letter topic
    selection: str = ""  # how the letters were chosen, in words for the broker's history of changes


class DismissedRuns(msgspec.Struct, frozen=True):
    """Body of DISMISS_DEAD_LETTERS: the first offset and the end of each run."""

    begins: list[int]
    ends: list[int]


class DismissResponseHeader(Header, frozen=True, kw_only=True):
    """The master's response. `count` of the letters were waiting until this request."""

    count: I64


def merge_runs(runs: Iterable[OffsetRun]) -> list[OffsetRun]:
    """Return the same offsets as sorted runs that do not touch."""
    merged: list[OffsetRun] = []
    for begin, end in sorted(runs):
        if merged and begin <= merged[-1][1]:
            last_begin, last_end = merged[-1]
            merged[-1] = (last_begin, max(last_end, end))
        else:
            merged.append((begin, end))
    return merged


def subtract_runs(runs: Iterable[OffsetRun], removed: Sequence[OffsetRun]) -> list[OffsetRun]:
    """Return the offsets of `runs` that are not in `removed`, which is sorted."""
    left = []
    for first, end in runs:
        begin = first
        at = bisect_right(removed, begin, key=lambda run: run[1])
        while at < len(removed) and removed[at][0] < end:
            left.append((begin, removed[at][0]))
            begin = removed[at][1]
            at += 1
        left.append((begin, end))
    return [(begin, end) for begin, end in left if begin < end]


def count_offsets(runs: Iterable[OffsetRun]) -> int:
    return sum(end - begin for begin, end in runs)


def has_offset(runs: Sequence[OffsetRun], offset: int) -> bool:
    later = bisect_right(runs, offset, key=lambda run: run[0])
    return later > 0 and offset < runs[later - 1][1]

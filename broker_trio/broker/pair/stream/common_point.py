"""Finds the last offset up to which the commit logs of two replicas are identical.

In this example, "1 by a" is the part of a log that the master a wrote in epoch 1:

    mine    |--- none ---|--- 1 by a ---|------ 2 by b ------|  end
    theirs  |--- none ---|--- 1 by a ---------|- 3 by a -|
                                        ^ common: the earlier end of the newest shared epoch

The master calls this when a slave attaches, and the slave then cuts its log at that offset.

In an epoch, one master writes each offset once. If two epoch lists share an entry (epoch and
start), the logs are equal up to where one of them leaves that epoch. Bytes before the first entry
have no epoch, and are compared by the checksum only.
"""

from collections.abc import Sequence

from broker_trio.model.pair import NO_EPOCH, Epoch, EpochStart, StoreId
from broker_trio.wire.replication import EPOCHS_MAX


def common_point(
    mine: Sequence[EpochStart], my_end: int, theirs: Sequence[EpochStart], their_end: int
) -> int:
    """Return the offset up to which both logs are equal according to their epoch lists."""
    ends = _ends(mine, my_end)
    their_ends = _ends(theirs, their_end)
    for entry in reversed(ends):
        if entry in their_ends:
            return min(ends[entry], their_ends[entry])
    raise AssertionError("the two logs have no epoch in common")


def end_of(epoch: Epoch, entries: Sequence[EpochStart], log_end: int) -> int:
    """Return the offset at which `epoch` ends in this log, or `log_end` for `NO_EPOCH`."""
    later = (entry.start for entry in entries if epoch != NO_EPOCH and entry.epoch > epoch)
    return min(later, default=log_end)


def _ends(entries: Sequence[EpochStart], log_end: int) -> dict[EpochStart, int]:
    """Return the end offset of each epoch in which something was written."""
    written = [entry for entry in entries if entry.start < log_end]
    table = [EpochStart(NO_EPOCH, 0), *written]
    starts = [entry.start for entry in written]
    return dict(zip(table, [*starts, log_end], strict=True))


def encode_epochs(entries: Sequence[EpochStart]) -> list[tuple[int, StoreId, int]]:
    """Return the newest entries of an epoch list, as ATTACH and ATTACHED carry them."""
    return [(*entry.epoch, entry.start) for entry in entries[-EPOCHS_MAX:]]


def decode_epochs(rows: Sequence[tuple[int, StoreId, int]]) -> list[EpochStart]:
    """Return the epoch list that ATTACH or ATTACHED carries."""
    return [EpochStart(Epoch(counter, store_id), start) for counter, store_id, start in rows]

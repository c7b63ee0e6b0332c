"""Follows retention: moves the first offset of lite topics, and deletes the rows that are void.

A name stays when retention has deleted all its messages, so that its offsets go on. Its cursors
stay too, and are never written again: a cursor's record lies behind every message that it passes,
so an index that lacks the record also lacks those messages.
"""

from typing import Final

import trio

from broker_trio.store.lite.follower import NO_SPACE, LiteFollower
from broker_trio.store.lite.table import LiteLimits
from broker_trio.store.log.commit_log import CommitLog

SWEEP_INTERVAL_S: Final = 1.0
SLICES_PER_DELETE: Final = 20  # rows that are only deleted cost the event loop nothing
COLLECT_EVERY: Final = 8
"""Deleting units reads all of them, so it waits until retention has taken this part of the log."""


async def sweep_regularly(follower: LiteFollower, log: CommitLog, limits: LiteLimits) -> None:
    """Sweep until cancelled. Raises `OSError`, and `Refused` for a damaged file."""
    state = follower.table.state
    while True:
        await trio.sleep(SWEEP_INTERVAL_S)
        log_min = log.min_offset
        if state.trimmed_to < log_min <= follower.applied_offset and await follower.commit():
            await _trim_names(follower, log_min, limits)
        if follower.table.has_commit_failed:
            continue
        try:
            await _delete_void_rows(follower, log, limits.rows_per_slice * SLICES_PER_DELETE)
        except OSError as error:
            if error.errno not in NO_SPACE:  # on a full disk the next sweep tries again
                raise


async def _trim_names(follower: LiteFollower, log_min: int, limits: LiteLimits) -> None:
    table = follower.table
    for parent, totals in list(table.state.parents.items()):
        after = ""
        while names := await follower.file.list_trimmed(
            totals.id, after, limits.rows_per_slice, log_min
        ):
            await follower.wait_for_room()
            await follower.load([(parent, one.name) for one in names])
            for one in names:
                table.trim((parent, one.name), one.topic_id, one.first, one.first_position)
            after = names[-1].name
    table.state.trimmed_to = log_min
    table.is_changed = True


async def _delete_void_rows(follower: LiteFollower, log: CommitLog, rows_per_commit: int) -> None:
    """Rows go only once the log has lost the records behind them, so no undo can need them."""
    table = follower.table
    state = table.state
    trimmed_to = state.trimmed_to
    if (trimmed_to - state.collected_to) * COLLECT_EVERY > log.max_offset - trimmed_to:
        await follower.file.delete_old_units(trimmed_to, rows_per_commit)
        state.collected_to = trimmed_to
        table.is_changed = True
    for parent_id, deleted_at in list(state.deleted.items()):
        if deleted_at < trimmed_to:
            await follower.file.delete_names(parent_id, rows_per_commit)
            del state.deleted[parent_id]
            table.is_changed = True

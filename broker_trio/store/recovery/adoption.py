"""Preserves what only Apache's consume queue files record, before recovery rebuilds them.

This runs when the store was last used by Apache's broker. Two facts are not in the commit log:

    a record without a queue    its topic was deleted, if its unit had certainly been on disk
    due time − store time       the delay of a level, from the newest unit of its queue

After a clean stop all units were on disk. After any other, only those that the checkpoint covers:
a younger record gets its queue back, as it does when Apache's broker recovers, and is never lost.
"""

from collections.abc import Sequence

from msgspec.structs import replace

from broker_trio.model.message import DELAY_LEVEL_S_MAX, DELAY_LEVELS_MAX
from broker_trio.model.names import SCHEDULE_TOPIC
from broker_trio.store.log.scan import record_at
from broker_trio.store.log.segments import Segments
from broker_trio.store.queues.queues import ConsumeQueues


async def adopt_queues(
    queues: ConsumeQueues,
    segments: Segments,
    found: Sequence[tuple[str, int]],
    *,
    checkpoint_ms: int,
    durable_end: int,
    log_end: int,
) -> None:
    """Save Apache's delay levels and deletions, after `queues.load`. Raises `OSError`.

    `found`: the queues that had files. The units of all records before `durable_end` were on disk.
    """
    if queues.deletions.checkpoint_ms == checkpoint_ms:
        return  # an interrupted start did it, and may have cut Apache's files since
    await queues.delay_levels.take(await _delay_levels(queues, segments))
    deletions = replace(queues.deletions, topics_known_to=log_end, checkpoint_ms=checkpoint_ms)
    if found:  # else an operator may have removed them, to have them built again
        deletions = deletions.except_living(found, durable_end)
    await queues.save_deletions(deletions)


async def _delay_levels(queues: ConsumeQueues, segments: Segments) -> tuple[int, ...]:
    """Return the delay of each level in seconds, as Apache's broker used it where that is known.

    Each level is a queue of `SCHEDULE_TOPIC`, whose units have the due time as their `tags_code`.
    A level keeps its present delay if the record of its newest unit is missing, or if the two
    times do not differ by a plausible number of whole seconds.
    """
    seconds = list(queues.delay_levels.seconds)
    for queue in queues.queues_of(SCHEDULE_TOPIC):
        unit = queue.last_in_files() if queue.queue_id < DELAY_LEVELS_MAX else None
        segment = None if unit is None else segments.find(unit.physical_offset)
        if unit is None or segment is None:
            continue
        record = await record_at(segment, unit.physical_offset)
        if record is None or record.topic != SCHEDULE_TOPIC:
            continue
        delay_s, rest = divmod(unit.tags_code - record.store_timestamp_ms, 1_000)
        if not rest and 0 <= delay_s <= DELAY_LEVEL_S_MAX:
            # If Apache's broker had more levels, add them, with the delay of the last one so far.
            seconds += seconds[-1:] * (queue.queue_id + 1 - len(seconds))
            seconds[queue.queue_id] = delay_s
    return tuple(seconds)

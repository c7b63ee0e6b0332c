"""Reads the record that a request names by its position, if the sender may read its topic."""

from broker_trio.remoting.dispatch import Request
from broker_trio.store.queues.units import decode_unit
from broker_trio.store.store import Store
from broker_trio.wire.access.rights import READ, on_topic
from broker_trio.wire.records.record import RecordInfo, check_record


async def named_record(request: Request, store: Store, physical_offset: int) -> bytes | None:
    """None if there is no such record. Raises `Refused` without the right, and `OSError`.

    A body may hold bytes that look like a record of its sender's topic, with lengths that reach
    over the messages behind it. So a record counts only if its queue points to it.
    """
    record = await store.reader.record_at(physical_offset)
    if record is None or request.caller is None:
        return record
    info = check_record(record, 0, physical_offset)
    assert isinstance(info, RecordInfo), "the reader has checked it"
    queue = store.queues.get(info.topic, info.queue_id)
    if queue is None or not queue.min_offset <= info.queue_offset < queue.max_offset:
        return None
    unit = decode_unit(await queue.units(info.queue_offset, 1))
    if unit is None or unit.physical_offset != physical_offset:
        return None
    request.require(on_topic(READ, info.topic))
    return record

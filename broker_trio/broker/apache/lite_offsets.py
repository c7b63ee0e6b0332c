"""Takes over the offsets that Apache's groups have in lite topics.

A broker takes the offsets over when it starts on a store of Apache's broker, and when it is
promoted in place of an Apache master.

Apache keeps them among all offsets, under `%LMQ%$parent$name@group`. Here they are records of the
commit log. The lite topics themselves need nothing, because our index is built from that log.
"""

from typing import Final

import structlog

from broker_trio.broker.config import BrokerConfig
from broker_trio.broker.groups import table as offset_table
from broker_trio.broker.groups.lmq_offsets import PATH, read_new_lite_offsets
from broker_trio.broker.produce.admission import Admission
from broker_trio.model.errors import ConfigError, Refused, StoreFailed
from broker_trio.model.lite import LiteOffset
from broker_trio.runtime.seams import Disk
from broker_trio.store.lite.records import CursorChange
from broker_trio.store.store import Store

NOT_IN_A_PAIR: Final = (
    "{path} has {count} offsets of groups in lite topics, which only a single broker takes over: "
    "start it once without [replication], stop it, and then add the pair"
)

log = structlog.get_logger("classic")


def lite_offsets_to_adopt(disk: Disk, config: BrokerConfig) -> list[LiteOffset]:
    """Return the lite offsets that Apache's broker has left in this store.

    A slave of an Apache master gets none here, because it fetches them from that master.

    Raises `ConfigError` for a replica of a pair, which may not write at its start.
    """
    found = [] if config.classic.follow else read_new_lite_offsets(disk, offset_table.PATH)
    if found and config.replication.is_on:
        raise ConfigError(NOT_IN_A_PAIR.format(path=f"{disk.root}/{PATH}", count=len(found)))
    return found


async def adopt_lite_offsets(store: Store, admission: Admission, found: list[LiteOffset]) -> None:
    """Append the offsets, and wait until they are on the disk. Raises `StoreFailed`.

    They are appended before the first await, so no consumer finds a lite topic without its offset.
    """
    if not found:
        return
    changes = [CursorChange(one.parent, one.name, one.group, one.offset) for one in found]
    try:
        for draft in store.lite_writer.cursor_drafts(changes):
            admission.admit(None, count=1, size=len(draft.body), refusals=0).append(draft)
    except Refused as refusal:
        text = f"Apache's offsets in lite topics cannot be stored: {refusal.remark}"
        raise StoreFailed(text) from refusal
    store.write_out()
    store.lite.note_replicated(store.log.max_offset)
    await store.wait_flushed(store.log.max_offset)
    log.warning("classic.lite_offsets_adopted", count=len(found))

"""Reads the offsets of a store that Apache's broker ran with `enableLmq=true`.

This matters when our broker first starts on Apache's data directory. LMQ means light message
queues, on which Apache builds its lite topics.

With that setting, Apache's broker keeps the offsets of all groups in `lmqConsumerOffset.json`, and
leaves an old `consumerOffset.json` (the *usual* file) as it was. The newer of the two counts. Our
broker writes only the usual one.
"""

from typing import Final

import msgspec
import structlog

from broker_trio.broker.tables.table_file import MetadataFile
from broker_trio.model.lite import LiteOffset, find_lite_offsets
from broker_trio.model.names import is_lmq
from broker_trio.runtime.seams import Disk
from broker_trio.wire.bodies.offsets import ConsumerOffsetsFile
from broker_trio.wire.tables import decode_consumer_offsets_file

PATH: Final = "config/lmqConsumerOffset.json"

log = structlog.get_logger()


def load_newer_lmq_offsets(
    disk: Disk, usual_path: str, usual: ConsumerOffsetsFile | None, *, log_is_empty: bool
) -> ConsumerOffsetsFile | None:
    """Return that file's offsets, unless it is missing or the `usual` ones are newer.

    Raises `StoreCorrupt` if it is damaged and no other file has offsets.
    """
    file = MetadataFile(disk, PATH)
    is_optional = log_is_empty or usual is not None
    found = file.load(decode_consumer_offsets_file, bytes, log_is_empty=is_optional)
    if found is None:
        return None
    if usual is not None and _read_write_times(disk, PATH, found) <= _read_write_times(
        disk, usual_path, usual
    ):
        return None
    return found


def without_light_queues(found: ConsumerOffsetsFile) -> ConsumerOffsetsFile:
    """The offsets in ordinary queues. Those in lite topics go into the commit log instead."""
    table = {key: queues for key, queues in found.offset_table.items() if not is_lmq(key)}
    log.warning(
        "consumer_offset.lmq_file_used",
        path=PATH,
        topics_and_groups=len(table),
        hint="light queues that are no lite topics are not served, and their offsets are left out",
    )
    return msgspec.structs.replace(found, offset_table=table)


def read_new_lite_offsets(disk: Disk, usual_path: str) -> list[LiteOffset]:
    """The offsets in lite topics, unless this broker has run on the store since Apache's did."""
    if not disk.exists(PATH):
        return []
    usual = MetadataFile(disk, usual_path).load(
        decode_consumer_offsets_file, bytes, log_is_empty=True
    )
    found = load_newer_lmq_offsets(disk, usual_path, usual, log_is_empty=True)
    return [] if found is None else find_lite_offsets(found.offset_table)


def _read_write_times(disk: Disk, path: str, content: ConsumerOffsetsFile) -> tuple[int, int]:
    """Return a key that orders two offset files by when they were written.

    The timestamp in the content goes first, since copying a store changes its files' times.
    """
    modified_ms = disk.stat(path).modified_ms if disk.exists(path) else 0
    return content.data_version.timestamp, modified_ms

"""Tests that Apache's broker can use our key index after a kill or a power loss.

Apache knows no journal. After an unclean stop it deletes each index file whose header ends later
than `checkpoint` says of the index, takes the others as they are, and puts the keys of the newest
segments again. `kept_by_apache` and `found_by_apache` do the same.
"""

import random

import pytest
import trio

from broker_trio.sim.disk import SimDisk
from broker_trio.store.config import TINY
from broker_trio.store.index.file import HEADER, HEADER_BYTES, ITEM, ITEM_BYTES, SLOT, IndexHeader
from broker_trio.store.index.key_hash import topic_key_hash
from broker_trio.store.recovery.checkpoint import load_checkpoint
from tests.sim.store.store_workload import (
    ASYNC,
    SYNC,
    arm,
    dies,
    draft,
    reboot,
    running,
    sending,
)
from tests.simulator.checkers.stored import SentJournal


def kept_by_apache(disk: SimDisk) -> list[tuple[IndexHeader, bytes]]:
    """Index files that stay, oldest first."""
    checkpoint = load_checkpoint(disk)
    allowed_ms = 0 if checkpoint is None else checkpoint.index_ms
    files = [disk.read(f"index/{name}") for name in disk.list("index")]
    opened = [(IndexHeader._make(HEADER.unpack_from(data)), data) for data in files if data]
    return [(header, data) for header, data in opened if header.end_ms <= allowed_ms]


def found_by_apache(header: IndexHeader, data: bytes, topic: str, key: str) -> set[int]:
    """Positions that a chain leads to; a slot that names no item is an empty one."""
    key_hash, found = topic_key_hash(topic, key.encode()), set[int]()
    (number,) = SLOT.unpack_from(data, HEADER_BYTES + SLOT.size * (key_hash % TINY.index_slots))
    while 0 < number < header.item_count:
        location = HEADER_BYTES + SLOT.size * TINY.index_slots + ITEM_BYTES * number
        item_hash, position, _, number = ITEM.unpack_from(data, location)
        if item_hash == key_hash:
            found.add(position)
    return found


@pytest.mark.medium
@pytest.mark.parametrize("power", [True, False], ids=["power", "kill"])
async def test_an_index_file_that_apache_keeps_has_all_its_keys(
    power: bool, autojump_clock: object
) -> None:
    """Whenever the process exits: what the checkpoint vouches for is whole without our journal."""
    kept = 0
    for operation in range(20, 1_000, 37):
        disk, journal = SimDisk(random.Random(operation)), SentJournal()
        arm(disk, operation, power=power)
        config = SYNC if power else ASYNC
        await dies(disk, config, sending(1, journal, sync=power))
        for header, data in kept_by_apache(disk):
            for one in journal.sent:
                inside = header.begin_physical < one.at.physical_offset < header.end_physical
                if inside and one.draft.sys_flag & 0xC != 0xC:
                    found = found_by_apache(header, data, one.draft.topic, one.name)
                    assert one.at.physical_offset in found, f"operation {operation}: {one.name}"
                    kept += 1
    assert kept > 100


async def test_a_killed_broker_leaves_apache_the_keys_of_older_segments(
    autojump_clock: object,
) -> None:
    """Some seconds after the last message, no index file would be deleted, full or not."""
    disk, journal = SimDisk(random.Random(1)), SentJournal()
    async with running(disk, TINY) as store:
        for n in range(40):
            one = draft(f"m{n:031d}")
            journal.add(f"m{n:031d}", one, store.appender.append(one))
        store.write_out()
        await trio.sleep(5)
    reboot(disk, power=False)
    files = kept_by_apache(disk)
    assert len(files) == len(disk.list("index")) == 3
    first = journal.sent[0]
    assert first.at.physical_offset in found_by_apache(*files[0], first.draft.topic, first.name)

"""Tests that no damaged message is served after a bit of the commit log flipped on disk.

The store opens, serves all other messages, and reports that one as lost.
"""

import random
from contextlib import suppress

import msgspec
import pytest
import trio

from broker_trio.sim.disk import SimDisk
from broker_trio.store.store import Store
from broker_trio.wire.records.record import decode_record
from tests.sim.store.store_workload import SYNC, live, sending
from tests.simulator.checkers.stored import SentJournal, SentMessage

SEEDS = range(20)
ROLLS_SELDOM = msgspec.structs.replace(SYNC, commit_log_segment_bytes=16 << 10)


async def served(store: Store, journal: SentJournal) -> dict[tuple[str, int, int], bytes]:
    """Whatever pulls give, hot and cold, by offset."""
    found: dict[tuple[str, int, int], bytes] = {}
    for topic, queue_id in {(one.draft.topic, one.draft.queue_id) for one in journal.sent}:
        for waits in (False, True):
            offset, end = 0, store.queues.max_offset(topic, queue_id)
            while offset < end:
                position = (topic, queue_id, offset)
                got = None
                if not waits:
                    with suppress(trio.WouldBlock):
                        got = store.reader.get_nowait(*position, count_max=32)
                got = got or await store.reader.get(*position, count_max=32)
                for record in got.records:
                    message = decode_record(record)
                    found[topic, queue_id, message.queue_offset] = message.stored_body
                assert got.next_begin_offset > offset, "one bad record stops a queue"
                offset = got.next_begin_offset
    return found


@pytest.mark.medium
async def test_a_rotten_bit_is_never_served(autojump_clock: object) -> None:
    """Bodies and offsets are those that were sent; at most one record is missing, and is
    counted.
    """
    missing = 0
    for seed in SEEDS:
        disk, journal = SimDisk(random.Random(seed)), SentJournal()
        await live(disk, ROLLS_SELDOM, sending(seed, journal), stop=True)
        disk.restart()
        queued = [one for one in journal.sent if not one.draft.sys_flag & 0x4]
        sent = {position_of(one): one.draft.body for one in queued}
        rng = random.Random(f"rot {seed}")
        victim = rng.choice(journal.sent).at
        segment, inside = divmod(victim.physical_offset, ROLLS_SELDOM.commit_log_segment_bytes)
        path = f"commitlog/{segment * ROLLS_SELDOM.commit_log_segment_bytes:020d}"
        disk.flip_bit(path, 8 * inside + rng.randrange(8 * victim.size))

        async def use(store: Store, journal: SentJournal = journal, sent: dict = sent) -> None:
            nonlocal missing
            found = await served(store, journal)
            assert found.items() <= sent.items()
            lost = len(sent) - len(found)
            assert lost <= 1
            assert lost <= store.stats.corrupt_records
            assert lost <= store.findings.state.lost_count
            missing += lost

        await live(disk, ROLLS_SELDOM, use)
    assert missing > len(SEEDS) * 2 // 3


def position_of(one: SentMessage) -> tuple[str, int, int]:
    return one.draft.topic, one.draft.queue_id, one.at.queue_offset

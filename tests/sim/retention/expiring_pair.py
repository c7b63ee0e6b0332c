"""Runs a pair with small segments, deletes them, and stops and starts its slave."""

import msgspec
import trio

from tests.sim.admin_calls import create
from tests.sim.apache.apache_store import put
from tests.sim.auto_pair import auto_pair
from tests.simulator.cluster.cluster import SMALL
from tests.simulator.cluster.pair import is_in_sync
from tests.waiting import until

STORE = msgspec.structs.replace(SMALL, flush_disk_type="SYNC_FLUSH")


def drop_segments(store, offset):
    """Delete each segment that begins before `offset`."""
    while store.log.min_offset < offset:
        store.log.drop_first()
    # Otherwise the replica would fetch these young segments back from the other one.
    store.findings.state.freed_to = store.log.min_offset


async def expire_all(store, wait_s=0.5):
    """Fill the segment with another topic, and delete all before the next as retention does."""
    segment_bytes = store.log.segments.segment_bytes
    end = (store.log.max_offset // segment_bytes + 1) * segment_bytes
    while store.log.max_offset <= end:
        await put(store, "filler", 0, bytes(segment_bytes // 12))
    await trio.sleep(wait_s)  # The watermarks have to pass the segment.
    drop_segments(store, end)
    await store.queues.delete_expired(end)


async def start_pair(world):
    pair = await auto_pair(world, STORE)
    await create(pair)
    await trio.sleep(20)  # Younger nameservers support no failover.
    return pair


async def stop_slave(pair):
    await pair.stop("b")
    while pair.replica("a").min_copies > 1:
        await pair.send(1)  # The master degrades only while a send waits.


async def start_slave(pair):
    await pair.up("b")
    await until(lambda: is_in_sync(pair.replica("a"), pair.replica("b")))
    await until(lambda: pair.replica("a").min_copies == 2)
    await trio.sleep(1)


async def rebuild_slave_after_retention(pair):
    await stop_slave(pair)
    await expire_all(pair.parts("a").store, wait_s=15)
    pair.node("b").disk.put_in(None)
    await start_slave(pair)

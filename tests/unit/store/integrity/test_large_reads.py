"""A fast pass reads large blocks, and still repairs and adopts only from fresh bytes."""

import shutil
from contextlib import asynccontextmanager, closing

import pytest
from msgspec.structs import replace

from broker_trio.runtime.disk import RealDisk
from broker_trio.store.checksums.files import CHECKSUM_DIRECTORY
from broker_trio.store.integrity.chunk_reader import SCRUBBED_AT_ONCE
from broker_trio.store.log.segments import Segment
from broker_trio.wire.integrity import VerifyRequest
from tests.interop.damage import flip_bit
from tests.sim.store.store_workload import ASYNC, draft, running
from tests.waiting import until

pytestmark = pytest.mark.medium

CONFIG = replace(
    ASYNC, commit_log_segment_bytes=16 << 20, message_size_max=1 << 20, unflushed_bytes_max=16 << 20
)


@pytest.fixture
def read_sizes(monkeypatch):
    """The sizes of the log's reads from the device."""
    sizes = []
    read = Segment.read

    async def note_read(segment, offset, size, *, from_device=False):
        if from_device:
            sizes.append(size)
        return await read(segment, offset, size, from_device=from_device)

    monkeypatch.setattr(Segment, "read", note_read)
    return sizes


@asynccontextmanager
async def open_store(directory):
    with closing(RealDisk(str(directory))) as disk:
        async with running(disk, CONFIG, stop=True) as store:
            yield store


async def fill(directory):
    async with open_store(directory) as store:
        for number in range(90):
            store.appender.append(draft(str(number), body=(b"body %02d" % number).ljust(100_000)))
            store.write_out()


async def run_pass(store):
    state = store.integrity.findings.state
    store.integrity.verify(VerifyRequest())
    await until(lambda: state.last is not None, pause_s=0.005)
    return state


async def test_damage_in_a_later_block_costs_only_its_message(tmp_path, read_sizes):
    await fill(tmp_path)
    async with open_store(tmp_path) as store:
        flip_bit(tmp_path, b"body 50")
        state = await run_pass(store)
    assert (state.lost_count, state.last.left_damage) == (1, False)
    assert max(read_sizes) == 8 * SCRUBBED_AT_ONCE


async def test_checksums_are_adopted_from_single_chunks(tmp_path, read_sizes):
    await fill(tmp_path)
    shutil.rmtree(tmp_path / CHECKSUM_DIRECTORY)
    async with open_store(tmp_path) as store:
        state = await run_pass(store)
    assert (state.last.left_damage, max(read_sizes)) == (False, SCRUBBED_AT_ONCE)

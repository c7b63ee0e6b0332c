"""Large reads and reading ahead change neither the chunks nor their errors."""

import errno

import pytest
import trio

from broker_trio.store.checksums.chunks import LogChunk
from broker_trio.store.checksums.pages import PAGE_SPAN, decode_pages
from broker_trio.store.integrity.chunk_reader import SCRUBBED_AT_ONCE as CHUNK
from broker_trio.store.integrity.chunk_reader import open_chunk_reader
from broker_trio.store.integrity.scrubber import GENTLE_BYTES_PER_S
from broker_trio.wire.integrity import VERIFY_BYTES_PER_S

END = 18 * CHUNK + 100
BEGINS = range(0, END, CHUNK)


class Device:
    """`reads` has the first chunk and the number of chunks of each read."""

    def __init__(self):
        self.data = bytearray((bytes(range(251)) * (END // 251 + 1))[:END])
        self.reads = []
        self.bad_offset = self.failing_offset = -1
        self.single_from = END

    async def read(self, begin, end):
        if end > self.single_from:
            end = min(end, begin + CHUNK)
        self.reads.append((begin // CHUNK, len(range(begin, end, CHUNK))))
        await trio.lowlevel.checkpoint()
        if begin <= self.failing_offset < end:
            raise OSError(errno.EMFILE, "too many files")
        pages = decode_pages(range(begin, end, PAGE_SPAN), b"")
        unreadable_bytes = int(begin <= self.bad_offset < end)
        return LogChunk(begin, bytes(self.data[begin:end]), pages, unreadable_bytes)

    async def read_all(self, bytes_per_s=VERIFY_BYTES_PER_S):
        async with open_chunk_reader(self.read, END, bytes_per_s) as reader:
            return [await reader.read(begin) for begin in BEGINS]


async def test_only_a_fast_pass_reads_large_blocks_and_gets_the_same_chunks():
    slow, fast = Device(), Device()
    assert await slow.read_all(GENTLE_BYTES_PER_S) == await fast.read_all()
    assert slow.reads == [(number, 1) for number in range(19)]
    assert fast.reads == [(0, 8), (8, 8), (16, 3)]


async def test_read_error_is_reported_for_its_chunk_alone():
    device = Device()
    device.bad_offset = 10 * CHUNK + 5
    chunks = await device.read_all()
    assert [chunk.begin for chunk in chunks if chunk.unreadable_bytes] == [10 * CHUNK]


async def test_failure_of_a_read_in_advance_is_raised_as_it_is():
    device = Device()
    device.failing_offset = 10 * CHUNK
    with pytest.raises(OSError, match="too many files"):
        await device.read_all()


@pytest.mark.parametrize("is_single", [False, True])
async def test_bytes_from_before_a_repair_are_not_handed_out(is_single, autojump_clock):
    """The scrubber forgets them after its own repair, and reads single chunks to adopt them."""
    device = Device()
    device.single_from = 8 * CHUNK if is_single else END
    async with open_chunk_reader(device.read, END, VERIFY_BYTES_PER_S) as reader:
        for begin in BEGINS[:8]:
            await reader.read(begin)
        await trio.sleep(1)
        assert len(device.reads) == 2
        device.data[8 * CHUNK] ^= 1
        if not is_single:
            reader.forget()
        assert (await reader.read(8 * CHUNK)).data == device.data[8 * CHUNK : 9 * CHUNK]

"""Gives tests of repairs a filled store, a copy of it as the other replica, and damage."""

import random
from contextlib import asynccontextmanager
from typing import NamedTuple

import msgspec
import trio

from broker_trio.broker.integrity.source import RepairSource
from broker_trio.sim.disk import SimDisk
from broker_trio.store.checksums.chunks import LogChunk
from broker_trio.store.checksums.pages import PAGE_SPAN, decode_pages
from broker_trio.store.config import TINY
from broker_trio.store.integrity.peer import PeerChunk, PeerUnavailableError
from broker_trio.store.recovery.watermarks import load_watermarks, save_watermarks
from broker_trio.wire.integrity import VerifyRequest
from broker_trio.wire.replication import FetchLog
from tests.sim.store.store_workload import draft, files, running
from tests.waiting import until

SEGMENT = 128 << 10  # two pages of checksums and a short one
CONFIG = msgspec.structs.replace(
    TINY,
    flush_disk_type="SYNC_FLUSH",
    commit_log_segment_bytes=SEGMENT,
    consume_queue_segment_units=512,
    index_items=2_000,
    unflushed_bytes_max=1 << 20,
)


class StoreAsPeer:
    """Stands in for the network between two stores. It raises `error` while that is set."""

    def __init__(self, store=None):
        self.store = store
        self.error = None
        self.common_end = 1 << 60
        self.has_resigned = False

    async def fetch_log(self, begin, end):
        return await self._fetch(FetchLog(begin, end, SEGMENT, wants_data=True, differs=False))

    async def fetch_checksums(self, begin, end, *, differs=False):
        return await self._fetch(FetchLog(begin, end, SEGMENT, wants_data=False, differs=differs))

    async def _fetch(self, request):
        await trio.sleep(0.001)
        if self.error is not None:
            raise self.error
        if self.store is None:
            raise PeerUnavailableError("the other replica does not respond")
        part = await RepairSource(self.store, tuple).read_part(request)
        pages = decode_pages(range(request.begin, request.end, PAGE_SPAN), part.pages)
        chunk = LogChunk(request.begin, part.data, pages)
        common_end = min(self.common_end, part.log_end)
        return PeerChunk(chunk, common_end, part.log_begin, part.modified_ms, part.is_gone)

    async def fetch_file(self, _path):
        return None

    async def resign(self):
        self.has_resigned = True


class FilledStore(NamedTuple):
    """A stopped store, the log offsets of each message, and the log's bytes."""

    disk: SimDisk
    spans: list[range]
    log: bytes

    def list_changed(self, disk):
        """Return the messages whose bytes on the device are not those that were written."""
        now = read_log(disk).ljust(len(self.log), b"\0")
        return [
            number
            for number, span in enumerate(self.spans)
            if now[span.start : span.stop] != self.log[span.start : span.stop]
        ]


async def fill_store(seed=0, count=400):
    """Message n is at offset n // 2 of queue n % 2."""
    rng = random.Random(seed)
    disk = SimDisk(rng)
    spans = []
    async with running(disk, CONFIG, stop=True) as store:
        for number in range(count):
            body = rng.randbytes(rng.choice((5, 30, 200, 2_400)))
            at = store.appender.append(draft(f"m{number:031d}", queue_id=number % 2, body=body))
            spans.append(range(at.physical_offset, at.next_physical_offset))
    disk.restart()
    return FilledStore(disk, spans, read_log(disk))


async def copy_disk(disk, seed=0):
    copy = SimDisk(random.Random(seed))
    for path in disk.list_files():
        await copy.replace(path, disk.read(path))
    return copy


@asynccontextmanager
async def serve_copy(disk):
    """Run a copy of a stopped store, which has no other replica itself, and yield it as a peer."""
    async with running(await copy_disk(disk), CONFIG) as store:
        yield StoreAsPeer(store)


@asynccontextmanager
async def run_pair(one_disk, other_disk):
    to_one = StoreAsPeer()
    to_other = StoreAsPeer()
    async with (
        running(one_disk, CONFIG, peer=to_other) as to_one.store,
        running(other_disk, CONFIG, peer=to_one) as to_other.store,
    ):
        yield to_one.store, to_other.store


def locate(offset):
    return f"commitlog/{offset - offset % SEGMENT:020d}", offset % SEGMENT


def flip(disk, offset, **options):
    path, position = locate(offset)
    disk.flip_bit(path, 8 * position + 1, **options)


def read_log(disk):
    paths = disk.list_files("commitlog/")
    segments = [locate(base)[0] for base in range(0, int(paths[-1][-20:]) + 1, SEGMENT)]
    parts = [disk.peek_device(path) if path in paths else b"" for path in segments]
    return b"".join(part.ljust(SEGMENT, b"\0") for part in parts).rstrip(b"\0")


async def forget_checksums(disk):
    """Leave the watermarks as 0.9.0 writes them."""
    await save_watermarks(disk, msgspec.structs.replace(load_watermarks(disk), has_checksums=False))
    for path in files(disk, "broker_trio/checksums"):
        disk.unlink(path)


async def verify(store, **options):
    """Run a pass, and return the report after it."""
    before = store.integrity.report().last
    store.integrity.verify(VerifyRequest(**options))
    await until(lambda: store.integrity.report().last is not before, 120, pause_s=0.05)
    return store.integrity.report()


def list_lost(findings):
    return sorted(
        2 * offset + run.queue_id
        for finding in findings
        for run in finding.messages
        for offset in range(run.first_offset, run.first_offset + run.count)
    )

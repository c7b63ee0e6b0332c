"""Runs a mixed workload on one store, until it ends or the disk goes down."""

import random
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from functools import partial
from typing import Any

import msgspec
import trio

from broker_trio.model.hashes import tags_code
from broker_trio.runtime.seams import Disk
from broker_trio.sim.clock import SimClock
from broker_trio.sim.disk import SimDisk
from broker_trio.sim.disk_faults import Dead
from broker_trio.store.config import TINY, StoreConfig
from broker_trio.store.entry import Appended
from broker_trio.store.log.appender import Appender
from broker_trio.store.store import Draft, Recovered, Store
from broker_trio.store.user import NoBroker
from broker_trio.wire.records.batch import encode_batch
from tests.simulator.checkers.stored import SentJournal

HOST = b"\x7f\x00\x00\x01\x00\x00\x2a\x9f"
# Everything happens within a run of a second: flushes, checkpoints, rolls of every kind of file.
ASYNC = msgspec.structs.replace(
    TINY, flush_interval_ms=30, queue_flush_interval_ms=40, checkpoint_interval_ms=60
)
SYNC = msgspec.structs.replace(ASYNC, flush_disk_type="SYNC_FLUSH")


def draft(name: str, topic: str = "T", queue_id: int = 0, *, body: bytes = b"hello") -> Draft:
    """A message that can be told from every other."""
    tags = f"UNIQ_KEY\x01{name}\x02TAGS\x01{topic}\x02".encode()
    return Draft(topic, queue_id, body, tags, 7, 0, 1_699_000_000_000, HOST, tags_code(topic))


def append_batch(appender: Appender, like: Draft, items: list[tuple]) -> list[Appended]:
    """Append items (flag, body, properties) to the queue of `like`."""
    body = encode_batch(items)
    batch = appender.append_batch(msgspec.structs.replace(like, body=body, properties=b""))
    return [
        Appended(position, offset, size, stored_ms, position + size)
        for _, _, offset, position, size, _, stored_ms, _, _ in batch.entries()
    ]


@dataclass
class Workload:
    """Sends to a store: some topics and queues, batches, large and odd ones, in bursts."""

    seed: int
    journal: SentJournal
    steps: int = 24
    prefix: str = "w"
    sent: int = 0
    rng: random.Random = field(init=False)

    def __post_init__(self) -> None:
        self.rng = random.Random(f"{self.seed}/{self.prefix}")

    def _name(self) -> str:
        """A key as clients make them: 32 characters."""
        return self.prefix + f"{self.sent:0{32 - len(self.prefix)}d}"

    def _next(self) -> Draft:
        rng = self.rng
        self.sent += 1
        name = self._name()
        topic = rng.choice(("orders", "orders", "logs", "%RETRY%g"))
        size = rng.choice((0, 20, 90, 200, 700, 1500))
        one = draft(name, topic, rng.randrange(3), body=rng.randbytes(size))
        kind = rng.random()
        if kind < 0.08:
            one.sys_flag = rng.choice((0x4, 0xC))
        elif kind < 0.16:
            one.topic, one.queue_id = "SCHEDULE_TOPIC_XXXX", 2
            one.properties += b"DELAY\x013\x02"
        return one

    def step(self, store: Store, *, sync: bool) -> None:
        """What one socket read brings: some messages, one write."""
        sent: list[tuple[int, Callable[[bool], None]]] = []
        for burst in self.burst(store):
            sent += burst
        for end, tell in sent:
            if sync:
                store.when_durable(end, tell)
        store.write_out()
        if not sync:
            for _, tell in sent:
                tell(True)

    def burst(self, store: Store) -> Iterator[list[tuple[int, Callable[[bool], None]]]]:
        """Append what one read brings: for each append the ends, and who wants to be told."""
        for _ in range(self.rng.choice((1, 1, 2, 6))):
            if self.rng.random() < 0.2:
                yield self._batch(store)
                continue
            one = self._next()
            name = one.properties.split(b"\x02")[0][9:].decode()
            at = store.appender.append(one)
            yield [(at.next_physical_offset, self.journal.add(name, one, at))]

    def _batch(self, store: Store) -> list[tuple[int, Callable[[bool], None]]]:
        first = draft("batch", "batches", self.rng.randrange(2))
        items, drafts = [], []
        for _ in range(self.rng.randrange(1, 6)):
            self.sent += 1
            name = self._name()
            body = self.rng.randbytes(self.rng.choice((1, 60, 300)))
            one = draft(name, "batches", first.queue_id, body=body)
            drafts.append((name, one))
            items.append((one.flag, one.body, one.properties))
        return [
            (at.next_physical_offset, self.journal.add(name, one, at))
            for (name, one), at in zip(
                drafts, append_batch(store.appender, first, items), strict=True
            )
        ]

    async def run(self, store: Store, *, sync: bool) -> None:
        """All steps, with pauses in which flushes and checkpoints happen."""
        for _ in range(self.steps):
            self.step(store, sync=sync)
            await trio.sleep(self.rng.choice((0.0, 0.001, 0.01, 0.04)))
        await store.wait_flushed(store.log.max_offset)


Use = Callable[[Store], Awaitable[None]]


def sending(seed: int, journal: SentJournal, *, sync: bool = True, **options: Any) -> Use:
    """A life in which one `Workload` runs."""
    return partial(Workload(seed, journal, **options).run, sync=sync)


def new_store(disk: Disk, config: StoreConfig, **options: Any) -> Store:
    store = Store(disk, SimClock(), random.Random(1), config, HOST, process_id=1, **options)
    store.attach(NoBroker())
    return store


@asynccontextmanager
async def running(
    disk: Disk, config: StoreConfig, *, stop: bool = False, **options: Any
) -> AsyncIterator[Store]:
    """One life of a store: it is open in the block, and then stopped cleanly or cancelled."""
    store = new_store(disk, config, **options)
    async with trio.open_nursery() as nursery:
        await nursery.start(store.run)
        yield store
        if stop:
            await store.stop()
        nursery.cancel_scope.cancel()


async def live(disk: Disk, config: StoreConfig, use: Use, **options: bool) -> Recovered:
    """Call `use` with a running store; return what its recovery found."""
    async with running(disk, config, **options) as store:
        recovered = store.recovered
        await use(store)
    return recovered


def arm(disk: SimDisk, operation: int, *, power: bool) -> None:
    """Let the disk lose its power, or its process be killed, at this operation."""
    if power:
        disk.faults.power_off_at(operation)
    else:
        disk.faults.kill_at(operation)


def reboot(disk: SimDisk, *, power: bool) -> None:
    """Cut the power or kill the process now, and make the disk ready for the next one."""
    disk.crash(power=power)
    disk.restart()


def files(disk: SimDisk, directory: str) -> dict[str, bytes]:
    """Every file below a directory with its content."""
    found: dict[str, bytes] = {}
    for name in disk.list(directory):
        path = f"{directory}/{name}"
        try:
            found[path] = disk.read(path)
        except IsADirectoryError:
            found |= files(disk, path)
    return found


async def dies(disk: SimDisk, config: StoreConfig, use: Use, *, stop: bool = False) -> bool:
    """Like `live`, on a disk that may go down; whether it did. The disk is up again afterwards."""
    died = False
    try:
        await live(disk, config, use, stop=stop)
    except* Dead:
        died = True
    disk.faults.clear()
    disk.restart()
    return died


async def nothing(store: Store) -> None:
    """A life in which nothing is sent."""

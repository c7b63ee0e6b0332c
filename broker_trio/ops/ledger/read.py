"""Reads back all messages of a topic: each queue from its first offset to its end.

    queue ─ bounds ─▶ pull, pull, … ─▶ FoundMessage │ Damaged │ foreign │ hole ─▶ QueueRead

As sketched, each offset of a queue turns out to be one of four things, and a `QueueRead` record
sums the queue up. This is `ledger read`, and the end of a drill. `ledger write` or the drill has
sent numbered messages before. `LedgerReader` records those that it finds in a ledger, which
judge.py compares with what was sent. Any other is a *foreign message*.

No offset is committed: the result depends on the store alone, and reading twice does no harm. A
queue's end is taken when its reading begins. If a broker is silent for `patience_s`, the queue is
recorded as incomplete, and its missing messages do not count as lost. If a broker responds but has
no message at an offset within the queue, that is a *hole in the queue*: the reader skips it, and an
acknowledged message that belongs there counts as lost.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final, NamedTuple, Protocol, final

import trio

from broker_trio.client.errors import AccessRefused
from broker_trio.model.errors import BrokerTrioError, RemoteProtocolError
from broker_trio.ops.ledger.file import LedgerFile
from broker_trio.ops.ledger.payload import Numbered, parse_body
from broker_trio.ops.ledger.records import (
    TEXT_MAX,
    Damaged,
    Ended,
    FoundMessage,
    QueueRead,
    Reading,
)
from broker_trio.runtime.seams import Clock

QUEUES_AT_ONCE: Final = 8
COUNT: Final = 32
PAUSE_S: Final = 0.5
RESPONSES_WITHOUT_PROGRESS_MAX: Final = 5


class Stored(NamedTuple):
    """A message as its queue returns it."""

    offset: int
    body: bytes
    keys: list[str]
    store_ms: int


class PulledBatch(NamedTuple):
    """The messages of one pull, and the offset of the next."""

    messages: Sequence[Stored]
    next_offset: int


class QueueSource(Protocol):
    """A topic's queues. Each call raises BrokerTrioError where it got no usable response."""

    async def queues(self) -> Sequence[tuple[str, int]]:
        """Broker name and number of each queue."""
        ...

    async def bounds(self, broker: str, queue: int) -> tuple[int, int]:
        """The first offset, and the next one to be written."""
        ...

    async def stored_end(self, broker: str, queue: int) -> int:
        """The queue's end at the master, with the messages that cannot be read yet."""
        ...

    async def pull(self, broker: str, queue: int, offset: int, count: int) -> PulledBatch:
        """Read messages of one queue.

        Raises RemoteProtocolError where the response holds a broken record.
        """
        ...


@dataclass(slots=True)
class ReadingProgress:
    """The progress of a reading, for a display."""

    queues: int = 0
    queues_done: int = 0
    messages: int = 0  # including those that no ledger sent
    expected: int = 0  # in the queues begun so far
    found: int = 0
    damaged: int = 0
    incomplete: int = 0
    refusal: AccessRefused | None = None  # it ended a queue's reading


@final
class LedgerReader:
    """Reads one topic once."""

    def __init__(
        self,
        file: LedgerFile,
        source: QueueSource,
        clock: Clock,
        reader: str,
        topic: str,
        *,
        patience_s: float = 30.0,
    ) -> None:
        self.progress = ReadingProgress()
        self._file = file
        self._source = source
        self._clock = clock
        self._reader = reader
        self._topic = topic
        self._patience_s = patience_s

    async def run(self) -> None:
        """Read all queues. Raises BrokerTrioError where the topic has no route."""
        clock = self._clock
        queues = await self._source.queues()
        self.progress.queues = len(queues)
        self._file.add(
            Reading(
                reader=self._reader, topic=self._topic,
                t=clock.monotonic(), wall_ms=clock.wall_ms(),
            )
        )  # fmt: skip
        limit = trio.CapacityLimiter(QUEUES_AT_ONCE)
        async with trio.open_nursery() as nursery:
            for broker, queue in queues:
                nursery.start_soon(self._read_queue, broker, queue, limit)
        self._file.add(Ended(t=clock.monotonic(), wall_ms=clock.wall_ms()))
        await self._file.flush()

    async def _read_queue(self, broker: str, queue: int, limit: trio.CapacityLimiter) -> None:
        async with limit:
            one = _Queue(self._file, self._source, self.progress, broker, queue)
            with trio.CancelScope() as patience:
                await one.read(patience, self._patience_s)
            self._file.add(one.ended())
            self.progress.queues_done += 1
            self.progress.incomplete += not one.is_complete


@final
class _Queue:
    """One queue, and the next offset to read."""

    def __init__(
        self,
        file: LedgerFile,
        source: QueueSource,
        progress: ReadingProgress,
        broker: str,
        queue: int,
    ) -> None:
        self._file = file
        self._source = source
        self._progress = progress
        self._broker = broker
        self._queue = queue
        self._low = self._high = self._at = 0
        self._found = self._foreign = self._damaged = self._seen = self._idle = 0
        self._stored_end: int | None = None
        self._problem = "its broker does not respond"
        self.is_complete = False

    async def read(self, patience: trio.CancelScope, patience_s: float) -> None:
        """Ask for the queue's bounds, and then pull up to that end.

        A failed request is repeated. After `patience_s` without progress, `patience` cancels the
        reading, and the queue stays incomplete.
        """
        patience.deadline = trio.current_time() + patience_s
        begun = False
        while not begun or self._at < self._high:
            try:
                if begun:
                    helped = await self._pull()
                else:
                    begun = helped = await self._begin()
            except AccessRefused as error:  # The account is refused, which no retry would change.
                self._problem = str(error)
                self._progress.refusal = error
                return
            except BrokerTrioError as error:
                self._problem = str(error)
                await trio.sleep(PAUSE_S)
                continue
            if helped:
                patience.deadline = trio.current_time() + patience_s
        self.is_complete = True

    async def _begin(self) -> bool:
        """Take the queue's bounds, unless they lack messages that the master has.

        A new master hides the last messages of its predecessor until a second replica has them.
        They may be acknowledged, and would count as lost.
        """
        if self._stored_end is None:
            self._stored_end = await self._source.stored_end(self._broker, self._queue)
        low, high = await self._source.bounds(self._broker, self._queue)
        if high < self._stored_end:
            self._problem = f"it ends at {self._stored_end}, but can be read only up to {high}"
            await trio.sleep(PAUSE_S)
            return False
        self._low = self._at = low
        self._high = high
        self._progress.expected += high - low
        return True

    async def _pull(self) -> bool:
        """Pull once, and return whether the reading has advanced.

        After a pull without progress (`_idle`), the next asks for a single message. An offset that
        gives nothing `RESPONSES_WITHOUT_PROGRESS_MAX` times is skipped as a hole.
        """
        before = self._at
        count = 1 if self._idle else COUNT
        try:
            batch = await self._source.pull(self._broker, self._queue, before, count)
        except RemoteProtocolError as error:
            self._handle_bad_response(str(error), alone=count == 1)
            return self._at > before
        for stored in batch.messages:
            if before <= stored.offset < self._high:
                self._take(stored)
        self._at = max(before, min(batch.next_offset, self._high))
        if self._at > before:
            self._idle = 0
            return True
        self._problem = (
            f"its broker returns nothing at offset {before}, though it ends at {self._high}"
        )
        self._idle += 1
        if self._idle < RESPONSES_WITHOUT_PROGRESS_MAX:
            await trio.sleep(PAUSE_S)
            return False
        self._at = before + 1
        self._idle = 0
        return True

    def _handle_bad_response(self, why: str, *, alone: bool) -> None:
        """After a response that cannot be decoded: pull one by one, to find the broken record."""
        self._problem = why
        if not alone:
            self._idle = 1
            return
        self._note_damaged(self._at, why)
        self._at += 1
        self._seen += 1

    def _take(self, stored: Stored) -> None:
        self._seen += 1
        self._progress.messages += 1
        parsed = parse_body(stored.body, stored.keys)
        match parsed:
            case None:
                self._foreign += 1
            case Numbered(writer, n):
                self._found += 1
                self._progress.found += 1
                self._file.add(
                    FoundMessage(
                        broker=self._broker, queue=self._queue, offset=stored.offset,
                        writer=writer, n=n, store_ms=stored.store_ms,
                    )
                )  # fmt: skip
            case str():
                self._note_damaged(stored.offset, parsed)

    def _note_damaged(self, offset: int, why: str) -> None:
        self._damaged += 1
        self._progress.damaged += 1
        self._file.add(
            Damaged(broker=self._broker, queue=self._queue, offset=offset, why=why[:TEXT_MAX])
        )

    def ended(self) -> QueueRead:
        """The record of this queue's reading."""
        read = self._at - self._low
        return QueueRead(
            broker=self._broker,
            queue=self._queue,
            low=self._low,
            high=self._high,
            found=self._found,
            foreign=self._foreign,
            holes=max(0, read - self._seen),
            complete=self.is_complete,
            why="" if self.is_complete else self._problem[:TEXT_MAX],
        )

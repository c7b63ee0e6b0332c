"""Holds pulls that found no message until one arrives (long polling).

    hold     keeps a pull under (topic, queue id), with the offset and tags that it wants
    arrived  wakes the pulls that want a dispatched message, oldest first
    expired  answers a pull at its deadline, possibly without messages

A pull reads and is held in one synchronous step, so no message can arrive in between (the lost
wake-up of RocketMQ #7358). A woken pull runs once more and is not held again. One task watches a
heap of the deadlines. A pull whose connection closes is dropped.
"""

import heapq
from collections.abc import Callable
from dataclasses import dataclass
from typing import Final, final

import trio

from broker_trio.model.errors import Refused
from broker_trio.remoting.dispatch import (
    Later,
    Parked,
    Request,
    Response,
    Session,
    answer_to,
    settle,
)
from broker_trio.runtime.seams import Clock
from broker_trio.store.entry import Entry

CODES_MAX: Final = 2_000_000  # tag codes of all held pulls together
CODE_BYTES: Final = 70  # the memory of one; an SQL92 expression counts by its length

Rerun = Callable[[], Response | Parked | Later]


@dataclass(slots=True, eq=False)
class HeldPull:
    """One waiting pull. If `codes` is None, any tag matches."""

    request: Request
    topic: str
    queue_id: int
    offset: int
    codes: frozenset[int] | None
    deadline: float
    rerun: Rerun
    may_match: Callable[[bytes], bool] | None = None  # of an SQL92 filter; takes the properties
    sql_length: int = 0
    gone: bool = False


@final
class HeldPulls:
    """All waiting pulls of one broker."""

    def __init__(self, clock: Clock, held_max: int) -> None:
        self.held_max, self.codes_max = held_max, CODES_MAX
        self.count = self.codes = 0
        self.woken = 0
        self._clock = clock
        self._by_queue: dict[tuple[str, int], list[HeldPull]] = {}
        self._by_session: dict[int, set[HeldPull]] = {}
        self._deadlines: list[tuple[float, int, HeldPull]] = []
        self._sequence = 0
        self._sooner = trio.Event()
        self._cold: list[tuple[Request, Later]] = []
        self._cold_work = trio.Event()

    @property
    def full(self) -> bool:
        return self.count >= self.held_max or self.codes >= self.codes_max

    def hold(self, held: HeldPull) -> None:
        """Hold a pull until a message arrives, its deadline passes or its connection closes."""
        self.count += 1
        self.codes += len(held.codes or ()) + held.sql_length // CODE_BYTES
        self._by_queue.setdefault((held.topic, held.queue_id), []).append(held)
        self._by_session.setdefault(held.request.session.id, set()).add(held)
        self._sequence += 1
        if not self._deadlines or held.deadline < self._deadlines[0][0]:
            self._sooner.set()
        heapq.heappush(self._deadlines, (held.deadline, self._sequence, held))

    def arrived(self, entries: list[Entry]) -> None:
        """Wake the pulls that want these messages; an unwanted one costs one dict look-up."""
        table = self._by_queue
        if not table:
            return
        for entry in entries:
            waiting = table.get((entry.topic, entry.queue_id))
            if waiting is None:
                continue
            for held in [h for h in waiting if wants(h, entry)]:
                self.woken += 1
                self._release(held)

    def wake_all(self) -> None:
        """Answer every held pull now, for example because the broker stops."""
        for waiting in list(self._by_queue.values()):
            for held in list(waiting):
                self._release(held)

    def session_closed(self, session: Session) -> None:
        """Drop the pulls of a connection that has ended."""
        for held in list(self._by_session.get(session.id, ())):
            self._remove(held)

    def _remove(self, held: HeldPull) -> None:
        held.gone = True
        self.count -= 1
        self.codes -= len(held.codes or ()) + held.sql_length // CODE_BYTES
        key = (held.topic, held.queue_id)
        waiting = self._by_queue[key]
        waiting.remove(held)
        if not waiting:
            del self._by_queue[key]
        mine = self._by_session[held.request.session.id]
        mine.discard(held)
        if not mine:
            del self._by_session[held.request.session.id]

    def _release(self, held: HeldPull) -> None:
        self._remove(held)
        try:
            held.request.require()  # its account may have lost the right meanwhile
            result = held.rerun()
        except Refused as refusal:
            result = answer_to(refusal)
        if isinstance(result, Response):
            held.request.answer(result)
        else:
            assert not isinstance(result, Parked), "a pull is held once"
            self._cold.append((held.request, result))
            self._cold_work.set()

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Expire pulls at their deadline, and finish woken pulls that must read from disk."""
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._expire)
            nursery.start_soon(self._finish_cold, nursery)
            task_status.started()

    async def _expire(self) -> None:
        while True:
            heap = self._deadlines
            now = self._clock.monotonic()
            while heap and (heap[0][2].gone or heap[0][0] <= now):
                held = heapq.heappop(heap)[2]
                if not held.gone:
                    self._release(held)
            self._sooner = trio.Event()
            wait = heap[0][0] - now if heap else 3600.0
            with trio.move_on_after(wait):
                await self._sooner.wait()

    async def _finish_cold(self, nursery: trio.Nursery) -> None:
        while True:
            await self._cold_work.wait()
            self._cold_work = trio.Event()
            work, self._cold = self._cold, []
            for request, later in work:
                nursery.start_soon(_finish, request, later)


async def _finish(request: Request, later: Later) -> None:
    result = await settle(later)
    assert isinstance(result, Response), "a pull is held once"
    request.answer(result)


def wants(held: HeldPull, entry: Entry) -> bool:
    """Whether this arrival is one that the pull waits for."""
    if entry.queue_offset < held.offset:
        return False
    if held.may_match is not None:
        return held.may_match(entry.properties)
    return held.codes is None or entry.tags_code in held.codes

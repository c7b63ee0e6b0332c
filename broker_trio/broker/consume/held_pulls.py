"""Holds pulls that found no message until one arrives (long polling).

    hold              keeps a pull under its topic and queue id, with the offset and tags it wants
    arrived           resumes the pulls that want a dispatched message, oldest first
    _resume_overdue   resumes a pull at its deadline, possibly without messages

A pull reads and is held in one task step, so no message can arrive in between (the lost
wake-up of RocketMQ #7358). A resumed pull runs once more and is not held again. A pull whose
connection closes is dropped.

One task watches the deadlines. Under load a pull is resumed within milliseconds, so only those that
still wait when this task wakes enter its heap. The others cost neither sorting nor memory.

Thousands of pulls may be due at once. So whoever makes them due resumes only `RESUMED_A_STEP` of
them, and that task resumes the others.
"""

import heapq
from collections.abc import Callable
from itertools import islice
from math import inf
from typing import Final, NamedTuple, final

import msgspec
import trio

from broker_trio.model.errors import Refused
from broker_trio.remoting.dispatch import (
    Later,
    Parked,
    Request,
    Response,
    Session,
    await_later,
    error_response,
)
from broker_trio.runtime.seams import Clock
from broker_trio.runtime.slices import for_each, in_slices
from broker_trio.store.entry import Entry

CODES_MAX: Final = 2_000_000  # tag codes in the filters of all held pulls together
CODE_BYTES: Final = 70  # the memory of one tag code; an SQL92 expression counts by its length
RESUMED_A_STEP: Final = 16
PAUSED_OFFSET: Final = 1 << 63  # A paused group's pull waits for this offset, which no message has.
DROPPED_A_STEP: Final = 500  # deadlines, or pulls of a closed connection, in one task step
IDLE_S: Final = 3600.0

Resume = Callable[[], Response | Parked | Later]


class HeldPull(msgspec.Struct, eq=False):
    """One waiting pull. If `codes` is None, any tag matches."""

    request: Request
    topic: str
    queue_id: int
    offset: int
    codes: frozenset[int] | None
    deadline: float
    resume: Resume  # `PullRequests._resume_pull`, except in a pause or at a stop
    may_match: Callable[[bytes], bool] | None = None  # An SQL92 filter judges the properties.
    sql_length: int = 0
    number: int = 0  # `hold` assigns it.
    cost: int = 0  # `hold` sets how much the pull counts against `CODES_MAX`.


class _DiskRead(NamedTuple):
    """A resumed pull whose messages are not in the page cache."""

    request: Request
    read: Later


@final
class HeldPulls:
    """All waiting pulls of one broker."""

    def __init__(self, clock: Clock, held_max: int) -> None:
        self.held_max = held_max
        self.codes_max = CODES_MAX
        self.codes = 0
        self.woken = 0
        self._clock = clock
        # In each of these five tables, the key of a pull is its number.
        self._all: dict[int, HeldPull] = {}
        self._due: dict[int, HeldPull] = {}
        self._not_in_heap: dict[int, HeldPull] = {}
        self._by_queue: dict[tuple[str, int], dict[int, HeldPull]] = {}
        self._by_session: dict[int, dict[int, HeldPull]] = {}
        # This heap has only deadlines and numbers, so it keeps no finished pull alive.
        self._deadlines: list[tuple[float, int]] = []
        self._wakes_at = inf  # The task sleeps until then.
        self._last_number = 0
        self._wake_task = trio.Event()
        self._disk_reads: list[_DiskRead] = []
        self._has_disk_reads = trio.Event()

    @property
    def count(self) -> int:
        return len(self._all)

    @property
    def full(self) -> bool:
        return self.count >= self.held_max or self.codes >= self.codes_max

    def hold(self, held: HeldPull) -> None:
        """Hold a pull until a message arrives, its deadline passes or its connection closes."""
        held.cost = len(held.codes or ()) + held.sql_length // CODE_BYTES
        self.codes += held.cost
        self._last_number += 1
        number = self._last_number
        held.number = number
        self._all[number] = held
        self._by_queue.setdefault((held.topic, held.queue_id), {})[number] = held
        self._by_session.setdefault(held.request.session.id, {})[number] = held
        self._not_in_heap[number] = held
        if held.deadline < self._wakes_at:
            self._wake_task.set()

    def has_filter(self, topic: str, queue_id: int) -> bool:
        """Return whether a pull with a tag filter or an SQL92 filter waits at this queue."""
        waiting = self._by_queue.get((topic, queue_id))
        return waiting is not None and any(
            held.codes is not None or held.may_match is not None for held in waiting.values()
        )

    def arrived(self, entries: list[Entry]) -> None:
        """Resume the pulls that want these messages. An unwanted one costs one dict look-up."""
        table = self._by_queue
        if not table:
            return
        for entry in entries:
            waiting = table.get((entry.topic, entry.queue_id))
            if not waiting:
                continue
            wanting = [number for number, held in waiting.items() if wants(held, entry)]
            for number in wanting:
                self.woken += 1
                self._due[number] = waiting.pop(number)
        if self._due:
            self._resume_some_due()

    def wake_all(self) -> None:
        """Resume every held pull soon, for example because its slave has a master again."""
        self._due.update(self._all)
        self._resume_some_due()

    def wake_paused(self) -> None:
        """Resume the pulls of paused groups soon, because one of these groups was resumed."""
        for number, held in self._all.items():
            if held.offset == PAUSED_OFFSET:
                self._due[number] = held
        self._resume_some_due()

    def wake_queue(self, topic: str, queue_id: int) -> None:
        """Resume the pulls at one queue soon, so that a group that was reset pulls again."""
        self._due.update(self._by_queue.get((topic, queue_id), {}))
        self._resume_some_due()

    def wake_topic(self, topic: str) -> None:
        """Resume the pulls of a deleted topic soon, so that their consumers commit again."""
        for (held_topic, _), waiting in self._by_queue.items():
            if held_topic == topic:
                self._due.update(waiting)
        self._resume_some_due()

    def wake_session(self, session: Session) -> None:
        """Resume the pulls of one connection soon, because its client has changed a filter."""
        self._due.update(self._by_session.get(session.id, {}))
        self._resume_some_due()

    async def respond_to_all(self, find_refusal: Callable[[Request], Response | None]) -> None:
        """Refuse or resume the pulls that are held now, because the broker stops."""

        def respond(held: HeldPull) -> None:
            refusal = find_refusal(held.request)
            if refusal is not None:
                held.resume = lambda: refusal
            self._resume_pull(held)

        await in_slices(for_each(self._all.values(), respond, RESUMED_A_STEP))

    def session_closed(self, session: Session) -> None:
        """Drop the pulls of a connection that has ended."""
        of_session = self._by_session.get(session.id, {})
        for held in list(islice(of_session.values(), DROPPED_A_STEP)):
            self._remove_pull(held)
        if of_session:  # The task drops the rest.
            self._due.update(of_session)
            self._wake_task.set()

    def _resume_some_due(self) -> None:
        for held in list(islice(self._due.values(), RESUMED_A_STEP)):
            self._resume_pull(held)
        if self._due:
            self._wake_task.set()
        else:
            self._due.clear()  # Otherwise each iteration would pass the slots of removed keys.

    def _remove_pull(self, held: HeldPull) -> None:
        del self._all[held.number]
        self._due.pop(held.number, None)
        self._not_in_heap.pop(held.number, None)
        self.codes -= held.cost
        queue = (held.topic, held.queue_id)
        of_queue = self._by_queue.get(queue)
        if of_queue is not None:
            of_queue.pop(held.number, None)
            if not of_queue:
                del self._by_queue[queue]
        session_id = held.request.session.id
        of_session = self._by_session[session_id]
        del of_session[held.number]
        if not of_session:
            del self._by_session[session_id]

    def _resume_pull(self, held: HeldPull) -> None:
        """Run a pull once more and respond, unless it is gone or its connection is closed."""
        if held.number not in self._all:
            return
        self._remove_pull(held)
        if held.request.session.closed:
            return
        try:
            held.request.require()  # Its account may have lost the right meanwhile.
            result = held.resume()
        except Refused as refusal:
            result = error_response(refusal)
        if isinstance(result, Response):
            held.request.respond(result)
        else:
            assert not isinstance(result, Parked), "a pull is held once"
            self._disk_reads.append(_DiskRead(held.request, result))
            self._has_disk_reads.set()

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Resume pulls at their deadline, and finish resumed pulls that must read from disk."""
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._resume_overdue)
            nursery.start_soon(self._start_disk_reads, nursery)
            task_status.started()

    async def _resume_overdue(self) -> None:
        while True:
            now = self._clock.monotonic()
            self._add_to_heap()
            self._mark_overdue(now)
            self._wake_task = trio.Event()
            self._resume_some_due()
            if self._due or self._not_in_heap:  # A timer would cost as much as several pulls.
                await trio.lowlevel.checkpoint()
                continue
            self._wakes_at = now + IDLE_S
            if self._deadlines:
                self._wakes_at, _ = self._deadlines[0]
            with trio.move_on_after(max(0.0, self._wakes_at - now)):
                await self._wake_task.wait()

    def _add_to_heap(self) -> None:
        for _ in range(min(len(self._not_in_heap), DROPPED_A_STEP)):
            number, held = self._not_in_heap.popitem()
            heapq.heappush(self._deadlines, (held.deadline, number))

    def _mark_overdue(self, now: float) -> None:
        """Make the overdue pulls due, and drop the leading deadlines of pulls that are gone."""
        for _ in range(DROPPED_A_STEP):
            if not self._deadlines:
                return
            deadline, number = self._deadlines[0]
            held = self._all.get(number)
            if held is not None and deadline > now:
                return
            heapq.heappop(self._deadlines)
            if held is not None:
                self._due[number] = held

    async def _start_disk_reads(self, nursery: trio.Nursery) -> None:
        while True:
            await self._has_disk_reads.wait()
            self._has_disk_reads = trio.Event()
            for disk_read in self._disk_reads:
                nursery.start_soon(_respond_from_disk, disk_read)
            self._disk_reads = []


async def _respond_from_disk(disk_read: _DiskRead) -> None:
    result = await await_later(disk_read.read)
    assert isinstance(result, Response), "a pull is held once"
    disk_read.request.respond(result)


def wants(held: HeldPull, entry: Entry) -> bool:
    """Return whether this arrival is one that the pull waits for."""
    if entry.queue_offset < held.offset:
        return False
    if held.may_match is not None:
        return held.may_match(entry.properties)
    return held.codes is None or entry.tags_code in held.codes

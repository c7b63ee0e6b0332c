"""Holds the long polls of pop consumption: the pops and notifications that found no message.

Pops and notifications wait in a *line*, of which there is one for each group and topic. The
handlers pass each request to `WaitingPops.take` as a `Poll`. Three events wake a line:

    a message arrives, a reservation is ready, an ordered queue is free
        ─▶ wake ─▶ a task serves the line

The task tries the pops in their order until nothing is left, and then the notifications. Unlike a
held pull, a pop that finds nothing again keeps its position. While a pop reads from the disk the
others of its line wait, since they would read the same messages.
"""

import heapq
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field
from math import inf
from typing import Final, final

import trio

from broker_trio.broker.alarm import Alarm
from broker_trio.model.codes import ResponseCode
from broker_trio.model.errors import Refused
from broker_trio.model.names import RETRY_PREFIX, is_retry
from broker_trio.remoting.dispatch import (
    PARKED,
    Parked,
    Request,
    Response,
    Session,
    await_later,
    error_response,
)
from broker_trio.runtime.seams import Clock
from broker_trio.store.entry import Entry

SERVED_A_STEP: Final = 16
EXPIRED_A_STEP: Final = 100
FIRST_TRY_S: Final = 2.0  # extra time for a pop whose first try has not finished
FILTER_CHARS_MAX: Final = 8 << 20  # of all waiting pops together


class Unfinished(Exception):
    """A pop must be tried again after `wait`, because it needs I/O or must let other tasks run."""

    def __init__(self, wait: Callable[[], Awaitable[None]]) -> None:
        self.wait = wait


@dataclass(slots=True, eq=False, kw_only=True)
class Poll:
    """A pop or a notification that may have to wait."""

    request: Request
    group: str
    topic: str
    queue_id: int
    is_ordered: bool
    is_pop: bool
    until: float
    attempt: Callable[[], Response | Parked | None]  # returns None if there is no message
    respond_empty: Callable[[bool], Response]  # the argument says whether a limit forbade waiting
    attempt_id: str = ""  # A repeated pop with the same one replaces this poll.
    client_id: str = ""  # of a lite consumer
    expression: str = ""  # of its filter
    was_tried: bool = False  # A try has run to its end, and found no message.
    number: int = 0


@dataclass(slots=True, eq=False)
class _Line:
    topic: str
    group: str
    pops: dict[int | str, Poll] = field(default_factory=dict)  # by attempt id, or else by number
    notifications: dict[int | str, Poll] = field(default_factory=dict)
    is_woken: bool = False  # An event came since the task began its last pass over the polls.
    is_served: bool = False  # A task runs `_serve` for this line.

    def find_polls(self, poll: Poll) -> dict[int | str, Poll]:
        return self.pops if poll.is_pop else self.notifications


@final
class WaitingPops:
    """All waiting pops and notifications of one broker."""

    def __init__(self, clock: Clock, count_max: int) -> None:
        self._clock = clock
        self.count_max = count_max
        self.lines: dict[str, dict[str, _Line]] = {}  # by topic and group
        self._all: dict[int, Poll] = {}
        self._by_session: dict[int, dict[int, Poll]] = {}
        self._deadlines: list[tuple[float, int]] = []
        self._sequence = 0
        self._filter_chars = 0
        self._alarm = Alarm()
        self.nursery: trio.Nursery  # of `run`

    @property
    def count(self) -> int:
        return len(self._all)

    def pops_at(self, group: str, topic: str, queue_id: int) -> int:
        line = self._find_line(group, topic)
        return 0 if line is None else sum(one.queue_id == queue_id for one in line.pops.values())

    def _find_line(self, group: str, topic: str) -> _Line | None:
        groups = self.lines.get(topic)
        return None if groups is None else groups.get(group)

    def take(self, poll: Poll) -> Response | Parked:
        """Respond to a new request, or let it wait. Raises `Refused`."""
        line = self._find_line(poll.group, poll.topic)
        earlier = None if line is None else line.pops.get(poll.attempt_id)
        if earlier is not None:  # The client repeats a pop, so it has given up the earlier one.
            self._finish(earlier, earlier.respond_empty(False))
        # Try at once, unless a task serves the line. A poll that is not tried to its end here
        # joins the line, and the task tries it.
        if line is None or not line.is_served:
            try:
                result = poll.attempt()
            except Unfinished:
                pass
            else:
                if result is not None:
                    return result
                if poll.until <= self._clock.monotonic():
                    return poll.respond_empty(False)
                poll.was_tried = True
        is_full = self.count >= self.count_max or poll.request.session.parked_full
        if is_full or self._filter_chars + len(poll.expression) > FILTER_CHARS_MAX:
            return poll.respond_empty(True)
        self._add(poll)
        return PARKED

    def _add(self, poll: Poll) -> None:
        command = poll.request.command  # it keeps no field that a client can make large
        command.ext = {}
        command.body = b""
        command.remark = None
        self._sequence += 1
        number = self._sequence
        poll.number = number
        self._all[number] = poll
        self._by_session.setdefault(poll.request.session.id, {})[number] = poll
        self._filter_chars += len(poll.expression)
        line = self._find_line(poll.group, poll.topic) or _Line(poll.topic, poll.group)
        self.lines.setdefault(poll.topic, {})[poll.group] = line
        line.find_polls(poll)[poll.attempt_id or number] = poll
        heapq.heappush(self._deadlines, (poll.until, number))
        self._alarm.within(poll.until - self._clock.monotonic())
        if not poll.was_tried:
            self._wake(line)

    def _finish(self, poll: Poll, result: Response | Parked) -> None:
        """Remove a request, and send `result` unless that is `PARKED`."""
        if self._all.pop(poll.number, None) is None:
            return
        mine = self._by_session[poll.request.session.id]
        del mine[poll.number]
        if not mine:
            del self._by_session[poll.request.session.id]
        self._filter_chars -= len(poll.expression)
        line = self.lines[poll.topic][poll.group]
        del line.find_polls(poll)[poll.attempt_id or poll.number]
        self._forget_if_idle(line)
        if isinstance(result, Response):
            poll.request.respond(result)

    def _forget_if_idle(self, line: _Line) -> None:
        if not (line.pops or line.notifications or line.is_served):
            del self.lines[line.topic][line.group]
            if not self.lines[line.topic]:
                del self.lines[line.topic]

    def session_closed(self, session: Session) -> None:
        for poll in list(self._by_session.get(session.id, {}).values()):
            self._finish(poll, PARKED)

    def consumer_unregistered(self, session: Session, group: str) -> None:
        """Respond to its waiting requests, or its filter would still skip the group's messages."""
        for poll in list(self._by_session.get(session.id, {}).values()):
            if poll.group == group:
                self._finish(poll, poll.respond_empty(False))

    def end_polls(self, group: str, topic: str, client_id: str) -> None:
        """Respond to the waiting requests of a client that has left, so they reserve nothing."""
        line = self._find_line(group, topic)
        if line is None:
            return
        for poll in [*line.pops.values(), *line.notifications.values()]:
            if poll.client_id == client_id:
                self._finish(poll, poll.respond_empty(False))

    async def respond_to_all(self, find_refusal: Callable[[Request], Response | None]) -> None:
        """Respond to all that wait and let no more wait, because the broker stops."""
        self.count_max = 0
        for count, poll in enumerate(list(self._all.values()), 1):
            refusal = find_refusal(poll.request)
            if refusal is not None:
                self._finish(poll, refusal)
            elif poll.was_tried:
                self._finish(poll, poll.respond_empty(False))
            else:  # Its group's start may not be confirmed.
                remark = "this broker is stopping: try again"
                self._finish(poll, Response(ResponseCode.SERVICE_NOT_AVAILABLE, remark))
            if count % EXPIRED_A_STEP == 0:
                await trio.lowlevel.checkpoint()

    # -- waking -----------------------------------------------------------------------------------

    def arrived(self, entries: list[Entry]) -> None:
        for topic in dict.fromkeys([entry.topic for entry in entries]):
            for line in self.lines.get(topic, {}).values():
                self._wake(line)
            if is_retry(topic):
                group, _, popped = topic.removeprefix(RETRY_PREFIX).partition("+")
                self.wake(group, popped)

    def wake(self, group: str, topic: str) -> None:
        if (line := self._find_line(group, topic)) is not None:
            self._wake(line)

    def wake_all(self) -> None:
        for groups in self.lines.values():
            for line in groups.values():
                self._wake(line)

    def _wake(self, line: _Line) -> None:
        """Serve a line in a task. A pop may append, which must not happen inside a dispatch."""
        line.is_woken = True
        if not line.is_served:
            line.is_served = True
            self.nursery.start_soon(self._serve, line)

    async def _serve(self, line: _Line) -> None:
        """Try the polls of a line in their order, and again if it was woken meanwhile.

        Once a poll has found nothing, the later ones for the same queue, mode and filter are
        skipped, because they would find nothing either, unless they were never tried.
        """
        while line.is_woken:
            line.is_woken = False
            tries = 0
            empty: set[tuple[int, bool, str]] = set()
            for poll in [*line.pops.values(), *line.notifications.values()]:
                wish = (poll.queue_id, poll.is_ordered, poll.expression)
                if poll.was_tried and wish in empty:
                    continue
                if await self._try_poll(poll):
                    empty.add(wish)
                tries += 1
                if tries % SERVED_A_STEP == 0:
                    await trio.lowlevel.checkpoint()
            if line.is_woken:
                await trio.lowlevel.checkpoint()
        line.is_served = False
        self._forget_if_idle(line)

    async def _try_poll(self, poll: Poll) -> bool:
        """Try a request, and return whether it has looked everywhere and found no message."""
        while poll.number in self._all:
            try:
                poll.request.require()  # its account may have lost the right meanwhile
                result = poll.attempt()
            except Refused as refusal:
                result = error_response(refusal)
            except Unfinished as unfinished:
                # `PARKED` here means that the wait succeeded. A failed one gives an error response.
                result = await await_later(_return_parked_after(unfinished.wait))
                if result is PARKED:
                    continue
            if result is not None:
                self._finish(poll, result)
                return False
            poll.was_tried = True
            if poll.until <= self._clock.monotonic():
                self._finish(poll, poll.respond_empty(False))
            return True
        return False  # The poll has expired, was replaced or lost its connection meanwhile.

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Serve the lines, and respond to requests at their deadlines, until cancelled."""
        async with trio.open_nursery() as self.nursery:
            task_status.started()
            while True:
                heap = self._deadlines
                now = self._clock.monotonic()
                for _ in range(EXPIRED_A_STEP):
                    if not heap or (heap[0][0] > now and heap[0][1] in self._all):
                        break
                    self._expire(*heapq.heappop(heap))
                await self._alarm.wait(heap[0][0] - now if heap else inf)

    def _expire(self, deadline: float, number: int) -> None:
        if (poll := self._all.get(number)) is None:
            return
        if poll.was_tried:
            self._finish(poll, poll.respond_empty(False))
        elif deadline > poll.until:
            # Its first try is unfinished even after `FIRST_TRY_S` more. It gets an error, because
            # "no message" would tell a new group that its start offsets are stored.
            remark = "the pop still waits for the disk or for another broker: try again"
            self._finish(poll, Response(ResponseCode.SYSTEM_BUSY, remark))
        else:
            heapq.heappush(self._deadlines, (deadline + FIRST_TRY_S, number))


def _return_parked_after(wait: Callable[[], Awaitable[None]]) -> Callable[[], Awaitable[Parked]]:
    async def later() -> Parked:
        await wait()
        return PARKED

    return later

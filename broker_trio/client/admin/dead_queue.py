"""Reads which dead letters of one queue wait, were sent back, or were dismissed.

dead_letters.py lists and sends dead letters by this state, and loss/counting.py counts by it.
"""

from typing import NamedTuple

from broker_trio.client.admin.offsets import Offsets
from broker_trio.client.routes.calls import SUCCESS_OR_UNSUPPORTED, Calls
from broker_trio.model.codes import RequestCode, ResponseCode
from broker_trio.model.names import (
    TOOL_GROUP,
)
from broker_trio.model.route import MessageQueue
from broker_trio.wire.bodies.coding.codec import decode_body
from broker_trio.wire.bodies.offsets import OffsetRun, ReturnedRuns
from broker_trio.wire.dismissals import (
    count_offsets,
    has_offset,
    subtract_runs,
)
from broker_trio.wire.headers.offset import ListReturnedRequestHeader


class DeadQueue(NamedTuple):
    """One broker's dead letters of a group. All messages below offset `place` were sent back.

    `returned` has the later messages that were sent back too. wire/dismissals.py defines a run of
    offsets. `log_end` is where the commit log ended, or 0 at a broker that finds no repeats.
    """

    queue: MessageQueue
    address: str
    low: int
    high: int
    place: int
    returned: tuple[OffsetRun, ...] = ()
    dismissed_runs: tuple[OffsetRun, ...] = ()
    log_end: int = 0

    @property
    def waiting_runs(self) -> list[OffsetRun]:
        unreturned = subtract_runs([(self.place, self.high)], self.returned)
        return subtract_runs(unreturned, self.dismissed_runs)

    @property
    def first_waiting(self) -> int:
        return next((begin for begin, _ in self.waiting_runs), self.high)

    @property
    def waiting(self) -> int:
        return count_offsets(self.waiting_runs)

    @property
    def dismissed(self) -> int:
        """How many were dismissed, and not sent back since."""
        return count_offsets(subtract_runs([(self.place, self.high)], self.returned)) - self.waiting

    def was_sent_back(self, offset: int) -> bool:
        return offset < self.place or has_offset(self.returned, offset)

    def is_waiting(self, offset: int) -> bool:
        """Whether the dead letter at this offset was neither sent back nor dismissed."""
        return not self.was_sent_back(offset) and not has_offset(self.dismissed_runs, offset)

    @property
    def total(self) -> int:
        return self.high - self.low


async def read_dead_queue(
    calls: Calls, offsets: Offsets, queue: MessageQueue, address: str
) -> DeadQueue:
    """Ask a master which dead letters of one queue it stores, and which were sent back."""
    low, high = await offsets.bounds(queue, address)
    committed = await offsets.committed(TOOL_GROUP, queue, address)
    header = ListReturnedRequestHeader(topic=queue.topic, queue_id=queue.queue_id)
    response = await calls.ask(
        address, RequestCode.LIST_RETURNED, header, accept=SUCCESS_OR_UNSUPPORTED
    )
    runs = ReturnedRuns()
    if response.code == ResponseCode.SUCCESS:
        runs = decode_body(response.body, response.serialize, ReturnedRuns)
    return DeadQueue(
        queue,
        address,
        low,
        high,
        place=min(max(committed, low), high),
        returned=tuple(zip(runs.begins, runs.ends, strict=False)),
        dismissed_runs=tuple(zip(runs.dismissed_begins, runs.dismissed_ends, strict=False)),
        log_end=runs.log_end,
    )

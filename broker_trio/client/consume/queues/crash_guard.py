"""Finds the message whose handler kills the process, and makes only that one a dead letter.

Successive crashes of a consumer's process narrow the search down:

    crash 1   the messages that it held come again as *repeats*; the client reports to the broker
              when a handler starts and ends each of them
    crash 2   those that had not ended are *suspects*; each runs alone in the whole client
    crash 3…  the one that ran alone is at fault: a dead letter, once its retries are used up

The broker's responses show what is a repeat: a message that an earlier member had pulled without
committing it, or a popped one whose invisible time ran out. A retry after a reported failure is
none. A `Taken` is a message on its way to a handler. Its `source` is a `ProcessQueue` if it was
pulled, and a reservation if it was popped. Its `held` has the message, the number of its failed
attempts in this process (`failed`), and the time at which a handler got it (`since`).

`InFlightMessages` calls `CrashGuard.admit` before it hands out a repeat. A suspect runs alone by
closing the *gate* (`HandlerGate`), which stops all subscriptions of the client from handing out.

First deliveries cost nothing, and a single crash does not reduce the concurrency. Brokers keep
the count (broker/consume/crashes.py), since the next process may run on another host. If a broker
does not respond, its messages are handled as if they had no history.
"""

from collections.abc import Callable
from contextlib import suppress
from typing import Final, Protocol, final

import anyio

from broker_trio.client.consume.membership import Membership
from broker_trio.client.consume.queues.delivered import Outcome, Verdict
from broker_trio.client.consume.queues.handler_gate import HandlerGate
from broker_trio.client.consume.queues.inbox import Taken
from broker_trio.client.consume.queues.process_queue import HeldMessage, ProcessQueue
from broker_trio.client.errors import ClientError
from broker_trio.client.routes.calls import answered
from broker_trio.model.codes import RequestCode
from broker_trio.wire.headers.client import (
    ReportHandlingRequestHeader,
    ReportHandlingResponseHeader,
)

REPORT_S: Final = 2.0  # how long a handler waits for the broker's response
SILENT_S: Final = 10.0  # After a failed report, how long that broker gets no reports of starts.
NO_HISTORY: Final = ReportHandlingResponseHeader()
CAUSE: Final = "the process died while it handled only this message"


class GuardedSource(Protocol):
    def restore(self, taken: Taken) -> None:
        """Take back a message that no handler has got."""


@final
class CrashGuard:
    """Decides for one subscription when a taken message may go to a handler.

    `may_hand_out`: whether the subscription still wants to hand the message out.
    `discard` acknowledges or rejects a message without giving it to a handler.
    """

    def __init__(
        self,
        member: Membership,
        gate: HandlerGate,
        source: GuardedSource,
        may_hand_out: Callable[[Taken], bool],
        discard: Callable[[Taken, Outcome], None],
    ) -> None:
        self._member = member
        self._gate = gate
        self._source = source
        self._may_hand_out = may_hand_out
        self._discard = discard
        self._started: dict[int, Taken] = {}  # Messages whose start was reported, by `id(held)`.
        self._alone: Taken | None = None  # The last suspect for which this guard closed the gate.
        self.waiting = 0  # messages in `admit`, which count against `concurrency`
        self._ending = 0  # reports of ends that are under way
        self._silent_until: dict[str, float] = {}  # by broker

    async def admit(self, batch: list[Taken]) -> list[Taken]:
        """Return the messages of `batch` that may go to handlers now, which may be none.

        The caller must hand them out before its next `await`. The others are discarded or go back
        to their source, even if this call is cancelled.
        """
        admitted: list[Taken] = []
        count = len(batch)
        self.waiting += count
        try:
            admitted = await self._choose(batch)
        finally:
            self.waiting -= count
            if len(admitted) < count:
                self._member.changed()  # Wake the subscription's tasks, which may wait for room.
            for taken in reversed(batch[len(admitted) :]):
                self.end(taken.held)
                self._source.restore(taken)
        for taken in admitted:
            taken.held.since = anyio.current_time()
        return admitted

    async def _choose(self, batch: list[Taken]) -> list[Taken]:
        """Choose the leading messages that may run. Removes a discarded message from `batch`.

        Messages without a crash in their history are chosen together, up to the first suspect. A
        suspect at the head of the batch is either discarded (`_judge`) or chosen alone.
        """
        chosen: list[Taken] = []
        for taken in batch:
            history = await self._report_start(taken) if taken.held.is_repeat else NO_HISTORY
            if not history.crashes:
                chosen.append(taken)
                continue
            if chosen:
                break  # A suspect follows harmless messages: they run first, and it goes back.
            # A crash counts as an attempt only if the message ran alone. The client counts that
            # for a pulled message (from a `ProcessQueue`), and the broker for a popped one.
            if history.crashed_alone and isinstance(taken.source, ProcessQueue):
                taken.held.failed = max(taken.held.failed, history.crashes)
            if (outcome := self._judge(taken, history)) is not None:
                del batch[0]
                self._started.pop(id(taken.held), None)
                self._discard(taken, outcome)
                return []
            return [taken] if await self._isolate(taken) else []
        # None of the chosen is a suspect, but they must wait while another message runs alone.
        while self._gate.holder is not None and self._may_hand_out(batch[0]):
            await self._gate.wait()
        return chosen if all(map(self._may_hand_out, chosen)) else []

    def _judge(self, taken: Taken, history: ReportHandlingResponseHeader) -> Outcome | None:
        """Return the outcome for a suspect that must not run again, or None if it may run."""
        if history.is_dead_letter:  # It became one earlier, but the commit past it was lost.
            return Outcome(Verdict.ACKNOWLEDGED)
        options = self._member.options
        message = taken.held.message
        attempts = message.reconsume_times + taken.held.failed
        is_spent = options.spent(attempts)
        if options.retries_max is None:
            # The subscription sets no limit, so the group's limit at the broker applies. By default
            # an ordered message is retried for ever, but its crashes are limited.
            counted = history.crashes if options.ordered else attempts
            is_spent = counted > history.retries_max
        if not (history.crashed_alone and is_spent):
            return None
        return Outcome(Verdict.REJECTED, cause=CAUSE)

    async def _isolate(self, taken: Taken) -> bool:
        """Close the gate and wait for all handlers; returns whether the message may run now.

        It first waits until no other suspect holds the gate. Each wait ends early, with False, if
        the subscription closes, is paused or loses the message. The broker learns last that the
        message runs alone, so that a crash from then on is blamed on it.
        """
        gate = self._gate
        while gate.holder is not None and self._may_hand_out(taken):
            await gate.wait()
        if not self._may_hand_out(taken):
            return False
        gate.holder = self._alone = taken
        message_id = taken.held.message.message_id
        self._advise(f"message {message_id} was in a handler when a process died: it runs alone")
        while not gate.is_idle and self._may_hand_out(taken):
            await gate.wait()
        if self._may_hand_out(taken):
            await self._report_start(taken, is_alone=True)
        return self._may_hand_out(taken)

    def _advise(self, text: str) -> None:
        """Write a warning to the application's log."""
        self._member.log.advise(text, anyio.current_time())

    # ---- ends

    def end(self, held: HeldMessage, error: BaseException | None = None) -> None:
        """Report that a repeat's handler has ended.

        Nothing is reported if the handler called `sys.exit`, so the broker counts that as a crash.
        """
        taken = self._started.pop(id(held), None)
        session = self._member.session
        if taken is None:
            return
        if isinstance(error, SystemExit) or session.is_closed:
            self._gate.release(taken)
            return
        self._ending += 1
        session.start_soon(self._report_end, taken)

    async def end_all(self) -> None:
        """Report all ends before leaving, so that handlers still running count as no crash."""
        for taken in list(self._started.values()):
            self.end(taken.held)
        while self._ending:
            await self._member.wait()

    def open_gate(self) -> None:
        """Let the other subscriptions go on, if this guard has closed the gate."""
        self._gate.release(self._alone)

    async def _report_end(self, taken: Taken) -> None:
        """Report an end, then open the gate, so that no later crash is blamed on this message."""
        try:
            await self._report(taken, has_ended=True)
        finally:
            self._ending -= 1
            self._gate.release(taken)
            if not self._ending:
                self._member.changed()

    # ---- requests

    async def _report_start(
        self, taken: Taken, *, is_alone: bool = False
    ) -> ReportHandlingResponseHeader:
        self._started[id(taken.held)] = taken  # the broker may note it although we are cancelled
        return await self._report(taken, is_alone=is_alone)

    async def _report(
        self, taken: Taken, *, is_alone: bool = False, has_ended: bool = False
    ) -> ReportHandlingResponseHeader:
        session = self._member.session
        broker_name = taken.source.queue.broker_name
        if not has_ended and anyio.current_time() < self._silent_until.get(broker_name, 0.0):
            return NO_HISTORY
        header = ReportHandlingRequestHeader(
            consumer_group=self._member.group,
            topic=taken.source.queue.topic,
            offset=taken.held.message.physical_offset,
            client_id=session.client_id,
            is_alone=is_alone,
            has_ended=has_ended,
        )
        # An error is not logged here, because the pulls from that broker fail and report it too.
        with anyio.move_on_after(REPORT_S), suppress(ClientError):
            address = await session.broker_address(broker_name)
            response = await session.calls.ask(address, RequestCode.REPORT_HANDLING, header)
            return answered(response, ReportHandlingResponseHeader)
        self._silent_until[broker_name] = anyio.current_time() + SILENT_S
        return NO_HISTORY

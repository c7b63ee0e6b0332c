"""Reads the drill's topic throughout a drill, to check that reads succeed during the fault.

observer.py runs a `ProbeReader` beside the ledger's sends to that topic. Drills whose fault must
not disturb consumers, such as a full disk, are judged by its results.

Each poll reads one message, from the queues in rotation. It asks for the newest message that an
earlier poll has seen, which must therefore exist. The result is recorded as a `StatusSample`, whose
state is `read` or the cause of the failure.
"""

from collections.abc import Callable
from typing import Final, final

import trio

from broker_trio.client.errors import ClientError
from broker_trio.model.errors import BrokerTrioError
from broker_trio.ops.causes import cause_of
from broker_trio.ops.drill.records import READ, READER, StatusSample
from broker_trio.ops.ledger.read import QueueSource
from broker_trio.runtime.seams import Clock

POLL_S: Final = 0.25
EMPTY: Final = "nothing there"


@final
class ProbeReader:
    """Reads one topic, and notes the result of each poll."""

    def __init__(
        self, source: QueueSource, clock: Clock, note: Callable[[StatusSample], None]
    ) -> None:
        self._source = source
        self._clock = clock
        self._note = note
        self._known: dict[tuple[str, int], int] = {}  # by queue: an offset that has a message

    async def run(self) -> None:
        """Read until cancelled."""
        turn = 0
        while True:
            at_ms = self._clock.wall_ms()
            try:
                state = await self._poll(turn)
            except ClientError as error:
                state = cause_of(error)
            except BrokerTrioError as error:
                state = type(error).__name__
            if state:
                self._note(StatusSample(at_ms=at_ms, who=READER, state=state))
            turn += 1
            await trio.sleep(POLL_S)

    async def _poll(self, turn: int) -> str:
        """Read one message. Return READ, EMPTY if it is missing, or "" if none is known yet."""
        queues = await self._source.queues()
        broker, queue = queues[turn % len(queues)]
        known = self._known.get((broker, queue))
        if known is None:
            _, end = await self._source.bounds(broker, queue)
            if end:
                self._known[broker, queue] = end - 1
            return ""
        batch = await self._source.pull(broker, queue, known, 1)
        if not batch.messages:
            del self._known[broker, queue]
            return EMPTY
        _, end = await self._source.bounds(broker, queue)
        self._known[broker, queue] = max(end - 1, 0)
        return READ

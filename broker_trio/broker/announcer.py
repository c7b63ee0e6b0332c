"""Holds back the response to a request that created a topic until the nameservers have its route.

    a first send, a group's first heartbeat ─▶ a new topic ─▶ registrar ─▶ nameservers ─▶ response

A client may ask for the route as soon as it has the response, and a consumer that gets "no such
topic" asks again only after 30 s. The message is stored already, so a nameserver that hangs delays
the response by a second at most, and one that is known to fail does not delay it.
"""

from typing import Final, final

import trio

from broker_trio.broker.registrar import Registrar
from broker_trio.remoting.dispatch import Hold, Request

RELEASED_A_STEP: Final = 64
HOLD_S: Final = 1.0


@final
class Announcer:
    """Holds and releases the responses of one broker."""

    def __init__(self, registrar: Registrar) -> None:
        self._registrar = registrar
        self._held: list[Hold] = []  # at most one for each new topic, for HOLD_S
        self._stopped = False
        self._wake = trio.Event()

    def hold_response(self, request: Request) -> None:
        """Keep back the response to a request whose handler has changed the topic table."""
        if not (self._stopped or request.answered or self._registrar.is_synced):
            self._held.append(request.hold())
            self._wake.set()

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Release responses once the nameservers have the new topics, until cancelled."""
        task_status.started()
        while True:
            await self._wake.wait()
            self._wake = trio.Event()
            count = len(self._held)
            with trio.move_on_after(HOLD_S):
                await self._registrar.synced()
            while count > RELEASED_A_STEP:
                self._release(RELEASED_A_STEP)
                count -= RELEASED_A_STEP
                await trio.lowlevel.checkpoint()
            self._release(count)

    def stop(self) -> None:
        """Release all responses and hold no more, because the broker has unregistered."""
        self._stopped = True
        self._release(len(self._held))

    def _release(self, count: int) -> None:
        """Release the `count` oldest responses."""
        released = self._held[:count]
        self._held = self._held[count:]
        for hold in released:
            hold.release()

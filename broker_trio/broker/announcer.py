"""Holds back the answer to a request that created a topic until the nameservers have its route.

    a first send, a group's first heartbeat ─▶ a new topic ─▶ registrar ─▶ nameservers ─▶ the answer

A client may ask for the route as soon as it has the answer, and a consumer that gets "no such
topic" asks again only after 30 s. The message is stored already, so a nameserver that hangs delays
the answer by a second at most, and one that is known to fail does not delay it.
"""

from dataclasses import replace
from typing import Any, Final, final

import trio

from broker_trio.broker.registrar import Registrar
from broker_trio.broker.tables.topics import BrokerTopics
from broker_trio.remoting.dispatch import Hold, Later, Parked, Request, Response, Route

RELEASED_A_STEP: Final = 64
HOLD_S: Final = 1.0


@final
class Announcer:
    """Holds and releases answers; `watched` wraps the route of each request code."""

    def __init__(self, topics: BrokerTopics, registrar: Registrar) -> None:
        self._topics, self._registrar = topics, registrar
        self._held: list[Hold] = []  # at most one for each new topic, for HOLD_S
        self._stopped = False
        self._wake = trio.Event()

    def watched(self, route: Route[Any]) -> Route[Any]:
        """Wrap a route so that its answer is held back if the handler changes the topic table.

        Pulls are exempt: their answers may carry megabytes, and consumers send a heartbeat first.
        """
        if route.effect == "pulls":
            return route
        handle, topics = route.handle, self._topics

        def watching(request: Request, header: object) -> Response | Parked | Later:
            before = topics.data_version
            result = handle(request, header)
            if topics.data_version is not before:
                self._hold(request)
            return result

        return replace(route, handle=watching)

    def _hold(self, request: Request) -> None:
        if not (self._stopped or request.answered or self._registrar.is_synced):
            self._held.append(request.hold())
            self._wake.set()

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Release answers once the nameservers have the new topics, until cancelled."""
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
        """Release all answers and hold no more, because the broker has unregistered."""
        self._stopped = True
        self._release(len(self._held))

    def _release(self, count: int) -> None:
        """Release the `count` oldest answers."""
        released, self._held = self._held[:count], self._held[count:]
        for hold in released:
            hold.release()

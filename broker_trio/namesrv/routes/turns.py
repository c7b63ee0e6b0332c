"""Orders changes of the route table: short ones at once, long ones in slices.

A long change, such as a registration of thousands of topics, runs in a task. Other requests are
served between its slices, so a later request could overtake it.

Changes of one connection happen in the order of its requests: a broker that registers 10,000 topics
and unregisters right after is gone, however long reading its topics took. Connections do not wait
for each other, and a closed connection's waiting requests are dropped.
"""

from typing import NamedTuple, final

import trio

from broker_trio.remoting.dispatch import Later, Request, Response
from broker_trio.runtime.slices import Slices, at_once, in_slices


class _Turn(NamedTuple):
    """A request whose change is under way or waits, and the event of its end."""

    request: Request
    over: trio.Event


@final
class Turns:
    """Runs the changes of each connection in order.

    The requests of one connection take turns at changing the table: each waits until the
    previous one has finished.
    """

    def __init__(self) -> None:
        self._last: dict[int, _Turn] = {}

    def take(self, request: Request, work: Slices[Response], *, long: bool) -> Response | Later:
        """Do the work at once, or in a task if it is long or an earlier request is unfinished."""
        session = request.session.id
        before = self._last.get(session)
        if before is None and not long:
            return at_once(work)
        mine = self._last[session] = _Turn(request, trio.Event())

        async def later() -> Response:
            try:
                # An earlier request that got its response without being started never sets `over`.
                if before is not None and not before.request.answered:
                    await before.over.wait()
                return await in_slices(work)
            finally:
                mine.over.set()
                if self._last.get(session) is mine:
                    del self._last[session]

        return later

    def closed(self, session_id: int) -> None:
        """Forget the turns of a closed connection."""
        self._last.pop(session_id, None)

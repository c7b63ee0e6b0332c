"""Makes Apache's consumers back off before a stopping master closes their connections.

Java's client pulls again at once after any response but an error. If the connection closes while
that pull is on its way, the client may wait for its timeout of 30 s, even if the broker is back
long before. After an error it pauses for a few seconds instead, and has no pull on its way.

Our client notices a closed connection, so it is served to the end. So are the consumers of a slave,
because only a regular response can send them to the master.
"""

from typing import Final, final

import trio

from broker_trio.broker.consume.pull import PULL_CODES
from broker_trio.broker.consume.sessions import Sessions
from broker_trio.broker.role import BrokerRole
from broker_trio.model.codes import RequestCode, ResponseCode, is_our_client
from broker_trio.remoting.dispatch import Request, Response

LINGER_S: Final = 0.25  # This is longer than a round trip, and shorter than a client's pause.
POLL_CODES: Final = PULL_CODES | {RequestCode.POP_MESSAGE}


@final
class StopRefusals:
    """Decides which pulls and pops a broker refuses because it stops."""

    def __init__(self, role: BrokerRole, sessions: Sessions) -> None:
        self._role = role
        self._sessions = sessions
        self.is_active = False

    def begin(self) -> None:
        self.is_active = self._role.is_master()

    def find_refusal(self, request: Request) -> Response | None:
        command = request.command
        if self.is_active and command.code in POLL_CODES and not is_our_client(command.language):
            return Response(ResponseCode.SERVICE_NOT_AVAILABLE, "this broker is stopping")
        return None

    async def linger(self, seconds_max: float) -> None:
        """Wait for the next pulls of consumers that have just got messages, to refuse them too."""
        if self.is_active and self._has_apache_consumer():
            await trio.sleep(min(LINGER_S, seconds_max))

    def _has_apache_consumer(self) -> bool:
        return any(
            not is_our_client(channel.language) and channel.proxied_from is None
            for group in self._sessions.consumers.values()
            for channel in group.channels.values()
        )

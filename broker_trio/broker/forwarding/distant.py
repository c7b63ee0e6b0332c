"""Defines the session of a client whose request the other replica has forwarded.

Every handler expects a `Session`, which is normally the client's connection. The master has no
connection to this client, so receiver.py gives the request a stand-in. It has the client's address,
which is stored with the message, and it behaves like a closed connection.
"""

from typing import final

import trio

from broker_trio.model.errors import LocalProtocolError, RemoteProtocolError
from broker_trio.model.hosts import encode_host
from broker_trio.remoting.dispatch import FORWARDED_SESSION_ID
from broker_trio.remoting.turns.scheduler import FairShare
from broker_trio.wire.frames.command import Command


@final
class DistantSession:
    """Implements `Session` for a client of the other replica, to which no connection leads."""

    id = FORWARDED_SESSION_ID
    closed = True
    parked_full = False
    is_tls = False
    user = ""

    def __init__(self, peer_address: str) -> None:
        """Stand for the client at this address.

        Raises `RemoteProtocolError` for an address that no record can hold.
        """
        try:
            encode_host(peer_address)
        except LocalProtocolError as error:
            raise RemoteProtocolError(str(error)) from error
        self.peer_address = peer_address
        self.share = FairShare()

    def send_oneway(self, command: Command) -> bool:
        del command
        return False

    async def call(self, command: Command) -> Command:
        raise trio.ClosedResourceError(f"request {command.code} cannot reach {self.peer_address}")

    def give_up(self) -> None:
        """Do nothing, because this session is always closed."""

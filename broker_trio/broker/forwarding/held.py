"""Queues the requests of each connection, within limits of count and bytes. Does no I/O.

The requests wait here while this replica may not handle them, as during a switchover. forwarder.py
uses this queue for sends, and consumers.py for locks and offset queries.

A round is filled round-robin: each connection in turn adds one request. So a heavy sender delays no
other. Nor can it fill the queue alone: a connection may hold only `HELD_PER_FREE` times what is
still free. Closed connections are emptied first, because their senders may have reconnected.
"""

from collections import deque
from collections.abc import Iterable
from dataclasses import dataclass, field
from operator import attrgetter
from typing import Final, NamedTuple, Protocol, final

from broker_trio.model.codes import ResponseCode
from broker_trio.model.errors import LocalProtocolError, Refused
from broker_trio.remoting.dispatch import Request
from broker_trio.wire.frames.serialize import FRAME_SIZE_MAX
from broker_trio.wire.sends.forwarded import encode_send

# The longest wait for a master. Clients wait 3 s, and a refusal before that lets them try another
# broker.
HOLD_S: Final = 2.5
HELD_SENDS_MAX: Final = 10_000
HELD_BYTES_MAX: Final = 32 << 20
HELD_PER_FREE: Final = 4
ROUND_SENDS: Final = 128  # The master handles a round in one task step.
ROUND_BYTES: Final = 1 << 20  # A larger send makes a round of its own.
SEND_BYTES_MAX: Final = FRAME_SIZE_MAX - 1_024  # This leaves room for the header of its round.


class Replay(Protocol):
    """Handles queued requests at this replica. `SendReplay` in replay.py implements it."""

    def replay_requests(self, requests: Iterable[Request]) -> None: ...


class HeldSend(NamedTuple):
    """A queued request, the frame in which it would be forwarded, and when its wait began."""

    request: Request
    frame: bytes
    since: float
    number: int  # ascending in the order of arrival

    @property
    def is_abandoned(self) -> bool:
        """Return whether its sender has stopped waiting, and may have repeated it elsewhere."""
        return self.request.session.closed and not self.request.command.may_ignore_response


@dataclass(slots=True)
class _HeldOfConnection:
    sends: deque[HeldSend] = field(default_factory=deque)
    size: int = 0

    @property
    def is_closed(self) -> bool:
        return self.sends[0].request.session.closed


@final
class HeldSends:
    """Queues the sends of all connections."""

    def __init__(self) -> None:
        self._connections: dict[int, _HeldOfConnection] = {}  # The first one has the next turn.
        self._last_number = 0
        self._count = 0
        self._bytes = 0
        self.refused_full = 0  # Requests that were refused at a limit of the queue.

    def __len__(self) -> int:
        return self._count

    @property
    def fill(self) -> float:
        """Return the share of its limits that the queue uses."""
        return max(self._count / HELD_SENDS_MAX, self._bytes / HELD_BYTES_MAX)

    def add(self, request: Request, now: float) -> None:
        """Queue a send. Raises `Refused` at a limit."""
        try:
            frame = encode_send(request.command, request.session.peer_address)
        except LocalProtocolError as error:
            raise Refused(ResponseCode.MESSAGE_ILLEGAL, f"cannot be forwarded: {error}") from error
        if len(frame) > SEND_BYTES_MAX:
            text = f"cannot be forwarded: it has {len(frame)} bytes, limit {SEND_BYTES_MAX}"
            raise Refused(ResponseCode.MESSAGE_ILLEGAL, text)
        own = self._connections.get(request.session.id) or _HeldOfConnection()
        free_count = HELD_SENDS_MAX - self._count
        free_bytes = HELD_BYTES_MAX - self._bytes
        has_its_share = (
            len(own.sends) >= HELD_PER_FREE * free_count or own.size >= HELD_PER_FREE * free_bytes
        )
        if has_its_share or len(frame) > free_bytes:
            self.refused_full += 1
            raise Refused(
                ResponseCode.SYSTEM_BUSY,
                f"[OVERLOAD]{len(self)} requests of {self._bytes} bytes wait for a master, "
                f"{len(own.sends)} of them from this connection, "
                f"limits {HELD_SENDS_MAX} and {HELD_BYTES_MAX}",
            )
        self._last_number += 1
        send = HeldSend(request, frame, now, self._last_number)
        self._count_in(send).append(send)

    def take_round(self) -> list[HeldSend]:
        """Remove as many sends as one request to the master carries."""
        taken: list[HeldSend] = []
        room = ROUND_BYTES
        closed = [key for key, own in self._connections.items() if own.is_closed]
        closed.sort(reverse=True)
        while self._connections and len(taken) < ROUND_SENDS:
            if closed and closed[-1] not in self._connections:
                closed.pop()
            session_id = closed[-1] if closed else next(iter(self._connections))
            room -= len(self._connections[session_id].sends[0].frame)
            if taken and room < 0:
                break
            taken.append(self._take_oldest(session_id))
        return sorted(taken, key=attrgetter("number"))

    def put_back(self, sends: list[HeldSend]) -> None:
        """Return a round that was not stored to the front."""
        for send in reversed(sends):
            self._count_in(send).appendleft(send)

    def take_until(self, since: float) -> list[HeldSend]:
        """Remove the sends whose wait began at or before this time."""
        taken = []
        for session_id, own in list(self._connections.items()):
            while own.sends and own.sends[0].since <= since:
                taken.append(self._take_oldest(session_id))
        return sorted(taken, key=attrgetter("number"))

    def _count_in(self, send: HeldSend) -> deque[HeldSend]:
        """Count a send, and return the queue that it must enter."""
        own = self._connections.setdefault(send.request.session.id, _HeldOfConnection())
        own.size += len(send.frame)
        self._count += 1
        self._bytes += len(send.frame)
        return own.sends

    def _take_oldest(self, session_id: int) -> HeldSend:
        """Remove a connection's oldest send, and give that connection the last turn."""
        own = self._connections.pop(session_id)
        send = own.sends.popleft()
        if own.sends:
            self._connections[session_id] = own
        own.size -= len(send.frame)
        self._count -= 1
        self._bytes -= len(send.frame)
        return send

"""Queues requests in their order of arrival, within limits of count and bytes. Does no I/O."""

from collections import deque
from collections.abc import Iterable
from typing import Final, NamedTuple, Protocol, final

from broker_trio.model.codes import ResponseCode
from broker_trio.model.errors import LocalProtocolError, Refused
from broker_trio.remoting.dispatch import Request
from broker_trio.wire.frames.serialize import FRAME_SIZE_MAX
from broker_trio.wire.sends.forwarded import ROUND_SENDS_MAX, encode_send

HOLD_S: Final = 2.5  # Clients wait 3 s, and a refusal before that lets them try another broker.
HELD_SENDS_MAX: Final = 10_000
HELD_BYTES_MAX: Final = 32 << 20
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

    @property
    def is_abandoned(self) -> bool:
        """Return whether its sender has stopped waiting, and may have repeated it elsewhere."""
        return self.request.session.closed and not self.request.command.is_oneway


@final
class HeldSends:
    """Queues the sends of all connections."""

    def __init__(self) -> None:
        self._sends: deque[HeldSend] = deque()
        self._bytes = 0

    def __len__(self) -> int:
        return len(self._sends)

    def add(self, request: Request, now: float) -> None:
        """Queue a send. Raises `Refused` at a limit.

        No client waits for a one-way request, so the time that it waited elsewhere does not count.
        """
        try:
            frame = encode_send(request.command, request.session.peer_address)
        except LocalProtocolError as error:
            raise Refused(ResponseCode.MESSAGE_ILLEGAL, f"cannot be forwarded: {error}") from error
        if len(frame) > SEND_BYTES_MAX:
            text = f"cannot be forwarded: it has {len(frame)} bytes, limit {SEND_BYTES_MAX}"
            raise Refused(ResponseCode.MESSAGE_ILLEGAL, text)
        if len(self) >= HELD_SENDS_MAX or self._bytes + len(frame) > HELD_BYTES_MAX:
            raise Refused(
                ResponseCode.SYSTEM_BUSY,
                f"[OVERLOAD]{len(self)} requests of {self._bytes} bytes wait for a master, "
                f"limits {HELD_SENDS_MAX} and {HELD_BYTES_MAX}",
            )
        since = now if request.command.is_oneway else request.received
        self._sends.append(HeldSend(request, frame, since))
        self._bytes += len(frame)

    def take_round(self) -> list[HeldSend]:
        """Remove the oldest sends, as many as one request to the master carries."""
        taken: list[HeldSend] = []
        room = ROUND_BYTES
        while self._sends and len(taken) < ROUND_SENDS_MAX:
            room -= len(self._sends[0].frame)
            if taken and room < 0:
                break
            taken.append(self._take_oldest())
        return taken

    def put_back(self, sends: list[HeldSend]) -> None:
        """Return a round that was not stored to the front."""
        self._sends.extendleft(reversed(sends))
        self._bytes += sum(len(send.frame) for send in sends)

    def take_until(self, since: float) -> list[HeldSend]:
        """Remove the sends whose wait began at or before this time."""
        taken = []
        while self._sends and self._sends[0].since <= since:
            taken.append(self._take_oldest())
        return taken

    def _take_oldest(self) -> HeldSend:
        send = self._sends.popleft()
        self._bytes -= len(send.frame)
        return send

"""Remembers the stored sends that have not been answered with success, by their message ids.

RocketMQ's clients do not mark a repeat, and Java programs send one `Message` many times with the
same id. So a send is a repeat only of a copy whose sender has had no success: the copy still waits,
has got an error, or was confirmed after its connection had closed.

    appended ─▶ waiting ─┬─ success ──▶ forgotten
                         └─ a sign of trouble ─▶ listed ─▶ success, also of a repeat ─▶ forgotten

Nearly every send takes the upper way, on which nothing is done for a single message. Waiting sends
are *listed*, so that their ids can be looked up, only once a repeat is possible: one of them has
waited for `PATIENCE_S` or has failed, or a sender has connected or left.

This file does no I/O. `repeats.py` compares a send with the records that are listed for its id.
"""

from collections import OrderedDict, deque
from collections.abc import Iterable, Iterator
from typing import Final, NamedTuple, Protocol, final

from broker_trio.remoting.dispatch import FORWARDED_SESSION_ID, Session

PATIENCE_S: Final = 0.1
"""No client gives a send up sooner. Until then the same id on its connection is a new message."""
KEPT_S: Final = 300.0
LISTED_MAX: Final = 50_000  # Beyond it the oldest are forgotten, and their repeats stored.
PER_ID_MAX: Final = 16  # A search reads each of them.
ID_BYTES_MAX: Final = 255
NOT_WAITING: Final = ""


class UnansweredSend(NamedTuple):
    """A stored send. A batch is known by its first message."""

    message_id: bytes
    log_offset: int
    received: float
    sender: str  # the address of the connection that waits for the response, or `NOT_WAITING`


def find_sender(session: Session) -> str:
    """Return the address of the peer that waits for a response, or `NOT_WAITING` if it has left."""
    is_forwarded = session.id == FORWARDED_SESSION_ID  # The other replica has its connection.
    return NOT_WAITING if session.closed and not is_forwarded else session.peer_address


class StoredSends(Protocol):
    """Sends that were appended together, and wait to be confirmed."""

    received: float
    is_listed: bool

    def describe_waiting(self) -> Iterator[UnansweredSend]:
        """Yield those that have no response yet."""
        ...


@final
class UnansweredSends:
    """The unanswered sends of one master."""

    def __init__(self) -> None:
        self.unlisted: deque[StoredSends] = deque()  # oldest first; `SendReceipts` keeps it
        self._listed: OrderedDict[int, UnansweredSend] = OrderedDict()  # by commit-log offset
        self._offsets: dict[bytes, list[int]] = {}  # by message id
        self.forgotten_count = 0  # at a limit, before `KEPT_S` were over

    @property
    def listed_count(self) -> int:
        return len(self._listed)

    def has_any(self, received: float) -> bool:
        """Return whether a send that arrived at this time could repeat any other."""
        if self.unlisted and received - self.unlisted[0].received >= PATIENCE_S:
            self.list_waiting()
        while self._listed:
            oldest = next(iter(self._listed.values()))
            if received - oldest.received < KEPT_S:
                return True
            self.forget(oldest.log_offset)
        return False

    def knows_any(self, message_ids: Iterable[bytes]) -> bool:
        return not self._offsets.keys().isdisjoint(message_ids)

    def find(self, message_id: bytes, sender: str, received: float) -> list[int]:
        """Return the commit-log offsets of the sends that this one may repeat."""
        if not self.has_any(received):
            return []
        found = [self._listed[offset] for offset in self._offsets.get(message_id, ())]
        return [
            first.log_offset
            for first in found
            if first.sender != sender or received - first.received >= PATIENCE_S
        ]

    def list_waiting(self) -> None:
        """List all sends that wait now."""
        while self.unlisted:
            stored = self.unlisted.popleft()
            stored.is_listed = True
            for send in stored.describe_waiting():
                self._add(send)

    def note_response(self, send: UnansweredSend, *, is_success: bool) -> None:
        """Forget a listed send if its sender is told of success, and else keep it for a repeat."""
        self.forget(send.log_offset)
        if not is_success or send.sender == NOT_WAITING:
            self._add(send._replace(sender=NOT_WAITING))

    def _add(self, send: UnansweredSend) -> None:
        if not 0 < len(send.message_id) <= ID_BYTES_MAX:
            return
        self._listed[send.log_offset] = send
        offsets = self._offsets.setdefault(send.message_id, [])
        offsets.append(send.log_offset)
        if len(offsets) > PER_ID_MAX:
            self._drop_early(offsets[0])
        if len(self._listed) > LISTED_MAX:
            self._drop_early(next(iter(self._listed)))

    def _drop_early(self, log_offset: int) -> None:
        self.forget(log_offset)
        self.forgotten_count += 1

    def forget(self, log_offset: int) -> None:
        send = self._listed.pop(log_offset, None)
        if send is None:
            return
        offsets = self._offsets[send.message_id]
        offsets.remove(log_offset)
        if not offsets:
            del self._offsets[send.message_id]

    def clear(self) -> None:
        """Forget all, because another master may put other records at these offsets."""
        self.list_waiting()
        self._listed.clear()
        self._offsets.clear()

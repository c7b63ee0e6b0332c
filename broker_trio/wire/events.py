"""Defines the events of a server's timeline, and LIST_EVENTS and RECORD_RUN (both ours).

LIST_EVENTS reads the timeline, and RECORD_RUN adds the run of a playbook or a drill to it.

An event is JSON, in a server's file and in a response, whatever the request's serialisation.
"""

from typing import Annotated, Final, Literal, get_args

import msgspec

from broker_trio.model.errors import RemoteProtocolError
from broker_trio.wire.headers.base import I64, Header

EventKind = Literal[
    "start", "exit", "failover", "pair", "repair", "loss", "space", "playbook", "drill", "change"
]
EVENT_KINDS: Final[tuple[EventKind, ...]] = get_args(EventKind)
RUN_KINDS: Final[tuple[EventKind, ...]] = ("playbook", "drill")

TIME_MS_MAX: Final = 200_000_000_000_000  # Every time up to this one can be shown as a date.
OPERATION: Final = "operationId"  # This header field is equal in all requests of one command.
READ_BY: Final = "read_by"  # A topic's deletion has the change `read_by.GROUP` for each group.
UNDO: Final = "undo"  # The operation of the resets with which `offset undo` takes one back.
REGISTERED: Final = "registered"  # The name of the value that is a broker's address in the routes.

TimeMs = Annotated[int, msgspec.Meta(ge=0, le=TIME_MS_MAX)]
Scalar = bool | int | str | None


class ChangedValue(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """One value of a subject such as `Topic:orders`. None means that there is no such value."""

    subject: str
    name: str
    before: Scalar
    after: Scalar


class ServerEvent(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """Something that happened at one server. A later release may have further kinds."""

    at_ms: TimeMs = 0
    kind: str
    text: str
    user: str = ""  # The account that signed the request.
    by_unproven: str = ""  # For whom the sender claimed to act. Nothing verifies this name.
    peer: str = ""  # The sender's address.
    request: str = ""  # The request code's name.
    outcome: str = ""  # The response code's name, or "unknown" if the sender left first.
    operation: str = ""  # An id that all events of one command share.
    resources: tuple[str, ...] = ()  # Whoever may `Get` all of them sees the event.
    is_for_administrators: bool = False  # The request needed more than a policy can allow.
    changes: tuple[ChangedValue, ...] = ()
    changes_omitted: int = 0  # How many more values changed than `changes` lists.


class ListEventsRequestHeader(Header, frozen=True, kw_only=True):
    """LIST_EVENTS: a command or the console asks a broker or a nameserver for an `EventPage`.

    `after` is the `next_after` of the previous page.
    """

    since_ms: I64 = 0
    after: I64 = 0


class RecordRunRequestHeader(Header, frozen=True, kw_only=True):
    """RECORD_RUN: the command line reports a playbook's or a drill's run to every nameserver."""

    kind: str  # One of `RUN_KINDS`.
    text: str
    operator: str = ""  # Who ran it. It becomes the event's `by_unproven`.
    operation_id: str | None = None  # It becomes the event's `operation`.


class EventPage(msgspec.Struct, frozen=True, kw_only=True):
    """Response to LIST_EVENTS: some events of one server, in the order in which they happened."""

    server: str
    events: list[ServerEvent]
    next_after: int | None = None  # None on the last page.
    hidden: int = 0  # Events of this page that the account may not see.
    lost: int = 0  # Events that are damaged or missing in the files.
    unsaved: int = 0  # Events that are only in memory.
    dropped_before_ms: TimeMs | None = None  # Earlier events were dropped to make room.


def decode_event_page(body: bytes) -> EventPage:
    """Decode a page of a server's events. Raises `RemoteProtocolError`."""
    try:
        return msgspec.json.decode(body, type=EventPage)
    except (msgspec.DecodeError, UnicodeError, RecursionError) as error:
        raise RemoteProtocolError(f"events that cannot be read: {error}") from error


def name_offset(topic: str, queue_id: int) -> str:
    """Return the name of the changed value that is a group's offset in this queue."""
    return f"{topic}/{queue_id}"

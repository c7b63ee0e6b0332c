"""Describes the reservation of a popped message, and the next request to send for it.

`HeldReservations` (held.py) sets each reservation's `action`, and `ReservationUpdates` (updates.py)
sends it.
"""

from collections.abc import Callable
from dataclasses import dataclass
from enum import Enum
from typing import Final

from broker_trio.client.consume.queues.process_queue import HeldMessage
from broker_trio.model.route import MessageQueue
from broker_trio.wire.pop.handles import PopHandle

INVISIBLE_MAX_S: Final = 86_400.0  # Brokers shorten longer reservations to this.


class ReservationAction(Enum):
    """The next request for a reservation. All but `RENEW` end it."""

    RENEW = "renew"
    ACK = "ack"
    RETRY = "retry"
    DEAD_LETTER = "dead letter"
    GIVE_BACK = "give back"
    SUSPEND = "suspend"  # like a retry, but the attempt does not count
    FORGET = "forget"  # no request: the member has a newer reservation of the same message


@dataclass(slots=True, eq=False)
class HeldReservation:
    """One delivery of a popped message. Times are those of the event loop.

    `queue` has the popped topic, even for a message from a retry topic. `handle` identifies the
    reservation in requests to the broker.
    """

    queue: MessageQueue
    held: HeldMessage
    handle: PopHandle
    attempt: int
    expires: float
    is_apache: bool
    """Apache's broker leaves the back-off and the dead letters to the client."""
    lite_topic: str | None = None
    action: ReservationAction = ReservationAction.RENEW
    delay_s: float | None = None  # of a retry; None: the group's back-off
    cause: str = ""
    on_dead_letter: Callable[[], None] = lambda: None  # logs it; set when its handler has failed
    is_interrupted: bool = False  # its handler was cancelled, and the broker does not know yet
    dropped: bool = False  # another member may have the message

"""Describes the lease of a popped message, and the next request to send for it.

`HeldLeases` (held.py) sets each lease's `action`, and `LeaseUpdates` (updates.py) sends it.
"""

from dataclasses import dataclass
from enum import Enum
from typing import Final

from broker_trio.client.consume.queues.process_queue import HeldMessage
from broker_trio.model.route import MessageQueue
from broker_trio.wire.pop.handles import PopHandle

INVISIBLE_MAX_S: Final = 86_400.0  # Brokers shorten longer leases to this.


class LeaseAction(Enum):
    """The next request for a lease. All but `RENEW` end it."""

    RENEW = "renew"
    ACK = "ack"
    RETRY = "retry"
    DEAD_LETTER = "dead letter"
    GIVE_BACK = "give back"
    SUSPEND = "suspend"  # like a retry, but the attempt does not count
    FORGET = "forget"  # no request: the member has a newer lease of the same message


@dataclass(slots=True, eq=False)
class HeldLease:
    """One delivery of a popped message. Times are those of the event loop.

    `queue` has the popped topic, even for a message from a retry topic. `handle` identifies the
    lease in requests to the broker.
    """

    queue: MessageQueue
    held: HeldMessage
    handle: PopHandle
    attempt: int
    expires: float
    is_apache: bool
    """Apache's broker leaves the back-off and the dead letters to the client."""
    lite_topic: str | None = None
    action: LeaseAction = LeaseAction.RENEW
    delay_s: float | None = None  # of a retry; None: the group's back-off
    cause: str = ""
    is_interrupted: bool = False  # its handler was cancelled, and the broker does not know yet
    dropped: bool = False  # another member may have the message

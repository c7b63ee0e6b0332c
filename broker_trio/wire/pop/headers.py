"""Typed headers of the requests that pop, acknowledge and wait for messages.

A reservation has *lapsed* if it ran out without an ack or a reported failure.

Fields that are marked as ours are optional, and Apache's broker ignores them. A request with
`lite_topic` names that lite topic's parent as its topic, queue 0, and the offset within the lite
topic.
"""

from typing import Final

from broker_trio.wire.headers.base import I32, I64, Header

ANY_QUEUE: Final = -1
POP_COUNT_MAX: Final = 32
FROM_FIRST: Final = 0  # `init_mode`: where a group without an offset begins
FROM_LAST: Final = 1
ORDERED_REVIVE_QID: Final = 999  # marks the handles of an ordered pop


class PopMessageRequestHeader(Header, frozen=True, kw_only=True):
    """POP_MESSAGE: reserve messages for `invisible_time`, and wait up to `poll_time` for one (ms).

    A second pop with the same `attempt_id` gets the same messages. `holder` is ours: the id of a
    proxy's client, whose reservations last as long as it is connected. `max_attempts` is ours too,
    and takes the place of the group's `retryMaxTimes` + 1. With `finds_crashes`, also ours, the
    client decides about messages whose reservation lapsed, since another message may have killed
    their consumer.
    """

    consumer_group: str
    topic: str
    queue_id: I32
    max_msg_nums: I32
    invisible_time: I64
    poll_time: I64
    born_time: I64
    init_mode: I32
    exp_type: str | None = None
    exp: str | None = None
    order: bool = False
    attempt_id: str | None = None
    bname: str | None = None
    holder: str | None = None
    max_attempts: I32 | None = None
    finds_crashes: bool | None = None


class PopMessageResponseHeader(Header, frozen=True, kw_only=True):
    """Response to a pop or a peek; `handles.py` has the format of the three `…_info` lists.

    `rest_num`: messages that another pop could get now. `attempts` is ours: the attempt of each
    message, in the order of the body. So is `lapsed`, for `finds_crashes`: the indexes of the
    messages whose earlier reservation lapsed.
    """

    pop_time: I64
    invisible_time: I64
    revive_qid: I32
    rest_num: I64
    start_offset_info: str | None = None
    msg_offset_info: str | None = None
    order_count_info: str | None = None
    attempts: str | None = None
    lapsed: str | None = None


class AckMessageRequestHeader(Header, frozen=True, kw_only=True):
    """ACK_MESSAGE. `topic` is where the message is stored, and `extra_info` its handle."""

    consumer_group: str
    topic: str
    queue_id: I32
    extra_info: str
    offset: I64
    bname: str | None = None
    lite_topic: str | None = None


class ChangeInvisibleTimeRequestHeader(Header, frozen=True, kw_only=True):
    """CHANGE_MESSAGE_INVISIBLETIME: the message comes again in `invisible_time` ms from now.

    With `suspend` this delivery does not count as an attempt. Ours: `attempt` makes the request
    fail if the message was delivered again since; with `back_off` the group's retry policy
    chooses the time; with `extend` the message still counts as in flight.
    """

    consumer_group: str
    topic: str
    queue_id: I32
    extra_info: str
    offset: I64
    invisible_time: I64
    suspend: bool | None = None
    bname: str | None = None
    attempt: I32 | None = None
    back_off: bool | None = None
    extend: bool | None = None
    lite_topic: str | None = None


class ChangeInvisibleTimeResponseHeader(Header, frozen=True, kw_only=True):
    """The new values for the message's handle.

    `attempts_max` is ours, for a request with `attempt`: after so many attempts the group's
    messages become dead letters.
    """

    pop_time: I64
    invisible_time: I64
    revive_qid: I32
    attempts_max: I64 | None = None


class DeadLetterRequestHeader(Header, frozen=True, kw_only=True):
    """POP_DEAD_LETTER (ours): move a reserved message to the group's dead letters.

    Our consumer or a gRPC proxy sends it to the broker when it gives up on a message. `cause` says
    why the message could not be handled.
    """

    consumer_group: str
    topic: str
    queue_id: I32
    offset: I64
    cause: str | None = None
    lite_topic: str | None = None
    pop_time: I64  # of the handle


class ListLeasesRequestHeader(Header, frozen=True, kw_only=True):
    """LIST_LEASES (ours): up to `count` reservations of a group in a queue, from `offset` on.

    An admin client sends it to a broker, to see what holds a group up or whether a message is done.
    """

    consumer_group: str
    topic: str
    queue_id: I32
    offset: I64 = 0
    count: I32 = 1
    lite_topic: str | None = None


class PeekMessageRequestHeader(Header, frozen=True, kw_only=True):
    """PEEK_MESSAGE: the next messages that the group has never had, without a reservation."""

    consumer_group: str
    topic: str
    queue_id: I32
    max_msg_nums: I32
    bname: str | None = None


class NotificationRequestHeader(Header, frozen=True, kw_only=True):
    """NOTIFICATION: wait until a pop may find a message. `init_mode` is ours, as in a pop.

    With `is_lite_consumer` it waits for the lite topics of `client_id`. `needs_subscription` is
    ours, as in a lite pop.
    """

    consumer_group: str
    topic: str
    queue_id: I32
    poll_time: I64
    born_time: I64
    order: bool = False
    attempt_id: str | None = None
    exp_type: str | None = None
    exp: str | None = None
    bname: str | None = None
    init_mode: I32 | None = None
    is_lite_consumer: bool | None = None
    client_id: str | None = None
    needs_subscription: bool | None = None


class NotificationResponseHeader(Header, frozen=True, kw_only=True):
    """Says whether a pop would find a message. `polling_full`: the request could not wait."""

    has_msg: bool
    polling_full: bool | None = None


class PollingInfoRequestHeader(Header, frozen=True, kw_only=True):
    """POLLING_INFO: count the pops of a group that wait at a queue."""

    consumer_group: str
    topic: str
    queue_id: I32
    bname: str | None = None


class PollingInfoResponseHeader(Header, frozen=True, kw_only=True):
    """The number of waiting pops."""

    polling_num: I32

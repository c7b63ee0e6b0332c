"""Typed headers of the requests that pop and describe lite topics.

A lite topic has offsets of its own. A client regularly sends its *complete set*, which replaces the
known one. wire/pop/headers.py says when a reservation has lapsed.

Fields that are marked as ours are optional, and Apache's broker ignores them.
"""

from broker_trio.wire.headers.base import I32, I64, Header


class PopLiteMessageRequestHeader(Header, frozen=True, kw_only=True):
    """POP_LITE_MESSAGE: reserve messages of the client's lite topics in the parent `topic`.

    The last four fields are ours. `holder` is the id of a proxy's client, whose reservations last
    as long as it is connected. `max_attempts` takes the place of the group's `retryMaxTimes` + 1.
    With `finds_crashes` the client decides about messages whose reservation lapsed. With
    `needs_subscription` a master that has not had this client's complete set refuses with
    SUBSCRIPTION_NOT_EXIST.
    """

    client_id: str
    consumer_group: str
    topic: str
    max_msg_num: I32
    invisible_time: I64
    poll_time: I64
    born_time: I64
    attempt_id: str | None = None
    bname: str | None = None
    holder: str | None = None
    max_attempts: I32 | None = None
    finds_crashes: bool | None = None
    needs_subscription: bool | None = None


class PopLiteMessageResponseHeader(Header, frozen=True, kw_only=True):
    """Response to a lite pop, whose body has the records as the parent's queues store them.

    `order_count_info` has an item for each message, joined by `;`: `0` at the first delivery, else
    `0 qo0%OFFSET REPEATS`. The last three fields are ours. `rest_num` counts the messages that
    another pop could get now, `attempts` lists each message's delivery attempt, and `lapsed` the
    indexes of the messages whose earlier reservation lapsed.
    """

    pop_time: I64
    invisible_time: I64
    revive_qid: I32
    start_offset_info: str | None = None
    msg_offset_info: str | None = None
    order_count_info: str | None = None
    rest_num: I64 | None = None
    attempts: str | None = None
    lapsed: str | None = None


class NotifyUnsubscribeLiteRequestHeader(Header, frozen=True, kw_only=True):
    """NOTIFY_UNSUBSCRIBE_LITE, one-way to a proxy: the client has lost an exclusive lite topic."""

    lite_topic: str
    consumer_group: str
    client_id: str


class GetParentTopicInfoRequestHeader(Header, frozen=True, kw_only=True):
    """GET_PARENT_TOPIC_INFO."""

    topic: str


class GetLiteTopicInfoRequestHeader(Header, frozen=True, kw_only=True):
    """GET_LITE_TOPIC_INFO."""

    parent_topic: str
    lite_topic: str


class GetLiteClientInfoRequestHeader(Header, frozen=True, kw_only=True):
    """GET_LITE_CLIENT_INFO: a client's subscriptions, at most `max_count` of them."""

    parent_topic: str
    group: str
    client_id: str
    max_count: I32 = 1_000


class GetLiteGroupInfoRequestHeader(Header, frozen=True, kw_only=True):
    """GET_LITE_GROUP_INFO: a group's lag in one lite topic, or in all with the `top_k` worst."""

    group: str
    lite_topic: str | None = None
    top_k: I32 = 0


class TriggerLiteDispatchRequestHeader(Header, frozen=True, kw_only=True):
    """TRIGGER_LITE_DISPATCH: search again for unread lite topics, of one client or of all."""

    group: str
    client_id: str | None = None


class ReadLiteTopicRequestHeader(Header, frozen=True, kw_only=True):
    """READ_LITE_TOPIC (ours): up to `count` messages from a lite offset on, without a reservation.

    The command `consume` and the console send it to a broker. `topic` is the parent.
    """

    topic: str
    lite_topic: str
    offset: I64
    count: I32


class ReadLiteTopicResponseHeader(Header, frozen=True, kw_only=True):
    """Response to READ_LITE_TOPIC. A lite topic that does not exist begins and ends at 0.

    The body has the records.
    """

    next_offset: I64
    min_offset: I64
    max_offset: I64
    damaged: I32 = 0  # messages that were skipped because their records are damaged

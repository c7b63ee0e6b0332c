"""Typed headers about clients: heartbeats, members of groups, requests relayed to a client."""

import msgspec

from broker_trio.wire.headers.base import I32, I64, Header


class GetConsumerListByGroupResponseHeader(Header, frozen=True, kw_only=True):
    """Response to GET_CONSUMER_LIST_BY_GROUP. The fields are ours."""

    disagreement: str | None = None  # how the members' subscriptions differ
    is_resting: bool | None = None  # The sender is not listed, because others have their turn.


class HeartbeatResponseHeader(Header, frozen=True, kw_only=True):
    """Response to HEART_BEAT. Without these fields clients use version 1 of the heartbeat."""

    is_support_heart_beat_v2: bool | None = msgspec.field(
        default=None, name="IS_SUPPORT_HEART_BEAT_V2"
    )
    is_sub_change: bool | None = msgspec.field(default=None, name="IS_SUB_CHANGE")


class UnregisterClientRequestHeader(Header, frozen=True, kw_only=True):
    """UNREGISTER_CLIENT: the client leaves these groups."""

    client_id: str = msgspec.field(name="clientID")
    producer_group: str | None = None
    consumer_group: str | None = None


class GetConsumerListByGroupRequestHeader(Header, frozen=True, kw_only=True):
    """GET_CONSUMER_LIST_BY_GROUP."""

    consumer_group: str


class NotifyConsumerIdsChangedRequestHeader(Header, frozen=True, kw_only=True):
    """NOTIFY_CONSUMER_IDS_CHANGED, one-way from the broker to a client: rebalance now."""

    consumer_group: str


class GetConsumerConnectionListRequestHeader(Header, frozen=True, kw_only=True):
    """GET_CONSUMER_CONNECTION_LIST."""

    consumer_group: str


class GetProducerConnectionListRequestHeader(Header, frozen=True, kw_only=True):
    """GET_PRODUCER_CONNECTION_LIST."""

    producer_group: str


class GetConsumerRunningInfoRequestHeader(Header, frozen=True, kw_only=True):
    """GET_CONSUMER_RUNNING_INFO, relayed to the client with the same fields."""

    consumer_group: str
    client_id: str
    jstack_enable: bool = False


class ConsumeMessageDirectlyResultRequestHeader(Header, frozen=True, kw_only=True):
    """CONSUME_MESSAGE_DIRECTLY, relayed to the client. `msg_id` is an offset message id."""

    consumer_group: str
    client_id: str | None = None
    msg_id: str | None = None
    broker_name: str | None = None
    topic: str | None = None
    topic_sys_flag: I32 | None = None
    group_sys_flag: I32 | None = None


class ReportHandlingRequestHeader(Header, frozen=True, kw_only=True):
    """REPORT_HANDLING (ours): a handler starts the message at commit-log `offset`, or has ended.

    Our consumer sends it to the broker for a message that was delivered before, so that the broker
    can find one that crashes its consumers. `is_alone`: the client handles no other message
    meanwhile.
    """

    consumer_group: str
    topic: str
    offset: I64
    client_id: str
    is_alone: bool = False
    has_ended: bool = False


class ReportHandlingResponseHeader(Header, frozen=True, kw_only=True):
    """The response to a start. `crashes`: how many consumers vanished while they handled it.

    `crashed_alone`: the last of them handled no other message. `is_dead_letter`: the message has
    been made a dead letter since such a crash. `retries_max` is the group's.
    """

    crashes: I32 = 0
    crashed_alone: bool = False
    is_dead_letter: bool = False
    retries_max: I32 = 0

"""Bodies of lite subscriptions (200071), and of the responses that describe lite topics.

A *lite topic* is a small ordered queue inside a *parent* topic; Apache's field names call it an
LMQ. A group is *bound* to the one parent whose lite topics its clients subscribe to.
"""

from typing import Final

import msgspec

from broker_trio.wire.bodies.offsets import OffsetWrapper
from broker_trio.wire.bodies.topic_config import TopicOffset

PARTIAL_ADD: Final = "PARTIAL_ADD"
PARTIAL_REMOVE: Final = "PARTIAL_REMOVE"
COMPLETE_ADD: Final = "COMPLETE_ADD"  # replaces the client's set
COMPLETE_REMOVE: Final = "COMPLETE_REMOVE"
LITE_ACTIONS: Final = (PARTIAL_ADD, PARTIAL_REMOVE, COMPLETE_ADD, COMPLETE_REMOVE)
"""In the order of their ordinals, which are also their numbers in gRPC."""

BY_POLICY: Final = "POLICY"
BY_OFFSET: Final = "OFFSET"
BY_TAIL_N: Final = "TAIL_N"
BY_TIMESTAMP: Final = "TIMESTAMP"
OFFSET_OPTION_TYPES: Final = (BY_POLICY, BY_OFFSET, BY_TAIL_N, BY_TIMESTAMP)
POLICY_LAST: Final = 0  # the group's offset stays
POLICY_MIN: Final = 1
POLICY_MAX: Final = 2


class OffsetOption(msgspec.Struct, frozen=True, rename="camel"):
    """Where a new subscriber starts. `value` is a policy, an offset, a count or a time in ms."""

    type: str
    value: int = 0


class LiteSubscriptionChange(msgspec.Struct, frozen=True, rename="camel"):
    """One of `LITE_ACTIONS` on a client's set of lite topics in the parent `topic`.

    `wants_all` is ours: the client probably needs a wildcard group. It changes only the advice, in
    a refusal or in the remark of a success.
    """

    action: str
    client_id: str
    group: str
    topic: str
    lite_topic_set: list[str] = []
    version: int = 0
    offset_option: OffsetOption | None = None
    wants_all: bool | None = None


class LiteSubscriptionChanges(msgspec.Struct, frozen=True, rename="camel"):
    """Request of LITE_SUBSCRIPTION_CTL."""

    subscription_set: list[LiteSubscriptionChange] = []


class BrokerLiteInfo(msgspec.Struct, frozen=True, rename="camel"):
    """Response to GET_BROKER_LITE_INFO.

    By parent, `topic_meta` has the expiration in minutes, and `group_meta` the bound groups.
    """

    store_type: str = ""
    max_lmq_num: int = 0
    current_lmq_num: int = 0
    lite_subscription_count: int = 0
    order_info_count: int = 0
    cq_table_size: int = 0
    offset_table_size: int = 0
    event_map_size: int = 0
    topic_meta: dict[str, int] = {}
    group_meta: dict[str, list[str]] = {}


class ParentTopicInfo(msgspec.Struct, frozen=True, rename="camel"):
    """Response to GET_PARENT_TOPIC_INFO. `lmq_num` counts the lite topics of all parents."""

    topic: str
    ttl: int = -1  # minutes
    groups: list[str] = []
    lmq_num: int = 0
    lite_topic_count: int = 0


class LiteSubscriber(msgspec.Struct, frozen=True, rename="camel"):
    """A client that subscribes to a lite topic."""

    client_id: str
    group: str


class LiteTopicInfo(msgspec.Struct, frozen=True, rename="camel"):
    """Response to GET_LITE_TOPIC_INFO. `sharding_to_broker`: proxies send the name here."""

    parent_topic: str
    lite_topic: str
    subscriber: list[LiteSubscriber] = []
    topic_offset: TopicOffset | None = None
    sharding_to_broker: bool = False


class LiteClientInfo(msgspec.Struct, frozen=True, rename="camel"):
    """Response to GET_LITE_CLIENT_INFO. `lite_topic_set` has names of the form `%LMQ%$parent$a`."""

    parent_topic: str
    group: str
    client_id: str
    last_access_time: int = -1
    last_consume_time: int = -1
    lite_topic_count: int = 0
    lite_topic_set: list[str] = []


class LiteLagInfo(msgspec.Struct, frozen=True, rename="camel"):
    """A group's lag in one lite topic."""

    lite_topic: str
    lag_count: int = 0
    earliest_unconsumed_timestamp: int = -1
    consumer_offset: int = -1


class LiteGroupInfo(msgspec.Struct, frozen=True, rename="camel"):
    """Response to GET_LITE_GROUP_INFO: one lite topic's offsets, or those that lag the most."""

    group: str
    parent_topic: str
    lite_topic: str | None = None
    earliest_unconsumed_timestamp: int = -1
    total_lag_count: int = 0
    lite_topic_offset_wrapper: OffsetWrapper | None = None
    lag_count_top_k: list[LiteLagInfo] | None = None
    lag_timestamp_top_k: list[LiteLagInfo] | None = None

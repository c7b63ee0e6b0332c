"""Bodies of the request that subscribes to lite topics, and of the responses that describe them.

Apache's field names call a lite topic an LMQ.

A consumer, or the gRPC proxy on its behalf, changes its set with LITE_SUBSCRIPTION_CTL (request
code 200071).

The other bodies are a broker's responses to admin tools, and to consumers that ask for their lag.
"""

from typing import Final

import msgspec

from broker_trio.wire.bodies.offsets import OffsetWrapper
from broker_trio.wire.bodies.topic_config import TopicOffset

PARTIAL_ADD: Final = "PARTIAL_ADD"  # adds the listed lite topics to the client's set
PARTIAL_REMOVE: Final = "PARTIAL_REMOVE"  # removes the listed ones
COMPLETE_ADD: Final = "COMPLETE_ADD"  # replaces the set with the listed ones
COMPLETE_REMOVE: Final = "COMPLETE_REMOVE"  # drops the entire set, whatever is listed
LITE_ACTIONS: Final = (PARTIAL_ADD, PARTIAL_REMOVE, COMPLETE_ADD, COMPLETE_REMOVE)
"""In the order of their ordinals, which are also their numbers in gRPC."""

# The types of an `OffsetOption`, and what its `value` is for each.
BY_POLICY: Final = "POLICY"  # one of the three policies below
BY_OFFSET: Final = "OFFSET"  # an offset in the lite topic
BY_TAIL_N: Final = "TAIL_N"  # the number of messages to go back from the group's offset
BY_TIMESTAMP: Final = "TIMESTAMP"  # a store time in ms
OFFSET_OPTION_TYPES: Final = (BY_POLICY, BY_OFFSET, BY_TAIL_N, BY_TIMESTAMP)
POLICY_LAST: Final = 0  # the group's offset stays
POLICY_MIN: Final = 1  # start at the lite topic's first message
POLICY_MAX: Final = 2  # start at its end, with the next new message


class OffsetOption(msgspec.Struct, frozen=True, rename="camel"):
    """Where a new subscriber starts. `value` is a policy, an offset, a count or a time in ms."""

    type: str
    value: int = 0


class LiteSubscriptionChange(msgspec.Struct, frozen=True, rename="camel"):
    """One of `LITE_ACTIONS` on a client's set of lite topics in the parent `topic`.

    Only `PARTIAL_ADD` uses `version` and `offset_option`. `version` is the client's time in ms when
    it subscribed. If two clients of an exclusive group want one lite topic, the later one gets it.

    `wants_all` is our extension of Apache's format. A worker of our Python client sets it if it has
    named no lite topic, which suggests that it expects all of them. The flag subscribes to nothing.
    If the group is missing or is no wildcard group, the flag makes the response's text name the
    command that gives the user such a group.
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
    """Response to GET_BROKER_LITE_INFO: a broker's totals, and its parents.

    `topic_meta` maps each parent to the minutes after its last send at which a lite topic is
    deleted, or to -1 for never. `group_meta` maps each parent to its bound groups. The fields are
    named after Apache's internal tables, and the comments say what our broker reports in them.
    """

    store_type: str = ""
    max_lmq_num: int = 0  # the limit of lite topics
    current_lmq_num: int = 0  # the number of lite topics
    lite_subscription_count: int = 0
    order_info_count: int = 0  # the pairs of lite topic and group whose pop state is in memory
    cq_table_size: int = 0  # the same as `current_lmq_num`
    offset_table_size: int = 0  # always 0
    event_map_size: int = 0  # the number of clients that have a set
    topic_meta: dict[str, int] = {}
    group_meta: dict[str, list[str]] = {}


class ParentTopicInfo(msgspec.Struct, frozen=True, rename="camel"):
    """Response to GET_PARENT_TOPIC_INFO. `lmq_num` counts the lite topics of all parents."""

    topic: str
    ttl: int = -1  # minutes from a lite topic's last send to its deletion; -1 for never
    groups: list[str] = []
    lmq_num: int = 0
    lite_topic_count: int = 0


class LiteSubscriber(msgspec.Struct, frozen=True, rename="camel"):
    """A client that subscribes to a lite topic."""

    client_id: str
    group: str


class LiteTopicInfo(msgspec.Struct, frozen=True, rename="camel"):
    """Response to GET_LITE_TOPIC_INFO: one lite topic's subscribers and offsets.

    Our broker sets `sharding_to_broker` if it has this lite topic.
    """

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

"""Bodies about consumer groups: one (200, 352), a list (225), the whole table (201), names (300).

SubscriptionGroupWrapper   dataVersion, subscriptionGroupTable {group: config},
                           forbiddenTable {group: {topic: bits}}; bit 0 forbids reading
"""

from typing import Final

import msgspec

from broker_trio.model.group import GroupRetryPolicy, SubscriptionGroupConfig
from broker_trio.model.topic import DataVersion
from broker_trio.wire.bodies.coding.codec import decode_body, decode_request, encode_body
from broker_trio.wire.enums import constant
from broker_trio.wire.frames.command import Serialize

RETRY_POLICIES: Final = ("EXPONENTIAL", "CUSTOMIZED")


class SubscriptionGroupWrapper(msgspec.Struct, frozen=True, rename="camel"):
    """A broker's groups, or one page of them."""

    data_version: DataVersion = DataVersion()
    subscription_group_table: dict[str, SubscriptionGroupConfig] = {}
    forbidden_table: dict[str, dict[str, int]] = {}


class SubscriptionGroupList(msgspec.Struct, frozen=True, rename="camel"):
    """Request of UPDATE_AND_CREATE_SUBSCRIPTIONGROUP_LIST."""

    group_config_list: list[SubscriptionGroupConfig] = []


class GroupDeletion(msgspec.Struct, frozen=True, rename="camel"):
    """Request of DELETE_SUBSCRIPTION_GROUP_LIST."""

    group_name_list: list[str] = []
    clean_offset: bool = False


class GroupForbidden(msgspec.Struct, frozen=True, rename="camel"):
    """Response to UPDATE_AND_GET_GROUP_FORBIDDEN."""

    group: str
    topic: str
    readable: bool | None = None


class GroupList(msgspec.Struct, frozen=True, rename="camel"):
    """Response to QUERY_TOPIC_CONSUME_BY_WHO."""

    group_list: list[str] = []


class StartedTag(msgspec.Struct, frozen=True, array_like=True):
    """A tag of a group. `is_from_first`: it has started at the first message."""

    kind: str
    expression: str
    is_from_first: bool


class StartedGroup(msgspec.Struct, frozen=True, rename="camel"):
    """A group with offsets in a topic, and the time since its first one, if that is known.

    `topics` are all those of its offsets, in the response to a request that names a retry topic.
    """

    group: str
    age_ms: int | None = None
    topics: list[str] | None = None
    tags: list[StartedTag] | None = None  # in the request's topic


class StartedGroups(msgspec.Struct, frozen=True, rename="camel"):
    """Response to STARTED_GROUPS (ours): a broker tells another which groups read a topic."""

    groups: list[StartedGroup] = []


def decode_group_config(data: bytes, serialize: Serialize) -> SubscriptionGroupConfig:
    return _normalize_retry_policy(decode_request(data, serialize, SubscriptionGroupConfig))


def decode_group_config_list(data: bytes, serialize: Serialize) -> list[SubscriptionGroupConfig]:
    sent = decode_request(data, serialize, SubscriptionGroupList).group_config_list
    return [_normalize_retry_policy(config) for config in sent]


def decode_group_deletion(data: bytes, serialize: Serialize) -> GroupDeletion:
    return decode_request(data, serialize, GroupDeletion)


def _normalize_retry_policy(sent: SubscriptionGroupConfig) -> SubscriptionGroupConfig:
    """The config with a valid type of retry policy; an unknown one counts as not sent."""
    policy = sent.group_retry_policy
    kind = constant(policy.type, RETRY_POLICIES) or GroupRetryPolicy().type
    if kind == policy.type:
        return sent
    return msgspec.structs.replace(
        sent, group_retry_policy=msgspec.structs.replace(policy, type=kind)
    )


def encode_group_list(groups: list[str], serialize: Serialize) -> bytes:
    return encode_body(GroupList(groups), serialize)


def decode_group_list(data: bytes, serialize: Serialize) -> list[str]:
    return decode_body(data, serialize, GroupList).group_list

"""Bodies of the nameserver: routes, clusters, lists of topics, key-value tables.

The numeric keys of `brokerAddrs` have quotes in the route (105) of a client that asks for standard
JSON or is new enough, and none for other clients (old Go releases split the text by hand).
ClusterInfo (106) and BrokerMemberGroup (901) never have the quotes. Java reads both.
"""

from typing import Final

import msgspec

from broker_trio.model.route import BrokerData, TopicRouteData
from broker_trio.wire.bodies.coding.codec import decode_body, encode_body
from broker_trio.wire.frames.command import Serialize

STANDARD_JSON_VERSION: Final = 401  # V4_9_4: clients from this version on get standard JSON routes


class ClusterInfo(msgspec.Struct, frozen=True, rename="camel"):
    """Response to GET_BROKER_CLUSTER_INFO: replicas by broker name, and names by cluster."""

    broker_addr_table: dict[str, BrokerData] = {}
    cluster_addr_table: dict[str, list[str]] = {}


class TopicList(msgspec.Struct, frozen=True, rename="camel"):
    """Response to the requests for topics: 206, 224, 304, 305, 311 to 313 and 343."""

    topic_list: list[str] = []
    broker_addr: str | None = None


class KVNamespaces(msgspec.Struct, frozen=True):
    """Response to GET_ALL_KV_CONFIG (ours): a nameserver's key-value settings, for a backup."""

    namespaces: dict[str, dict[str, str]] = {}


class KVTable(msgspec.Struct, frozen=True, rename="camel"):
    """Texts by name: broker runtime information (28), order settings (103), a namespace (219)."""

    table: dict[str, str] = {}


class BrokerMemberGroup(msgspec.Struct, frozen=True, rename="camel"):
    """The replicas of one broker name that are registered: broker id -> address."""

    cluster: str
    broker_name: str
    broker_addrs: dict[int, str] = {}


class _MemberGroupResponse(msgspec.Struct, frozen=True, rename="camel"):
    broker_member_group: BrokerMemberGroup


def wants_standard_json(version: int, *, accept_standard_json_only: bool) -> bool:
    """Whether a client with this version ordinal gets quoted numeric keys in its route."""
    return accept_standard_json_only or version >= STANDARD_JSON_VERSION


def encode_route(route: TopicRouteData, serialize: Serialize, *, standard: bool = True) -> bytes:
    return encode_body(route, serialize, bare_keys=not standard)


def decode_route(data: bytes, serialize: Serialize) -> TopicRouteData:
    return decode_body(data, serialize, TopicRouteData)


def encode_cluster_info(info: ClusterInfo, serialize: Serialize) -> bytes:
    return encode_body(info, serialize, bare_keys=True)


def decode_cluster_info(data: bytes, serialize: Serialize) -> ClusterInfo:
    return decode_body(data, serialize, ClusterInfo)


def encode_topic_list(
    topics: list[str], serialize: Serialize, *, broker_addr: str | None = None
) -> bytes:
    return encode_body(TopicList(topics, broker_addr), serialize)


def decode_topic_list(data: bytes, serialize: Serialize) -> TopicList:
    return decode_body(data, serialize, TopicList)


def encode_kv_table(table: dict[str, str], serialize: Serialize) -> bytes:
    return encode_body(KVTable(table), serialize)


def decode_kv_table(data: bytes, serialize: Serialize) -> dict[str, str]:
    return decode_body(data, serialize, KVTable).table


def encode_broker_member_group(group: BrokerMemberGroup, serialize: Serialize) -> bytes:
    return encode_body(_MemberGroupResponse(group), serialize, bare_keys=True)


def decode_broker_member_group(data: bytes, serialize: Serialize) -> BrokerMemberGroup:
    return decode_body(data, serialize, _MemberGroupResponse).broker_member_group

"""Bodies about topics: the table with its version (21, 103), one (351), a list (18), statistics.

TopicConfigSerializeWrapper   dataVersion, topicConfigTable {name: TopicConfig}, and three members
                              about static topics that are kept as received
TopicStatsTable               offsetTable {MessageQueue: TopicOffset}, topicPutTps
"""

from typing import Final

import msgspec

from broker_trio.model.route import MessageQueue
from broker_trio.model.topic import DataVersion, TopicConfig
from broker_trio.wire.bodies.coding.codec import decode_request, encode_body
from broker_trio.wire.enums import constant
from broker_trio.wire.frames.command import Serialize

FILTER_TYPES: Final = ("SINGLE_TAG", "MULTI_TAG")


class TopicConfigSerializeWrapper(msgspec.Struct, frozen=True, rename="camel"):
    """A broker's topics, or one page of them. Paging: entries in the table's own order."""

    data_version: DataVersion = DataVersion()
    topic_config_table: dict[str, TopicConfig] = {}
    mapping_data_version: DataVersion = DataVersion()
    topic_queue_mapping_detail_map: dict[str, object] = {}
    topic_queue_mapping_info_map: dict[str, object] = {}


class TopicConfigList(msgspec.Struct, frozen=True, rename="camel"):
    """Request of UPDATE_AND_CREATE_TOPIC_LIST."""

    topic_config_list: list[TopicConfig] = []


class TopicDeletion(msgspec.Struct, frozen=True, rename="camel"):
    """Request of DELETE_TOPIC_IN_BROKER_LIST."""

    topic_list: list[str] = []


class TopicConfigAndQueueMapping(TopicConfig, frozen=True, rename="camel"):
    """Response to GET_TOPIC_CONFIG: the topic's members, and the mapping of a static topic."""

    mapping_detail: dict[str, object] | None = None


class TopicOffset(msgspec.Struct, frozen=True, rename="camel"):
    """A queue's bounds; `last_update_timestamp`: store time of its last message, 0 for none."""

    min_offset: int = 0
    max_offset: int = 0
    last_update_timestamp: int = 0


class TopicStatsTable(msgspec.Struct, frozen=True, rename="camel"):
    """Response to GET_TOPIC_STATS_INFO."""

    offset_table: dict[MessageQueue, TopicOffset] = {}
    topic_put_tps: float = 0.0


def encode_topic_config(
    config: TopicConfig, serialize: Serialize, *, mapping_detail: dict[str, object] | None = None
) -> bytes:
    """The response to GET_TOPIC_CONFIG."""
    members = msgspec.structs.asdict(config)
    members["mapping_detail"] = mapping_detail
    return encode_body(TopicConfigAndQueueMapping(**members), serialize)


def decode_topic_config_list(data: bytes, serialize: Serialize) -> list[TopicConfig]:
    """The topics with names of filter types; an unknown type stays, for the caller to refuse."""
    return [
        msgspec.structs.replace(
            sent,
            topic_filter_type=constant(sent.topic_filter_type, FILTER_TYPES)
            or sent.topic_filter_type,
        )
        for sent in decode_request(data, serialize, TopicConfigList).topic_config_list
    ]


def decode_topic_deletion(data: bytes, serialize: Serialize) -> list[str]:
    return decode_request(data, serialize, TopicDeletion).topic_list


def encode_data_version(version: DataVersion, serialize: Serialize) -> bytes:
    """The body of QUERY_DATA_VERSION, and (as JSON) the text in several headers."""
    return encode_body(version, serialize)


def decode_data_version(data: bytes, serialize: Serialize) -> DataVersion:
    return decode_request(data, serialize, DataVersion)

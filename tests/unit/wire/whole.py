"""Writes table files and reads a registration at once; the servers do both in slices."""

from collections.abc import Callable, Mapping

import msgspec

from broker_trio.model.group import SubscriptionGroupConfig
from broker_trio.model.topic import TopicConfig
from broker_trio.runtime.slices import at_once
from broker_trio.wire.bodies.register import RegisterBrokerBody, read_register_body
from broker_trio.wire.bodies.topic_config import DataVersion
from broker_trio.wire.frames.command import Serialize
from broker_trio.wire.tables import (
    Entries,
    consumer_offsets_text,
    entry_text,
    groups_text,
    offsets_text,
    topics_text,
)


def encode_topics_file(version: DataVersion, table: dict[str, TopicConfig]) -> bytes:
    return b"".join(topics_text(version, _all(table, entry_text)))


def encode_groups_file(
    version: DataVersion,
    table: dict[str, SubscriptionGroupConfig],
    forbidden: dict[str, dict[str, int]],
) -> bytes:
    return b"".join(groups_text(version, _all(table, entry_text), forbidden))


def encode_consumer_offsets_file(
    version: DataVersion,
    table: dict[str, dict[int, int]],
    pair_epoch: str | None = None,
    pair_resets: dict[str, int] | None = None,
    tallies: dict[str, str] | None = None,
) -> bytes:
    offsets, resets = _all(table, offsets_text), _all(pair_resets or {}, entry_text)
    tallied = _all(tallies or {}, entry_text)
    return b"".join(consumer_offsets_text(version, offsets, pair_epoch, resets, tallied))


def _all(table: Mapping, text_of: Callable) -> Entries:
    return [b",".join(text_of(*entry) for entry in table.items())]


def decode_register_body(
    data: bytes, serialize: Serialize, *, version: int, compressed: bool = False
) -> RegisterBrokerBody:
    """`version` is the request's. Raises `RemoteProtocolError`."""
    reading = read_register_body(data, serialize, version=version, compressed=compressed)
    body, parts = at_once(reading)
    table = {topic: config for part in parts for topic, config in part.items()}
    wrapper = msgspec.structs.replace(body.topic_config_serialize_wrapper, topic_config_table=table)
    return msgspec.structs.replace(body, topic_config_serialize_wrapper=wrapper)

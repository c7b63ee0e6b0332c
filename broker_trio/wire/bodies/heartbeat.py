"""Body of HEART_BEAT (34): a client's id, its producer groups, consumer groups and subscriptions.

    HeartbeatData
      client_id, heartbeat_fingerprint, without_sub     version 2: subscriptions left out while the
      producer_data_set [ProducerData]                  fingerprint stays
      consumer_data_set [ConsumerData]
        subscription_data_set [SubscriptionData]

Three members are Java enums, whose constants clients write in several ways (see enums.py); decoding
replaces them by their names.

Brokers filter by the hashes of tags. A client's own `codeSet` is never used: decoding computes it
from the tags, and the tags from the expression where a client sends none.
"""

from typing import Final

import msgspec

from broker_trio.model.errors import RemoteProtocolError
from broker_trio.model.hashes import tags_code
from broker_trio.model.subscription import TAG, SubscriptionData, build_subscription
from broker_trio.wire.bodies.coding.codec import decode_request
from broker_trio.wire.enums import constant
from broker_trio.wire.frames.command import Serialize

CONSUME_ACTIVELY: Final = "CONSUME_ACTIVELY"
CONSUME_POP: Final = "CONSUME_POP"
CONSUME_TYPES: Final = (CONSUME_ACTIVELY, "CONSUME_PASSIVELY", CONSUME_POP)
MESSAGE_MODELS: Final = ("BROADCASTING", "CLUSTERING")
CONSUME_FROM_WHERE: Final = (
    "CONSUME_FROM_LAST_OFFSET", "CONSUME_FROM_LAST_OFFSET_AND_FROM_MIN_WHEN_BOOT_FIRST",
    "CONSUME_FROM_MIN_OFFSET", "CONSUME_FROM_MAX_OFFSET", "CONSUME_FROM_FIRST_OFFSET",
    "CONSUME_FROM_TIMESTAMP",
)  # fmt: skip


class ProducerData(msgspec.Struct, frozen=True, rename="camel"):
    """One producer group of the client."""

    group_name: str


class ConsumerData(msgspec.Struct, frozen=True, rename="camel"):
    """One consumer group of the client."""

    group_name: str
    consume_type: str = "CONSUME_PASSIVELY"
    message_model: str = "CLUSTERING"
    consume_from_where: str = "CONSUME_FROM_LAST_OFFSET"
    subscription_data_set: list[SubscriptionData] = []
    unit_mode: bool = False


class HeartbeatData(msgspec.Struct, frozen=True, rename="camel"):
    """One client; it sends the same heartbeat to every broker that it knows."""

    client_id: str = msgspec.field(name="clientID")
    producer_data_set: list[ProducerData] = []
    consumer_data_set: list[ConsumerData] = []
    heartbeat_fingerprint: int = 0
    without_sub: bool = False


def decode_heartbeat(data: bytes, serialize: Serialize) -> HeartbeatData:
    """Decode a client's heartbeat. Raises `RemoteProtocolError`, also for an invalid expression."""
    heartbeat = decode_request(data, serialize, HeartbeatData)
    consumers = [_normalize_constants(consumer) for consumer in heartbeat.consumer_data_set]
    return msgspec.structs.replace(heartbeat, consumer_data_set=consumers)


def _normalize_constants(sent: ConsumerData) -> ConsumerData:
    """The consumer with names of constants; an unknown constant counts as not sent."""
    usual = ConsumerData("")
    return msgspec.structs.replace(
        sent,
        consume_type=constant(sent.consume_type, CONSUME_TYPES) or usual.consume_type,
        message_model=constant(sent.message_model, MESSAGE_MODELS) or usual.message_model,
        consume_from_where=constant(sent.consume_from_where, CONSUME_FROM_WHERE)
        or usual.consume_from_where,
        subscription_data_set=[with_codes(each) for each in sent.subscription_data_set],
    )


def with_codes(sent: SubscriptionData) -> SubscriptionData:
    """The subscription with a computed code set. Raises `RemoteProtocolError`."""
    if not sent.expression_type:  # Go's client names no type if its selector has none.
        sent = msgspec.structs.replace(sent, expression_type=TAG)
    if sent.expression_type != TAG:
        return msgspec.structs.replace(sent, tags_set=frozenset(), code_set=frozenset())
    if sent.tags_set:
        return msgspec.structs.replace(sent, code_set=frozenset(map(tags_code, sent.tags_set)))
    try:
        built = build_subscription(sent.topic, sent.sub_string, TAG, sent.sub_version)
    except ValueError as error:
        raise RemoteProtocolError(f"subscription of {sent.topic}: {error}") from error
    return msgspec.structs.replace(sent, tags_set=built.tags_set, code_set=built.code_set)

"""Response bodies that list connected consumers (request code 203) and producers (204, 328).

`language` is a LanguageCode's name; Java refuses other names, so an unknown one is left out.
`version` is the position of the client's release in RocketMQ's list of versions. Times are in ms
since 1970.
"""

import msgspec

from broker_trio.model.subscription import SubscriptionData
from broker_trio.wire.bodies.coding.codec import decode_body, encode_body
from broker_trio.wire.frames.command import Serialize


class ClientConnection(msgspec.Struct, frozen=True, rename="camel"):
    """One client's connection in a group."""

    client_id: str
    client_addr: str
    language: str | None = None
    version: int = 0


class ConsumerConnection(msgspec.Struct, frozen=True, rename="camel"):
    """Response to GET_CONSUMER_CONNECTION_LIST."""

    connection_set: list[ClientConnection] = []
    subscription_table: dict[str, SubscriptionData] = {}
    consume_type: str | None = None
    message_model: str | None = None
    consume_from_where: str | None = None
    disagreement: str | None = None  # ours: how the members' subscriptions differ
    has_waiting_queue: bool | None = None  # ours: a filter wait has stopped a queue


class ProducerConnection(msgspec.Struct, frozen=True, rename="camel"):
    """Response to GET_PRODUCER_CONNECTION_LIST."""

    connection_set: list[ClientConnection] = []


class ProducerInfo(msgspec.Struct, frozen=True, rename="camel"):
    """One producer's connection, as GET_ALL_PRODUCER_INFO shows it.

    `remote_ip`: "/ip:port", as Java prints an address without a host's name.
    """

    client_id: str
    remote_ip: str = msgspec.field(name="remoteIP")
    language: str | None = None
    version: int = 0
    last_update_timestamp: int = 0


class ProducerTable(msgspec.Struct, frozen=True, rename="camel"):
    """Response to GET_ALL_PRODUCER_INFO: group -> producers."""

    data: dict[str, list[ProducerInfo]] = {}


def encode_producer_connection(connections: list[ClientConnection], serialize: Serialize) -> bytes:
    return encode_body(ProducerConnection(connections), serialize)


def decode_producer_connection(data: bytes, serialize: Serialize) -> list[ClientConnection]:
    return decode_body(data, serialize, ProducerConnection).connection_set


def encode_producer_table(table: dict[str, list[ProducerInfo]], serialize: Serialize) -> bytes:
    return encode_body(ProducerTable(table), serialize)


def decode_producer_table(data: bytes, serialize: Serialize) -> dict[str, list[ProducerInfo]]:
    return decode_body(data, serialize, ProducerTable).data

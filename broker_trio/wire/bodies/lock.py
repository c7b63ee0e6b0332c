"""Bodies of LOCK_BATCH_MQ (41) and UNLOCK_BATCH_MQ (42), by which a consumer locks queues.

{"clientId":"c","consumerGroup":"CG","mqSet":[{"brokerName":"b","queueId":0,"topic":"T"}]} is
answered by {"lockOKMQSet":[…]}, the queues that are locked now. `mqSet` may be null.
"""

from typing import Final

import msgspec

from broker_trio.model.route import MessageQueue
from broker_trio.wire.bodies.coding.codec import decode_body, decode_request, encode_body
from broker_trio.wire.frames.command import Serialize

HANDOVER_SUFFIX: Final = "#broker-trio-handover"
"""Our client appends this to its `clientId` if it is no orderly consumer.

It then locks queues only to hand them over to another member at a rebalance.
"""


class LockRequest(msgspec.Struct, frozen=True, rename="camel"):
    """Body of both requests. `only_this_broker`: do not ask other replicas."""

    consumer_group: str
    client_id: str
    mq_set: list[MessageQueue] = []
    only_this_broker: bool = False


class LockResult(msgspec.Struct, frozen=True, rename="camel"):
    """Response to 41."""

    lock_ok_mq_set: list[MessageQueue] = msgspec.field(default=[], name="lockOKMQSet")


def decode_lock_request(data: bytes, serialize: Serialize) -> LockRequest:
    return decode_request(data, serialize, LockRequest)


def encode_lock_request(request: LockRequest, serialize: Serialize) -> bytes:
    return encode_body(request, serialize)


def encode_lock_result(locked: list[MessageQueue], serialize: Serialize) -> bytes:
    return encode_body(LockResult(locked), serialize)


def decode_lock_result(data: bytes, serialize: Serialize) -> list[MessageQueue]:
    return decode_body(data, serialize, LockResult).lock_ok_mq_set

"""Bodies about the units of consume queues: a range (321), corrected offsets (308).

{"maxQueueIndex":9,"minQueueIndex":0,"queueData":[{"physicOffset":0,"physicSize":170,"tagsCode":0,
"eval":true}],"subscriptionData":{…},"filterData":"…"} · {"correctionOffsets":{0:5}}
"""

import msgspec

from broker_trio.model.subscription import SubscriptionData
from broker_trio.wire.bodies.coding.codec import encode_body
from broker_trio.wire.frames.command import Serialize


class ConsumeQueueUnit(msgspec.Struct, frozen=True, rename="camel"):
    """One unit. `eval`: whether it passes the subscription of the group that was named."""

    physic_offset: int
    physic_size: int
    tags_code: int
    eval: bool = False


class ConsumeQueueBody(msgspec.Struct, frozen=True, rename="camel"):
    """Response to QUERY_CONSUME_QUEUE. Indexes are queue offsets, [min, max)."""

    min_queue_index: int
    max_queue_index: int
    queue_data: list[ConsumeQueueUnit] = []
    subscription_data: SubscriptionData | None = None
    filter_data: str | None = None


class CorrectionOffsets(msgspec.Struct, frozen=True, rename="camel"):
    """Response to QUERY_CORRECTION_OFFSET: queue id → offset."""

    correction_offsets: dict[int, int] = {}


def encode_correction_offsets(offsets: dict[int, int], serialize: Serialize) -> bytes:
    return encode_body(CorrectionOffsets(offsets), serialize, bare_keys=True)

"""Copies a message from a backup for `topic replay`, and recognises the copy later. No I/O.

`topic replay` sends a topic's messages from backups to a running cluster again, for example after
the topic was deleted. `copy_message` makes what is sent. `fingerprint_message` gives an original
and its copy the same hash, so that a repeated replay skips what the topic already has.
"""

from hashlib import blake2b
from typing import Final, NamedTuple

from broker_trio.broker.produce.properties import ADDED_NAMES, NEVER_STORED, TIMER_NAMES
from broker_trio.model import message as names
from broker_trio.model.message import PROPERTIES_SIZE_MAX, MessageExt, SysFlag
from broker_trio.wire.records.batch import BatchItem
from broker_trio.wire.records.properties import format_properties

BROKER_PROPERTY_BYTES: Final = 1_024  # room for the properties that the broker adds
# The bits of sysFlag that describe the body and the tags. The copy keeps no others.
SENT_FLAGS: Final = SysFlag.COMPRESSED | SysFlag.COMPRESSION_MASK | SysFlag.MULTI_TAGS
DROPPED: Final = frozenset(
    {
        *ADDED_NAMES,
        *NEVER_STORED,
        *TIMER_NAMES,
        names.PROPERTY_WAIT,
        names.PROPERTY_DELAY,
        names.PROPERTY_REAL_TOPIC,
        names.PROPERTY_REAL_QID,
        names.PROPERTY_TIMER_OUT_MS,
        names.PROPERTY_TIMER_ENQUEUE_MS,
        names.PROPERTY_TIMER_DEQUEUE_MS,
        names.PROPERTY_TIMER_ROLL_TIMES,
        names.PROPERTY_TRAN_MSG,
        names.PROPERTY_TRANSACTION_CHECK_TIMES,
        names.PROPERTY_INNER_MULTI_DISPATCH,
    }
)
"""The properties that a copy leaves out.

The broker sets some of them anew. The others would make it treat the copy as delayed or as part of
a transaction, or make Apache's broker acknowledge it before it is durable.
"""


class SharedFields(NamedTuple):
    """What all messages of one batch must have in common. `born_ms` None is the time of sending."""

    sys_flag: int
    lite_topic: str
    born_ms: int | None


class MessageCopy(NamedTuple):
    """A message as it is sent again. A compressed body stays compressed."""

    item: BatchItem
    shared: SharedFields
    message_id: str
    stored_ms: int

    @property
    def size(self) -> int:
        return len(self.item.body) + len(self.item.properties)


def copy_message(message: MessageExt) -> MessageCopy:
    """Return the copy of a stored message that a replay sends.

    A batch has only one born timestamp, so the original times become properties if they fit.
    """
    kept = {name: value for name, value in message.properties.items() if name not in DROPPED}
    kept[names.PROPERTY_UNIQ_KEY] = message.message_id
    times = {
        names.OUR_ORIGIN_BORN: str(message.born_timestamp_ms),
        names.OUR_ORIGIN_STORED: str(message.store_timestamp_ms),
    }
    properties = format_properties(times | kept)
    born_ms = None
    if len(properties) + BROKER_PROPERTY_BYTES > PROPERTIES_SIZE_MAX:
        properties = format_properties(kept)
        born_ms = message.born_timestamp_ms
    return MessageCopy(
        item=BatchItem(message.flag, message.stored_body, properties),
        shared=SharedFields(
            sys_flag=message.sys_flag & SENT_FLAGS,
            lite_topic=kept.get(names.PROPERTY_LITE_TOPIC, ""),
            born_ms=born_ms,
        ),
        message_id=message.message_id,
        stored_ms=message.store_timestamp_ms,
    )


def fingerprint_message(message: MessageExt) -> bytes:
    """Return a hash that is equal for a message, its timer or half message, and its copies.

    The id alone is not enough, because a Java message keeps it when it is changed and sent again.
    """
    properties = message.properties
    fields = (
        message.message_id,
        properties.get(names.OUR_ORIGIN_BORN, str(message.born_timestamp_ms)),
        properties.get(names.PROPERTY_KEYS, ""),
        properties.get(names.PROPERTY_TAGS, ""),
        properties.get(names.PROPERTY_LITE_TOPIC, ""),
    )
    digest = blake2b("".join(f"{field}\x02" for field in fields).encode(), digest_size=16)
    digest.update(message.stored_body)
    return digest.digest()

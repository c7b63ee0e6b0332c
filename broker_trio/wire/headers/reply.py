"""The typed header of request-reply messaging, with which a broker pushes a reply to its client."""

from typing import Final

from broker_trio.wire.headers.base import I32, I64, Header

NOT_PUSHED: Final = "push reply message"
"""Begins the remark, also Apache's, which tells a replier that the requester was not reached."""


class ReplyMessageRequestHeader(Header, frozen=True, kw_only=True):
    """PUSH_REPLY_MESSAGE_TO_CLIENT: the fields of the replier's send, and where it came through."""

    producer_group: str
    topic: str
    default_topic: str
    default_topic_queue_nums: I32
    queue_id: I32
    sys_flag: I32
    born_timestamp: I64
    flag: I32
    properties: str | None = None
    reconsume_times: I32 | None = None
    unit_mode: bool = False
    born_host: str
    store_host: str
    store_timestamp: I64

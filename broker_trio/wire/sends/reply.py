"""The reply to a single send or a batch, whose durability may be known only later.

msgId  queueId  queueOffset | MSG_REGION  TRACE_ON  durability  epoch | transactionId …
"""

from typing import final

import msgspec

from broker_trio.model.codes import ResponseCode
from broker_trio.wire.frames.command import RESPONSE, Command, Ext
from broker_trio.wire.frames.serialize import encode_head


@final
class SendSuffix:
    """The fields that are equal in all answers of one durability."""

    __slots__ = ("ext",)

    def __init__(self, region: str, trace_on: str, durability: str, epoch: str = "") -> None:
        """A broker in a pair passes the `epoch` in which it answers."""
        self.ext: Ext = {"MSG_REGION": region, "TRACE_ON": trace_on, "durability": durability}
        if epoch:
            self.ext["epoch"] = epoch


@final
class SendReply(msgspec.Struct, gc=False):
    """One reply. Calling it with the request encodes it with that opaque and serialisation."""

    suffix: SendSuffix
    message_id: str
    queue_id: int
    queue_offset: int
    uniq_key: bytes
    recall_handle: bytes = b""

    def ext(self, durability: str | None = None) -> Ext:
        """The fields of the header; `durability` overrides that of the suffix."""
        ext: Ext = {
            "msgId": self.message_id,
            "queueId": str(self.queue_id),
            "queueOffset": str(self.queue_offset),
            **self.suffix.ext,
        }
        if self.uniq_key:
            ext["transactionId"] = self.uniq_key.decode("utf-8", "replace")
        if self.recall_handle:
            ext["recallHandle"] = self.recall_handle.decode()
        if durability is not None:
            ext["durability"] = durability
        return ext

    def __call__(self, request: Command) -> list[bytes]:
        """Encode the whole frame, with the code SUCCESS."""
        answer = Command(ResponseCode.SUCCESS, request.opaque, RESPONSE, self.ext())
        answer.serialize = request.serialize
        return [encode_head(answer, 0)]

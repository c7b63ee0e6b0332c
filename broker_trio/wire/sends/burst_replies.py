"""Encodes the replies to a burst of sends in one pass, and the reply to a batch of a known form.

Each is a `SendReply`. Replies of one serialisation and durability differ only in five values, and
in the recall handle of a timer, so the C function fills them into a pattern (`wire/forms/`):

    … opaque … msgId … queueId … queueOffset … | MSG_REGION  TRACE_ON  durability | transactionId …
"""

from bisect import bisect_right
from collections.abc import Sequence
from functools import lru_cache
from typing import Any, Final, NamedTuple, final

import msgspec

from broker_trio.native import compiled
from broker_trio.wire.forms.answers import AnswerForm, answer_form, fill_head
from broker_trio.wire.forms.pattern import Pattern
from broker_trio.wire.frames.command import RESPONSE, Command, Serialize
from broker_trio.wire.frames.serialize import encode
from broker_trio.wire.sends.burst import Cut
from broker_trio.wire.sends.reply import SendReply, SendSuffix

_FORMS_MAX: Final = 256
_NAMES: Final = ("msgId", "queueId", "queueOffset", "transactionId", "recallHandle")

Columns = tuple[Sequence[Any], ...]
"""Opaques, physical offsets, queue ids, queue offsets, UNIQ_KEYs, and maybe recall handles."""


class ReplyForm(NamedTuple):
    """What replies have in common."""

    pattern: Pattern
    serialize: Serialize
    suffix: SendSuffix


@final
class RunReplies:
    """The replies to a stored burst, taken in order, in parts that may have different results."""

    __slots__ = ("_left", "_prefix", "_serialize", "ends")

    def __init__(
        self,
        cut: Cut,
        uniq_keys: Sequence[bytes],
        bounds: Sequence[int],
        queue_offsets: Sequence[int],
        prefix: bytes,
        recall_handles: Sequence[bytes],
    ) -> None:
        """Record n lies from `bounds[n]` to `bounds[n + 1]`. Message ids begin with `prefix`."""
        self._serialize, self._prefix = cut.form.command.serialize, prefix
        self.ends = bounds[1:]  # of the records whose replies are left
        self._left: Columns = (cut.opaques, bounds[:-1], cut.queue_ids, queue_offsets, uniq_keys)
        if recall_handles:
            self._left += (recall_handles,)

    def ended_by(self, physical_end: int) -> int:
        """The number of unanswered messages whose records end at or before `physical_end`."""
        return bisect_right(self.ends, physical_end)

    def stored(self, suffix: SendSuffix, count: int) -> list[bytes]:
        """Encode the next `count` replies with SUCCESS."""
        form = reply_form(self._serialize, suffix, len(self._left))
        return encode_replies(form, self._prefix, self._take(count))

    def doubted(self, suffix: SendSuffix, count: int, code: int, remark: str) -> list[bytes]:
        """Encode the next `count` replies with a code that means "stored, maybe not durable"."""
        return [
            _doubted(one, opaque, self._serialize, code, remark)
            for opaque, one in _replies(suffix, self._prefix, self._take(count))
        ]

    def _take(self, count: int) -> Columns:
        taken = self._left
        if count == len(self.ends):
            self._left, self.ends = ((),) * len(taken), ()
            return taken
        self._left, self.ends = tuple(column[count:] for column in taken), self.ends[count:]
        return tuple(column[:count] for column in taken)


@final
class BatchReply(msgspec.Struct, gc=False):
    """The reply to a stored batch. It is taken as `RunReplies` are, with a `count` of 1 or 0."""

    serialize: Serialize
    opaque: int
    values: tuple[str, int, int]  # message ids, queue id, first queue offset
    ends: tuple[int]

    def ended_by(self, physical_end: int) -> int:
        return bisect_right(self.ends, physical_end)

    def stored(self, suffix: SendSuffix, count: int) -> list[bytes]:
        return [fill_head(batch_form(self.serialize, suffix), self.opaque, self.values, 0)] * count

    def doubted(self, suffix: SendSuffix, count: int, code: int, remark: str) -> list[bytes]:
        reply = SendReply(suffix, *self.values, b"")
        return [_doubted(reply, self.opaque, self.serialize, code, remark)] * count


Replies = RunReplies | BatchReply


def _doubted(reply: SendReply, opaque: int, serialize: Serialize, code: int, remark: str) -> bytes:
    return encode(Command(code, opaque, RESPONSE, reply.ext(), remark=remark, serialize=serialize))


@compiled(falls_back=True)
def encode_replies(form: ReplyForm, prefix: bytes, columns: Columns) -> list[bytes]:
    """Encode a whole frame for each row of these columns."""
    return [
        b"".join(reply(Command(0, opaque, serialize=form.serialize)))
        for opaque, reply in _replies(form.suffix, prefix, columns)
    ]


def _replies(suffix: SendSuffix, prefix: bytes, columns: Columns) -> list[tuple[int, SendReply]]:
    start = prefix.decode()
    return [
        (opaque, SendReply(suffix, f"{start}{position:016X}", *rest))
        for opaque, position, *rest in zip(*columns, strict=True)
    ]


@lru_cache(_FORMS_MAX)
def reply_form(serialize: Serialize, suffix: SendSuffix, width: int) -> ReplyForm:
    """The form of replies with `width` columns."""
    sample = SendReply(suffix, "id", 2, 3, *(b"key", b"handle")[: width - 4]).ext()
    return ReplyForm(answer_form(serialize, sample, _NAMES[: width - 1]).pattern, serialize, suffix)


@lru_cache(_FORMS_MAX)
def batch_form(serialize: Serialize, suffix: SendSuffix) -> AnswerForm:
    return answer_form(serialize, SendReply(suffix, "id", 2, 3, b"").ext(), _NAMES[:3])

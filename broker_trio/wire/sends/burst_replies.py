"""Encodes the replies to a burst of sends in one pass.

Each is a `SendReply`. Replies of one serialisation and durability differ only in five values, and
in the recall handle of a timer, so the C function fills them into a pattern (`pattern.py`):

    … opaque … msgId … queueId … queueOffset … | MSG_REGION  TRACE_ON  durability | transactionId …
"""

from bisect import bisect_right
from collections.abc import Sequence
from functools import lru_cache
from typing import Any, Final, NamedTuple, final

from broker_trio.native import compiled
from broker_trio.wire.frames.command import RESPONSE, Command, Serialize
from broker_trio.wire.frames.serialize import encode
from broker_trio.wire.sends.burst import HEAD_BYTES, Cut
from broker_trio.wire.sends.pattern import Pattern, decoded, pattern_of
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
        serialize = self._serialize
        return [
            encode(Command(code, opaque, RESPONSE, one.ext(), remark=remark, serialize=serialize))
            for opaque, one in _replies(suffix, self._prefix, self._take(count))
        ]

    def _take(self, count: int) -> Columns:
        taken = self._left
        if count == len(self.ends):
            self._left, self.ends = ((),) * len(taken), ()
            return taken
        self._left, self.ends = tuple(column[count:] for column in taken), self.ends[count:]
        return tuple(column[:count] for column in taken)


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
    """The form of replies with `width` columns, made from one that the general encoder wrote."""
    sample = SendReply(suffix, "id", 2, 3, *(b"key", b"handle")[: width - 4])
    header = encode(Command(0, 1, RESPONSE, sample.ext(), serialize=serialize))[HEAD_BYTES:]
    command = decoded(serialize, header)
    pattern = command and pattern_of(header, command, _NAMES[: width - 1], _NAMES[1:3])
    assert pattern, "our own reply has no pattern"
    return ReplyForm(pattern, serialize, suffix)

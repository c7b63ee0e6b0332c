"""Encodes the replies to a burst of sends in one pass.

Each has the fields of a `SendReply`. Replies of one serialisation whose values have the same
lengths differ only in five values, and in the recall handle of a timer:

    … opaque … msgId … queueId … queueOffset … | MSG_REGION  TRACE_ON  durability | transactionId …

So the general encoder makes one reply, and each value is changed in turn to find its position. A
Struct then joins the values and the constant bytes (0.6 µs a reply instead of 1.3 to 4; 2-core x86,
CPython 3.11).
"""

from collections.abc import Callable, Iterable, Sequence
from functools import lru_cache, partial
from itertools import repeat
from struct import Struct
from typing import Any, Final, final

from broker_trio.native import compiled
from broker_trio.wire.frames.command import RESPONSE, Command, Serialize
from broker_trio.wire.frames.serialize import encode
from broker_trio.wire.sends.burst import Cut, NumberWidth
from broker_trio.wire.sends.reply import SendReply, SendSuffix

_LAYOUTS_MAX: Final = 256

Layout = tuple[Callable[..., bytes], tuple[bytes | int, ...]]
LayoutOf = Callable[[tuple[int, ...]], Layout]


@final
class RunReplies:
    """The replies to a stored burst, taken in order, in parts that may have different results."""

    __slots__ = (
        "_at", "_begin", "_handles", "_keys", "_offsets", "_opaque", "_opaques", "_prefix",
        "_queue_ids", "_serialize", "size",
    )  # fmt: skip

    def __init__(
        self,
        serialize: Serialize,
        opaque: NumberWidth,
        cut: Cut,
        queue_offsets: Sequence[int],
        physical_offset: int,
        size: int,
        prefix: bytes,
        recall_handles: Sequence[bytes] = (),
    ) -> None:
        """Records of `size` bytes begin at `physical_offset`; message ids begin with `prefix`."""
        self._serialize, self._opaque = serialize, opaque
        self._opaques, self._queue_ids, self._keys = cut.opaques, cut.queue_ids, cut.uniq_keys
        self._offsets, self._begin, self.size = queue_offsets, physical_offset, size
        self._prefix, self._handles, self._at = prefix, recall_handles, 0

    @property
    def end(self) -> int:
        """The commit-log offset at which the last record ends."""
        return self._begin + self.size * len(self._opaques)

    def ended_by(self, physical_end: int) -> int:
        """The number of unanswered messages whose records end at or before `physical_end`."""
        left = len(self._opaques) - self._at
        return min(left, max(0, (physical_end - self._begin) // self.size - self._at))

    def stored(self, suffix: SendSuffix, count: int) -> list[bytes]:
        """Encode the next `count` replies with SUCCESS."""
        at, end = self._at, self._at + count
        self._at = end
        columns: list[Sequence[Any]] = [
            self._opaques[at:end],
            self._ids(at, end),
            self._queue_ids[at:end],
            self._offsets[at:end],
            self._keys[at:end],
        ]
        if self._handles:
            columns.append(self._handles[at:end])
        layout_of = partial(_layout, self._serialize, self._opaque.samples, suffix)
        return encode_replies(layout_of, columns)

    def doubted(self, suffix: SendSuffix, count: int, code: int, remark: str) -> list[bytes]:
        """Encode the next `count` replies with a code that means "stored, maybe not durable"."""
        at, end = self._at, self._at + count
        self._at = end
        rows = zip(
            map(self._opaque.number, self._opaques[at:end]),
            self._ids(at, end),
            self._queue_ids[at:end],
            self._offsets[at:end],
            self._keys[at:end],
            self._handles[at:end] or [b""] * count,
            strict=True,
        )
        return [_whole(self._serialize, suffix, row, code, remark) for row in rows]

    def _ids(self, at: int, end: int) -> list[bytes]:
        return message_ids(self._prefix, self._begin + at * self.size, self.size, end - at)


@compiled()
def message_ids(prefix: bytes, begin: int, size: int, count: int) -> list[bytes]:
    """The ids of `count` records of one size, from the physical offset `begin` on."""
    return [b"%b%016X" % (prefix, at) for at in range(begin, begin + count * size, size)]


@compiled()
def encode_replies(layout_of: LayoutOf, columns: list[Sequence[Any]]) -> list[bytes]:
    """Encode a reply for each `Row` of these columns, whose opaques are encoded already."""
    numbers = [[b"%d" % number for number in column] for column in columns[2:4]]
    columns = [*columns[:2], *numbers, *columns[4:]]
    for texts in numbers:
        if list(map(len, texts)).count(len(texts[0])) != len(texts):
            rows = zip(*columns, strict=True)
            return [_alike(layout_of, [(one,) for one in row])[0] for row in rows]
    return _alike(layout_of, columns)


def _alike(layout_of: LayoutOf, columns: Sequence[Sequence[bytes]]) -> list[bytes]:
    """Encode replies whose values have the same length within each column."""
    pack, pieces = layout_of(tuple([len(column[0]) for column in columns]))
    parts: list[Iterable[bytes]] = [
        columns[piece] if isinstance(piece, int) else repeat(piece) for piece in pieces
    ]
    return list(map(pack, *parts))


Row = tuple[int, bytes, int, int, bytes, bytes]
"""Opaque, message id, queue id, queue offset, UNIQ_KEY, recall handle."""


def _whole(
    serialize: Serialize, suffix: SendSuffix, row: Row, code: int = 0, remark: str | None = None
) -> bytes:
    """Encode one reply with the general encoder."""
    opaque, message_id, queue_id, queue_offset, key, handle = row
    ext = SendReply(suffix, message_id.decode(), queue_id, queue_offset, key, handle).ext()
    return encode(Command(code, opaque, RESPONSE, ext, remark=remark, serialize=serialize))


@lru_cache(_LAYOUTS_MAX)
def _layout(
    serialize: Serialize, opaques: tuple[int, int], suffix: SendSuffix, sizes: tuple[int, ...]
) -> Layout:
    """Return a Struct's `pack` and its arguments, each constant bytes or the index of a column.

    The two `opaques` differ in every byte. `sizes` are the lengths of the five or six values.
    """
    handle_size = sum(sizes[5:])
    one, two = [
        (
            opaque,
            digit * sizes[1],
            int(digit * sizes[2]),
            int(digit * sizes[3]),
            digit * sizes[4],
            digit * handle_size,
        )
        for opaque, digit in zip(opaques, (b"1", b"2"), strict=True)
    ]
    frame = _whole(serialize, suffix, one)
    spans: list[tuple[int, int, int]] = []
    for column in range(len(sizes)):
        row: Any = (*one[:column], two[column], *one[column + 1 :])
        changed = _whole(serialize, suffix, row)
        places = [
            at for at, pair in enumerate(zip(frame, changed, strict=True)) if len({*pair}) > 1
        ]
        assert places[-1] - places[0] + 1 == sizes[column] == len(places)
        spans.append((places[0], places[-1] + 1, column))
    at = 0
    pieces: list[bytes | int] = []
    for begin, end, column in sorted(spans):
        pieces += [frame[at:begin], column]
        at = end
    pieces.append(frame[at:])
    pattern = "".join(
        f"{sizes[piece] if isinstance(piece, int) else len(piece)}s" for piece in pieces
    )
    return Struct(pattern).pack, tuple(pieces)

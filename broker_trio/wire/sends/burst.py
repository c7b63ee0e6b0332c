"""Decodes a burst, the sends of one producer to one topic in one socket read, into columns.

A client with many threads writes its SEND_MESSAGE_V2 frames back to back. Those of one producer and
topic have one form (`wire/forms/`), in which queue id (e), born time (g) and properties (i) vary.
"""

from collections.abc import Sequence
from typing import Final, NamedTuple

from broker_trio.native import compiled
from broker_trio.wire.forms.requests import (
    HEADER_MAX,
    CutRequest,
    RequestForm,
    Signed,
    Varying,
    read_request,
)

IN_SENDS: Final = Varying(numbers=("e", "g"), texts=("i",))
BURST_MAX: Final = 256  # frames cut at once
FRAME_MAX: Final = 20 << 10  # of one message; for larger ones the extra copy does not pay


class Cut(NamedTuple):
    """The frames of a burst as one column for each field, in the order of arrival."""

    form: RequestForm
    size: int  # bytes of all of them
    opaques: Sequence[int]
    queue_ids: Sequence[int]
    born_timestamps_ms: Sequence[int]
    properties: Sequence[bytes]  # as sent
    signatures: Sequence[bytes]  # each is empty if the form has none
    bodies: Sequence[bytes]

    def signed(self) -> Signed:
        values = zip(self.queue_ids, self.born_timestamps_ms, self.properties, strict=True)
        return list(map(self.form.signed.__mod__, values)), self.bodies, b" ".join(self.signatures)


@compiled(Cut, BURST_MAX, HEADER_MAX)
def cut_frames(
    size_max: int, forms: list[RequestForm], data: bytes | bytearray, at: int
) -> Cut | None:
    """The frames from `at` on that have a body, and one of these forms in common; or None.

    The forms must have properties. See `read_request` for `size_max`.
    """
    sends: list[CutRequest] = []
    end = at
    while len(sends) < BURST_MAX and (one := read_request(size_max, forms, data, end)) and one.body:
        sends.append(one)
        forms, end = [one.form], end + one.size
    rows = [(one.opaque, *one.values, one.signature, one.body) for one in sends]
    return Cut(forms[0], end - at, *zip(*rows, strict=True)) if rows else None

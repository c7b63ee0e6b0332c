"""Reads requests by their *form*: an earlier request that has the same header but for some values.

The requests of one form differ only in opaque, a few fields (`Varying`), signature and body, each
of which may have any size. So the other fields need to be decoded and checked only once.

The references decode each frame and compare it with the form. The C functions compare the bytes
with the form's pattern (`pattern.py`). So they also leave out a frame that spells the same fields
in another way, which then goes to the general decoder.
"""

import re
from collections.abc import Sequence
from struct import Struct
from typing import Any, Final, NamedTuple, Protocol, final

import msgspec

from broker_trio.native import compiled
from broker_trio.wire.access.signing import SIGNATURE, signed_names
from broker_trio.wire.forms.pattern import HEAD_BYTES, Pattern, decoded, pattern_of
from broker_trio.wire.frames.binary_header import text_of
from broker_trio.wire.frames.command import Command

HEADER_MAX: Final = 4_096
SIGNATURE_COLUMN: Final = 4  # in a pattern, behind the opaque and the varying fields
_HEAD: Final = Struct(">II")
_NUMBER: Final = re.compile(r"0|[1-9][0-9]{0,17}")  # so many digits never overflow 64 bits

Signed = tuple[Sequence[bytes], Sequence[bytes], bytes]
"""The signed fields and the body of each request, and their signatures with spaces in between."""


class Varying(NamedTuple):
    """Up to three fields that vary in a form, in alphabetical order, as signatures cover them."""

    numbers: tuple[str, ...]  # whole, and not negative
    texts: tuple[str, ...] = ()

    @property
    def names(self) -> tuple[str, ...]:
        return self.numbers + self.texts


@final
class RequestForm:
    """What requests have in common with `command`, the one that the form was made from."""

    __slots__ = ("_blank", "_holes", "command", "pattern", "signed", "varying")

    def __init__(self, command: Command, varying: Varying, pattern: Pattern) -> None:
        self.command, self.varying, self.pattern = command, varying, pattern
        self._holes = (*varying.names, SIGNATURE)
        self._blank = self._blanked(command)
        texts = {name: text_of(value).replace("%", "%%") for name, value in command.ext.items()}
        texts |= dict.fromkeys(varying.numbers, "%d") | dict.fromkeys(varying.texts, "%b")
        signed = "".join(texts[name] for name in signed_names(command))
        self.signed = signed.encode(errors="surrogatepass")  # `% values` gives the signed fields

    def fits(self, command: Command) -> bool:
        return self._blanked(command) == self._blank

    def _blanked(self, command: Command) -> tuple[Command, list[type]]:
        """The command without its varying values, and the types of its fields, since 1 == True."""
        ext = command.ext.copy()
        for name in self._holes:
            if name in ext:
                ext[name] = ""
        return msgspec.structs.replace(command, opaque=0, ext=ext), list(map(type, ext.values()))


class OfForm(Protocol):
    """One or several requests that were read by their form."""

    @property
    def form(self) -> RequestForm: ...

    def signed(self) -> Signed: ...


class CutRequest(NamedTuple):
    """A request as far as it differs from its form."""

    form: RequestForm
    size: int  # bytes of its frame
    opaque: int
    values: tuple[Any, ...]  # of the varying fields: numbers, or texts as UTF-8
    signature: bytes  # empty if the form has none
    body: bytes

    def signed(self) -> Signed:
        return (self.form.signed % self.values,), (self.body,), self.signature


def learn_form(data: bytes | bytearray, at: int, varying: Varying) -> RequestForm | None:
    """Make a form from the frame at `at`; None unless it is a request that wants an answer.

    A text that the frame lacks, or leaves empty, does not vary in its form.
    """
    if (frame := _frame_at(data, at)) is None:
        return None
    command, middle, _ = frame
    varying = Varying(varying.numbers, tuple(filter(command.ext.get, varying.texts)))
    if command.flag or command.remark is not None or _values(command, varying) is None:
        return None
    names = dict(enumerate(varying.names, 1))
    if SIGNATURE in command.ext:
        names[SIGNATURE_COLUMN] = SIGNATURE
    pattern = pattern_of(bytes(data[at + HEAD_BYTES : middle]), command, names, varying.numbers)
    return None if pattern is None else RequestForm(command, varying, pattern)


def read_request(
    size_max: int, forms: list[RequestForm], data: bytes | bytearray, at: int
) -> CutRequest | None:
    """The frame at `at`, if it is whole, has one of these forms and at most `size_max` bytes."""
    if not forms or (frame := _frame_at(data, at)) is None:
        return None
    command, middle, end = frame
    form = next((form for form in forms if form.fits(command)), None)
    if form is None or end - at > size_max or (found := _values(command, form.varying)) is None:
        return None
    return CutRequest(form, end - at, command.opaque, *found, bytes(data[middle:end]))


@compiled(CutRequest, HEADER_MAX)
def cut_request(
    size_max: int, forms: list[RequestForm], data: bytes | bytearray, at: int
) -> CutRequest | None:
    """See `read_request`, which is never compiled, so that other references can call it."""
    return read_request(size_max, forms, data, at)


def _frame_at(data: bytes | bytearray, at: int) -> tuple[Command, int, int] | None:
    """The header of a whole, valid frame, and where its body begins and ends."""
    if len(data) < at + HEAD_BYTES:
        return None
    total, word = _HEAD.unpack_from(data, at)
    middle, end = at + HEAD_BYTES + (word & 0xFFFFFF), at + 4 + total
    if word & 0xFFFFFF > HEADER_MAX or not middle <= end <= len(data):
        return None
    command = decoded(word >> 24, bytes(data[at + HEAD_BYTES : middle]))
    return None if command is None else (command, middle, end)


def _values(command: Command, varying: Varying) -> tuple[tuple[Any, ...], bytes] | None:
    """The varying values and the signature; None if one is missing or of another kind."""
    ext = command.ext
    numbers = [str(ext.get(name)) for name in varying.numbers]
    texts: list[Any] = [ext.get(name, "") for name in (*varying.texts, SIGNATURE)]
    if not all(map(_NUMBER.fullmatch, numbers)):
        return None
    try:
        *encoded, signature = map(str.encode, texts)
    except (TypeError, UnicodeEncodeError):  # JSON can spell half a surrogate pair
        return None
    return (*map(int, numbers), *encoded), signature

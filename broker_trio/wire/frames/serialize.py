"""Encodes commands as frames, in the header serialisation that the command names.

     0        4        8                      8+H
    | total  | S | H  |  header data (H)     |  body        |        total = 4 + H + len(body)

S is one byte that names the serialisation, and H the header's size in three bytes.
A response has its request's serialisation (`Command.serialize`). Peers close the connection at a
frame larger than 16 MiB, so encoding one is refused here; the makers of bodies bound their size.

`@compiled` replaces a function with its C version, if the optional C module is built.
"""

from collections.abc import Callable, Sequence
from struct import Struct
from typing import Final

from msgspec.structs import astuple

from broker_trio.model.errors import LocalProtocolError, RemoteProtocolError
from broker_trio.native import compiled
from broker_trio.wire.frames import binary_header, cbor_header, json_header
from broker_trio.wire.frames.command import Command, Serialize

FRAME_SIZE_MAX: Final = 16 * 1024 * 1024  # of a whole frame with its first four bytes

_HEAD: Final = Struct(">iI")

Decode = Callable[[bytes | bytearray, int, int, bytes], Command]
DECODERS: Final[tuple[Decode, ...]] = (
    json_header.decode,
    binary_header.decode,
    cbor_header.decode,
)
_ENCODERS: Final = (
    json_header.encode_header,
    binary_header.encode_header,
    cbor_header.encode_header,
)


def decode_header(serialize: Serialize | int, header: bytes, body: bytes = b"") -> Command:
    """The command of one header and its body. Raises RemoteProtocolError."""
    if not 0 <= serialize < len(DECODERS):
        raise RemoteProtocolError(f"unknown header serialisation {serialize}")
    return DECODERS[serialize](header, 0, len(header), body)


def encode(command: Command) -> bytes:
    """The whole frame. Raises LocalProtocolError for values that its serialisation cannot hold."""
    body = command.body
    return encode_head(command, len(body)) + body


def encode_parts(command: Command, body: bytes | Sequence[bytes]) -> list[bytes]:
    """The frame as buffers for a gathering write; `body` replaces the command's own."""
    if isinstance(body, bytes):
        return [encode_head(command, len(body)), body] if body else [encode_head(command, 0)]
    return [encode_head(command, sum(map(len, body))), *body]


@compiled(astuple, FRAME_SIZE_MAX, falls_back=True)
def encode_head(command: Command, body_size: int) -> bytes:
    """The frame up to its body."""
    serialize = command.serialize
    header = _ENCODERS[serialize](command)
    total = 4 + len(header) + body_size
    if total + 4 > FRAME_SIZE_MAX:
        raise LocalProtocolError(f"a frame of {total + 4} bytes, peers take {FRAME_SIZE_MAX}")
    return _HEAD.pack(total, serialize << 24 | len(header)) + header

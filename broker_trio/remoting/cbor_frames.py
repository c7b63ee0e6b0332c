"""Encodes a client's requests and decodes their responses, in C where the frames are in CBOR.

This is the hot path of `RemotingClient`: with many sends in flight it makes a frame for each, and
gets tens of responses in one read. CBOR is the header format that our clients and servers use with
each other.

Both functions are `@compiled`: where the optional C module is built, a C function with the same
result replaces each. It gets the decorator's arguments as constants, and with `falls_back` it
leaves unusual input to the Python code.
"""

from struct import Struct
from typing import Final

from msgspec.structs import astuple

from broker_trio.model.errors import RemoteProtocolError
from broker_trio.native import compiled
from broker_trio.wire.frames.cbor_header import decode
from broker_trio.wire.frames.command import Command, Serialize
from broker_trio.wire.frames.serialize import FRAME_SIZE_MAX, encode

SMALL_BYTES_MAX: Final = 1_024  # of a header; far below the limits that `FrameBuffer` checks
_HEAD: Final = Struct(">II")
_CBOR_WORD: Final = Serialize.CBOR << 24


@compiled(astuple, Serialize.CBOR, FRAME_SIZE_MAX, falls_back=True)
def request_frame(command: Command) -> bytes:
    """The whole frame, in any serialisation. Raises `LocalProtocolError`."""
    return encode(command)


@compiled(Command, Serialize.CBOR, SMALL_BYTES_MAX, falls_back=True)
def cut_responses(data: bytes | bytearray, begin: int) -> tuple[list[Command], int]:
    """The commands of the small CBOR frames without a body from `begin` on, and their bytes.

    It stops before any other frame and before a broken one, for which `FrameBuffer` has the error.
    """
    commands: list[Command] = []
    at = begin
    while len(data) - at >= 8:
        total, word = _HEAD.unpack_from(data, at)
        size = word - _CBOR_WORD
        end = at + 4 + total
        if not 0 <= size <= SMALL_BYTES_MAX or total != 4 + size or end > len(data):
            break
        try:
            commands.append(decode(data, at + 8, end, b""))
        except RemoteProtocolError:
            break
        at = end
    return commands, at - begin

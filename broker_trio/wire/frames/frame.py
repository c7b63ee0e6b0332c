"""Decodes received bytes to commands, however the reads cut them. Does no I/O.

     0        4        8                      8+H            4+total
    | total  | S | H  |  header data (H)     |  body        |  next frame …

S is one byte that names the header's serialisation, and H the header's size in three bytes.

A socket read usually brings tens of whole frames and perhaps the beginning of one more. So the
bytes of a read are kept as they are, with a position in them, and sliced: header fields and body
are each copied once. Only the rest of an unfinished frame moves into a bytearray, to which later
reads are added in place; a frame that arrives byte by byte costs no more than linear time.

Lengths are checked as soon as their bytes have arrived, before memory is used for the frame. The
first error is final: after broken framing nothing says where the next frame begins, so every later
call raises the same error.
"""

from copy import copy
from struct import Struct
from typing import Final, final

from broker_trio.model.addresses import BROKER_PORT, NAMESERVER_PORT, PROXY_PORT
from broker_trio.model.errors import RemoteProtocolError, TooLarge
from broker_trio.wire.frames.command import Command
from broker_trio.wire.frames.serialize import DECODERS, FRAME_SIZE_MAX

# Apache knows no such limit. Properties of 32767 bytes may take four times that as JSON escapes.
HEADER_SIZE_MAX: Final = 256 * 1024

LENGTH_MAX: Final = 1 << 28
"""A larger length is no length of a frame at all: TLS and every text begin with such numbers."""

_HEAD: Final = Struct(">iI")
_WORD_MAX: Final = (len(DECODERS) << 24) - 1
_TOTAL: Final = Struct(">i")
HTTP_PORT: Final = "this is an HTTP port"
_REQUESTS: Final = frozenset({b"GET ", b"HEAD", b"POST", b"PUT ", b"OPTI"})


def of_http(length: int) -> str:
    """Return a hint to append to an error if a frame's bad length is really HTTP text, else "".

    A client that mixes up two ports sends four letters instead of a length: 1213486160 is `HTTP`.
    """
    letters = (length & 0xFFFFFFFF).to_bytes(4, "big")
    if letters == b"HTTP":
        ports = f"a broker's port is {BROKER_PORT}, a nameserver's {NAMESERVER_PORT}"
        return f": it begins with HTTP, {HTTP_PORT}; {ports}"
    if letters == b"PRI ":
        return f": it begins with HTTP/2; gRPC clients connect to a proxy, on port {PROXY_PORT}"
    if letters in _REQUESTS:
        return (
            f": it begins with {letters.decode().strip()}, an HTTP request; "
            "a broker's HTTP port is 10913, a nameserver's 9878"
        )
    return ""


@final
class FrameBuffer:
    """The frames received on one connection; buffers at most one unfinished frame and one read."""

    __slots__ = ("_failure", "_frame_size_max", "_header_size_max", "at", "buffered", "data")

    def __init__(
        self, frame_size_max: int = FRAME_SIZE_MAX, header_size_max: int = HEADER_SIZE_MAX
    ) -> None:
        """Both limits in bytes; `frame_size_max` counts the length field too."""
        self._frame_size_max = frame_size_max
        self._header_size_max = header_size_max
        self.data: bytes | bytearray = b""
        self.at = 0  # of the next frame in `data`
        self.buffered = 0  # bytes received and not yet given out: those from `at` on
        self._failure: RemoteProtocolError | None = None

    def receive_data(self, data: bytes | bytearray | memoryview) -> None:
        """Add the bytes of a read. Never parses and never raises.

        Call `next_command` until it returns None before the next call: that bounds the buffer.
        """
        if self._failure is not None:
            return
        if not self.buffered:
            self.data = data if type(data) is bytes else bytes(data)
        elif type(self.data) is bytearray:
            del self.data[: self.at]
            self.data += data
        else:
            self.data = bytearray(memoryview(self.data)[self.at :])
            self.data += data
        self.at = 0
        self.buffered = len(self.data)

    def skip(self, size: int) -> None:
        """Pass over `size` bytes: whole frames that were handled elsewhere."""
        self.at += size
        self.buffered -= size
        assert self.buffered >= 0, "skipped what was not there"
        if not self.buffered:
            self.data = b""
            self.at = 0

    def next_command(self) -> Command | None:
        """The next command, or None until more is received. Raises RemoteProtocolError for good."""
        if self._failure is not None:
            raise copy(self._failure)
        data = self.data
        at = self.at
        left = self.buffered
        if left < 8:  # The first two fields are incomplete, but a bad `total` is refused already.
            if left >= 4:
                self._check(_TOTAL.unpack_from(data, at)[0], 0)
            return None
        total, word = _HEAD.unpack_from(data, at)
        header_size = word & 0xFFFFFF
        if (
            word > _WORD_MAX
            or not header_size + 4 <= total <= self._frame_size_max - 4
            or header_size > self._header_size_max
        ):
            self._check(total, word)
        left -= 4 + total
        if left < 0:
            return None
        at += 8
        middle = at + header_size
        end = at + total - 4
        body = data[middle:end] if type(data) is bytes else bytes(memoryview(data)[middle:end])
        try:
            command: Command = DECODERS[word >> 24](data, at, middle, body)
        except RemoteProtocolError as failure:
            self._fail(failure)
            raise
        self.buffered = left
        if left:
            self.at = end
        else:
            self.data = b""
            self.at = 0
        return command

    def _check(self, total: int, word: int) -> None:
        """Raise the error for a frame whose first fields are invalid; return if they are valid."""
        serialize = word >> 24
        header_size = word & 0xFFFFFF
        kind = RemoteProtocolError
        if not 4 <= total <= self._frame_size_max - 4:
            text = f"a frame of {total} bytes, allowed are 4 to {self._frame_size_max - 4}"
            text += of_http(total)
            if self._frame_size_max - 4 < total < LENGTH_MAX:
                kind = TooLarge
        elif serialize >= len(DECODERS):
            text = f"unknown header serialisation {serialize}"
        elif header_size > self._header_size_max:
            text = f"a header of {header_size} bytes, at most {self._header_size_max} are allowed"
            kind = TooLarge
        elif header_size + 4 > total:
            text = f"a header of {header_size} bytes in a frame of {total}"
        else:
            return
        self._fail(kind(text))
        raise kind(text)

    def _fail(self, failure: RemoteProtocolError) -> None:
        self._failure = copy(failure)  # the traceback of a raised one would make a cycle
        self.data = b""
        self.at = 0
        self.buffered = 0

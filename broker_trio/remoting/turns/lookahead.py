"""Finds the requests behind a connection's waiting sends, so that they can pass. Does no I/O.

A client has one connection to a broker, for its producers and its consumers. An import writes tens
of thousands of sends at once, and the next heartbeat, lock renewal, pull or commit comes behind
them. If such a request times out, Java's client closes the connection and repeats all sends in
flight, and Go's stops consuming. No request depends on a send that has no response yet, so all but
sends pass, in their own order.

`RequestIntake` starts a `Lookahead` when a connection's requests have waited long. It handles the
frames that `take_next` returns at once, and skips them when it reaches them in order.

Most frames are sends, so those are recognised by their first bytes. A send whose header is spelled
in another way is returned too, and the caller leaves it in its place.
"""

from collections import deque
from collections.abc import Iterable
from functools import cache
from typing import Final, final

from broker_trio.wire import cbor

PASSING_BYTES_MAX: Final = 256 << 10  # A larger request stays in its place.
HEADER_AT: Final = 8
CBOR_CODE_KEY: Final = b"\xa6\x00"  # A map of six members, and the key of the first.
PEEK_BYTES: Final = HEADER_AT + len(b'{"code":310,')


@cache
def list_beginnings(codes: frozenset[int]) -> tuple[bytes, ...]:
    """Return how clients begin the JSON, ROCKETMQ and CBOR headers of these requests."""
    return (
        *(b'{"code":%d,' % code for code in codes),
        *(code.to_bytes(2) for code in codes),
        *(CBOR_CODE_KEY + cbor.dumps(int(code)) for code in codes),
    )


@final
class Lookahead:
    """Goes through the waiting bytes of one connection, ahead of their handling.

    Frames are known by their numbers in the connection, which begin at 1. Up to `frames_seen`,
    every frame but the sends has been returned here, or handled in its place.
    """

    def __init__(
        self, reads: Iterable[bytes], frames_before: int, send_codes: frozenset[int]
    ) -> None:
        """`reads` begin with a frame, and `frames_before` is the number of the one before it."""
        self._reads = deque(reads)
        self._send_beginnings = list_beginnings(send_codes)
        self._data = b""
        self._at = 0  # Where the next frame begins in `_data`, which may be beyond its end.
        self.frames_seen = frames_before

    def add(self, data: bytes) -> None:
        self._reads.append(data)

    def take_next(self, frames_max: int, frames_handled: int) -> bytes | None:
        """Return the first unhandled frame that may be no send, among the next `frames_max`.

        The search does not go past one that is incomplete or too large, which would be overtaken.
        """
        for _ in range(frames_max):
            if not self._has_bytes(PEEK_BYTES):
                return None
            size = 4 + int.from_bytes(self._data[self._at : self._at + 4])
            is_send = self._data.startswith(self._send_beginnings, self._at + HEADER_AT)
            if not is_send and self.frames_seen >= frames_handled:
                return self._take_frame(size)
            self._at += size
            self.frames_seen += 1
        return None

    def _take_frame(self, size: int) -> bytes | None:
        if size > PASSING_BYTES_MAX or not self._has_bytes(size):
            return None
        frame = self._data[self._at : self._at + size]
        self._at += size
        self.frames_seen += 1
        return frame

    def _has_bytes(self, size: int) -> bool:
        """Join reads until `_data` has `size` bytes of the next frame, if they have arrived."""
        while self._at + size > len(self._data):
            if not self._reads:
                return False
            rest = self._data[self._at :]
            self._at = max(self._at - len(self._data), 0)
            self._data = rest + self._reads.popleft()
        return True

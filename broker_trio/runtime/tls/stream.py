"""Runs a `TlsSession` on a Trio stream.

A `TlsSession` encrypts and decrypts in memory, and `TlsStream` moves its bytes over the connection.

Unlike `trio.SSLStream` it has `send_nowait`, and returns all TLS records of a socket read at once,
so that sends which arrived together are still handled together. A close without close_notify is not
an error: whatever these streams carry states its own length.
"""

from collections.abc import Callable
from contextlib import suppress
from typing import Any, Final, final

import trio

from broker_trio.runtime.seams import Buffer
from broker_trio.runtime.tls.seam import CUT_OFF, TlsError, TlsSession

ENCRYPT_BYTES_MAX: Final = 256 << 10  # at a time, so that other tasks can run in between
HANDSHAKE_READ_BYTES: Final = 16 << 10


@final
class HandshakeTurns:
    """Makes the handshakes that share it, such as those of one listener, take turns with the CPU.

    In each iteration of the event loop, one new and one begun handshake may do a step.
    So a thousand clients that connect at once do not hold up leases and sends. With a single queue
    a begun handshake would wait behind all new ones, and under overload none would end in time.
    """

    def __init__(self) -> None:
        self.new = trio.Lock()
        self.begun = trio.Lock()


@final
class TlsStream(trio.abc.Stream):
    """An encrypted connection, once `handshake` has returned."""

    def __init__(self, stream: trio.abc.Stream, session: TlsSession) -> None:
        self.peer_address: str = getattr(stream, "peer_address", "unknown")
        self.descriptor: int = getattr(stream, "descriptor", -1)
        self._stream = stream
        self._session = session
        self._send_nowait: Callable[[bytes], int] | None = getattr(stream, "send_nowait", None)
        self._unread = b""  # decrypted
        self._unsent = b""  # encrypted by `send_nowait`

    async def handshake(self, received: bytes, turns: HandshakeTurns) -> None:
        """Do the TLS handshake.

        Raises `TlsError`, or `ConnectionError` if the peer leaves. Has no timeout.
        """
        turn = turns.new
        try:
            while not await self._step(received, turn):
                turn = turns.begun
                received = bytes(await self._stream.receive_some(HANDSHAKE_READ_BYTES))
                if not received:
                    raise ConnectionError(CUT_OFF)
        except trio.BrokenResourceError as error:
            raise ConnectionError(CUT_OFF) from error
        self._unread = self._session.decrypt(b"")

    async def _step(self, received: bytes, turn: trio.Lock) -> bool:
        try:
            async with turn:
                is_done = self._session.handshake(received)
        except TlsError:
            with suppress(trio.BrokenResourceError):  # the refusal is the error to report
                await self._stream.send_all(self._session.output())
            raise
        if output := self._session.output():
            await self._stream.send_all(output)
        return is_done

    async def receive_some(self, max_bytes: int | None = None) -> bytes:
        """Return decrypted bytes, or b"" once the peer has closed the TLS session or the socket.

        This reads until a TLS record is complete. Bytes beyond `max_bytes` wait in `_unread`.
        """
        if max_bytes is not None and max_bytes < 1:
            raise ValueError("max_bytes must be at least 1")
        session = self._session
        if self._unread or session.has_ended:
            await trio.lowlevel.checkpoint()
        data = self._unread
        while not data and not session.has_ended:
            received = await self._stream.receive_some(max_bytes)
            if not received:
                break
            data = self._decrypt(bytes(received))
        size = max_bytes or len(data)
        self._unread = data[size:]
        return data[:size]

    def receive_nowait(self, max_bytes: int) -> bytes | None:
        """Read without waiting: None if no TLS record is complete, b"" at the end of the stream.

        It returns whole records, which may be more than `max_bytes`.
        """
        if self._unread or self._session.has_ended:
            data = self._unread
            self._unread = b""
            return data
        plain: Any = self._stream
        received: bytes | None = plain.receive_nowait(max_bytes)
        if not received:
            return received
        data = self._decrypt(received)
        return data if data or self._session.has_ended else None

    def _decrypt(self, received: bytes) -> bytes:
        try:
            return self._session.decrypt(received)
        except OSError as error:
            raise trio.BrokenResourceError(str(error)) from error

    def send_nowait(self, data: bytes) -> int:
        """As `TcpStream.send_nowait`; the next `send_all` must begin with the rest of `data`.

        Encrypted bytes cannot be taken back. While some of them wait here, the last byte of their
        data counts as unsent, so that the caller comes back with it.
        """
        if self._unsent or self._send_nowait is None or not data:
            return 0
        taken = data[:ENCRYPT_BYTES_MAX]
        records = self._encrypt(taken)
        self._unsent = records[self._send_nowait(records) :]
        return len(taken) - bool(self._unsent)

    async def send_all(self, data: Buffer) -> None:
        view = memoryview(data)
        if not view:
            await self._stream.send_all(b"")
        elif self._unsent:
            await self._stream.send_all(self._unsent)
            self._unsent = b""
            view = view[1:]
        for at in range(0, len(view), ENCRYPT_BYTES_MAX):
            await self._stream.send_all(self._encrypt(view[at : at + ENCRYPT_BYTES_MAX]))

    def _encrypt(self, data: bytes | memoryview) -> bytes:
        try:
            return self._session.encrypt(data)
        except ConnectionError as error:
            raise trio.BrokenResourceError(str(error)) from error

    async def wait_send_all_might_not_block(self) -> None:
        await self._stream.wait_send_all_might_not_block()

    async def aclose(self) -> None:
        self._unread = b""
        await self._stream.aclose()

"""Implements the interface `Network` on TCP: byte streams between `host:port` addresses.

An address is text everywhere above this directory: `10.0.0.7:10911`, `broker-1:10911`,
`[::1]:10911`.
It may come from a peer (a route, a registration), so a malformed one raises `OSError`, as a failed
connection does, and no other exception. Each error names the address, so that a log line says which
of forty brokers it was.

`TcpStream` and `TcpListener` wrap Trio's classes, which are final, to add the addresses.
"""

import errno
import os
import socket
import struct
import sys
from collections.abc import Mapping
from typing import Final, final

import trio

from broker_trio.model.parse import addresses
from broker_trio.runtime.addresses.lookups import LookupFailed, look_up
from broker_trio.runtime.seams import Listener

BACKLOG: Final = 1024  # a fleet of clients reconnects at once; the kernel caps it at somaxconn
IP_FREEBIND: Final = 15  # of Linux; the module socket has no name for it
ACCEPT_QUEUE: Final = struct.Struct("24xII")  # its length and limit in a listener's `tcp_info`
NOT_LOCAL: Final = frozenset({errno.EADDRNOTAVAIL, errno.ENETUNREACH, errno.EINVAL})
UNKNOWN_PEER: Final = "0.0.0.0:0"  # a peer that had closed before its address was read


def split_address(address: str) -> tuple[str, int]:
    """Host and port of `host:port` or `[IPv6]:port`. Raises `OSError(EINVAL)`."""
    try:
        return addresses.split_address(address)
    except ValueError as error:
        raise OSError(errno.EINVAL, str(error)) from error


def join_address(host: str, port: int) -> str:
    """Return `host:port`; IPv6 in brackets, without a scope's `%…`."""
    return addresses.join_address(host.partition("%")[0], port)


def resolve(address: str) -> str:
    """Return `ip:port` for `host:port`, IPv4 if the name has both.

    Blocks for a name. Raises `OSError`.
    """
    host, port = split_address(address)
    if addresses.is_ip(host):
        return address
    try:
        found = socket.getaddrinfo(host, port, type=socket.SOCK_STREAM)
    except (OSError, ValueError) as error:
        raise LookupFailed(host, error) from error
    *_, name = min(found, key=lambda one: one[0] != socket.AF_INET)
    return join_address(str(name[0]), port)


def check_local(address: str) -> None:
    """Raises `OSError` unless this host has the IP of `host:port`. The port may be in use."""
    ip, _ = split_address(resolve(address))
    try:
        with socket.socket(socket.AF_INET6 if ":" in ip else socket.AF_INET) as sock:
            sock.bind((ip, 0))
    except OSError as error:
        raise _reword_error(error, f"listen on {address}") from error


def is_local(ip: str) -> bool:
    """Whether an interface of this host has the IPv4 address. Raises `OSError`.

    With `net.ipv4.ip_nonlocal_bind` any address can be bound, but the kernel finds a route only
    from a local one. Connecting a UDP socket asks for that route and sends no packet.
    """
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as sock:
        try:
            sock.bind((ip, 0))
            sock.connect(sock.getsockname())
        except OSError as error:
            if error.errno in NOT_LOCAL:
                return False
            raise
    return True


def _peer_address(sock: trio.socket.SocketType) -> str:
    try:
        name = sock.getpeername()
    except OSError:
        return UNKNOWN_PEER
    return join_address(name[0], name[1])


def _reword_error(error: BaseException, what: str) -> OSError:
    """Return the error with `what` was attempted in its text, keeping errno and the subclass.

    When all addresses of a name fail, Trio raises one OSError without errno; its cause is the group
    of the real ones, of which the first is used.
    """
    reason: BaseException | None = error
    while reason is not None and not (isinstance(reason, OSError) and reason.errno is not None):
        if isinstance(reason, BaseExceptionGroup):
            reason = reason.exceptions[0]
        else:
            reason = reason.__cause__
    if not isinstance(reason, OSError) or reason.errno is None:
        return OSError(errno.EADDRNOTAVAIL, f"{what}: {error}")
    if isinstance(reason, socket.gaierror):  # its numbers are not errno values
        return OSError(errno.EADDRNOTAVAIL, f"{what}: {reason.strerror}")
    return OSError(reason.errno, f"{what}: {os.strerror(reason.errno)}")


def _drop_tracebacks_of_attempts(error: Exception) -> None:
    """Break the reference cycles of failed connection attempts, which a server rarely collects.

    Each attempt's traceback refers to the list of all attempts.
    """
    if isinstance(error.__cause__, BaseExceptionGroup):
        for attempt in error.__cause__.exceptions:
            attempt.__traceback__ = None


@final
class TcpStream(trio.abc.HalfCloseableStream):
    """A connection: Trio's socket stream (TCP_NODELAY) with the other end's address.

    Trio's streams lack `send_nowait`. With it a server hands a few kilobytes of responses to the
    kernel without going through the scheduler, which saves 10 µs a read.
    """

    def __init__(self, stream: trio.SocketStream) -> None:
        self._stream = stream
        self.descriptor = stream.socket.fileno()  # -1 once the stream is closed
        self.peer_address = _peer_address(stream.socket)

    async def send_all(self, data: bytes | bytearray | memoryview) -> None:
        await self._stream.send_all(data)

    def send_nowait(self, data: bytes) -> int:
        """Send as many bytes as the kernel takes now; return their number, 0 if its buffer is full.

        Not while a `send_all` is under way. Raises `BrokenResourceError`, `ClosedResourceError`.
        """
        if self.descriptor < 0:
            raise trio.ClosedResourceError("this stream was closed")
        try:
            return os.write(self.descriptor, data)
        except BlockingIOError:
            return 0
        except OSError as error:
            raise trio.BrokenResourceError(str(error)) from error

    async def wait_send_all_might_not_block(self) -> None:
        await self._stream.wait_send_all_might_not_block()

    async def send_eof(self) -> None:
        await self._stream.send_eof()

    def receive_nowait(self, max_bytes: int) -> bytes | None:
        """Read without waiting: None if nothing has arrived, b"" at the end of the stream."""
        try:
            return os.read(self.descriptor, max_bytes)
        except BlockingIOError:
            return None
        except OSError as error:
            raise trio.BrokenResourceError(str(error)) from error

    async def receive_some(self, max_bytes: int | None = None) -> bytes:
        """Wait for data, then read. Trio reads first, which after a response mostly fails."""
        if isinstance(max_bytes, int) and max_bytes > 0 and self.descriptor >= 0:
            await trio.lowlevel.wait_readable(self.descriptor)
            try:
                return os.read(self.descriptor, max_bytes)  # another task may have closed it
            except OSError as error:
                if error.errno not in {errno.EAGAIN, errno.EBADF}:  # Trio handles these two
                    raise trio.BrokenResourceError(str(error)) from error
        return await self._stream.receive_some(max_bytes)

    async def aclose(self) -> None:
        self.descriptor = -1
        await self._stream.aclose()


@final
class TcpListener(Listener):
    """A listening socket; `address` has the real port."""

    def __init__(self, sock: trio.socket.SocketType) -> None:
        self._listener = trio.SocketListener(sock)
        name = sock.getsockname()
        self.address = join_address(name[0], name[1])

    def fileno(self) -> int:
        return self._listener.socket.fileno()

    def is_backlogged(self) -> bool:
        """Whether the accept queue is at least half full; False if closed, or not on Linux."""
        if sys.platform != "linux" or self.fileno() < 0:
            return False
        sock = self._listener.socket
        info = sock.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, ACCEPT_QUEUE.size)
        waiting, limit = ACCEPT_QUEUE.unpack(info)
        return bool(0 < limit <= 2 * waiting)

    async def accept(self) -> TcpStream:
        """The next connection. After an `OSError` such as EMFILE, wait a little and go on."""
        return TcpStream(await self._listener.accept())

    async def aclose(self) -> None:
        await self._listener.aclose()


@final
class RealNetwork:
    """Connects and listens on TCP sockets of this host.

    It can listen on each host:port of `floating` even while the host lacks that address.
    `via` maps a host to the one that is connected to in its place.
    """

    def __init__(self, floating: tuple[str, ...] = (), via: Mapping[str, str] = {}) -> None:
        self._floating = floating
        self._via = via

    async def look_up(self, address: str) -> str:
        host, port = split_address(address)
        return addresses.join_address(await look_up(self._via.get(host, host)), port)

    async def connect(self, address: str) -> TcpStream:
        host, port = split_address(address)
        target = await look_up(self._via.get(host, host))
        try:
            stream = await trio.open_tcp_stream(target, port)
        except (OSError, ValueError) as error:  # ValueError: not a name that resolvers accept
            _drop_tracebacks_of_attempts(error)
            raise _reword_error(error, f"connect to {address}") from error
        return TcpStream(stream)

    async def listen(self, address: str) -> TcpListener:
        """Listen on one address; if a name has several, on an IPv4 one if there is any."""
        host, port = split_address(address)
        try:
            found = await trio.socket.getaddrinfo(
                host, port, type=socket.SOCK_STREAM, flags=socket.AI_PASSIVE
            )
            family, kind, protocol, _, name = min(found, key=lambda one: one[0] != socket.AF_INET)
            sock = trio.socket.socket(family, kind, protocol)
        except socket.gaierror as error:
            raise LookupFailed(host, error) from error
        except (OSError, ValueError) as error:
            raise _reword_error(error, f"listen on {address}") from error
        try:
            sock.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            # An IPv6 listener accepts no IPv4 clients, whatever the host's `bindv6only` says.
            if family == socket.AF_INET6:
                sock.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 1)
            if address in self._floating:
                sock.setsockopt(socket.IPPROTO_IP, IP_FREEBIND, 1)
            await sock.bind(name)
            sock.listen(BACKLOG)
        except OSError as error:
            sock.close()
            raise _reword_error(error, f"listen on {address}") from error
        except BaseException:  # cancelled in `bind`
            sock.close()
            raise
        return TcpListener(sock)

"""A blocking remoting client that does little but copy prepared frames."""

import socket
import struct

from broker_trio.wire.frames.command import RESPONSE, Serialize
from broker_trio.wire.frames.serialize import encode

PATIENCE_S = 600
IN_FLIGHT = 32


def framed(command, **fields):
    """A request with the binary header, whose response `Client` can read."""
    command.ext, command.serialize = {**command.ext, **fields}, Serialize.ROCKETMQ
    return encode(command)


class Client:
    """One connection; `tls` is an `ssl.SSLContext`."""

    def __init__(self, address, tls=None):
        host, port = address.split(":")
        self._socket = socket.create_connection((host, int(port)), PATIENCE_S)
        self._socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        if tls is not None:
            self._socket = tls.wrap_socket(self._socket, server_hostname=host)
        self._file = self._socket.makefile("rb")
        self.send = self._socket.sendall

    def read_responses(self, count, codes=(0,)):
        """Wait for responses with one of these codes, pass over requests, and return the codes."""
        found = []
        while len(found) < count:
            frame = self._file.read(int.from_bytes(self._file.read(4)))
            assert frame, "the server closed the connection"
            if frame[0] == Serialize.ROCKETMQ and frame[16] & RESPONSE:
                found.append(int.from_bytes(frame[4:6]))
                assert found[-1] in codes, frame[:300]
        return found

    def ask(self, frames, in_flight=IN_FLIGHT):
        for at in range(0, len(frames), in_flight):
            some = frames[at : at + in_flight]
            self.send(b"".join(some))
            self.read_responses(len(some))

    def close(self):
        self._file.close()
        self._socket.close()

    def reset(self):
        self._socket.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        self.close()

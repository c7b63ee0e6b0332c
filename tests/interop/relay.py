"""Relays connections to an address until a test cuts it."""

import socket
import socketserver
import threading
from contextlib import suppress


class Relay:
    """Passes connections on to an address, until it is cut; then it closes them and takes none."""

    def __init__(self, target_address: str) -> None:
        host, _, port = target_address.rpartition(":")
        self._target = (host, int(port))
        self._open: set[socket.socket] = set()
        self._lock = threading.Lock()
        self.is_cut = False
        relay = self

        class RelayHandler(socketserver.BaseRequestHandler):
            def handle(self) -> None:
                relay.carry(self.request)

        class RelayServer(socketserver.ThreadingTCPServer):
            daemon_threads = True
            allow_reuse_address = True

        self._server = RelayServer(("127.0.0.1", 0), RelayHandler)
        self.address = f"127.0.0.1:{self._server.server_address[1]}"
        self._thread = threading.Thread(target=self._server.serve_forever, daemon=True)
        self._thread.start()

    def carry(self, near: socket.socket) -> None:
        """Both directions of one connection, until either ends."""
        try:
            far = socket.create_connection(self._target, 10)
        except OSError:
            return  # the caller sees its connection close
        far.settimeout(None)
        with far:
            with self._lock:
                if self.is_cut:
                    return
                self._open |= {near, far}
            back = threading.Thread(target=self._pump, args=(far, near), daemon=True)
            back.start()
            self._pump(near, far)
            back.join()
            with self._lock:
                self._open -= {near, far}

    def _pump(self, source: socket.socket, sink: socket.socket) -> None:
        try:
            while data := source.recv(1 << 16):
                sink.sendall(data)
        except OSError:
            pass  # reset, or cut: the other direction is ended below as well
        finally:
            self._end(source, sink)

    def _end(self, *sockets: socket.socket) -> None:
        for one in sockets:
            with suppress(OSError):
                one.shutdown(socket.SHUT_RDWR)

    def cut(self) -> None:
        with self._lock:
            self.is_cut = True
            self._end(*self._open)

    def fix(self) -> None:
        self.is_cut = False

    def close(self) -> None:
        self.cut()
        self._server.shutdown()
        self._server.server_close()
        self._thread.join()

"""Reports a server's state to systemd: READY=1, WATCHDOG=1, STOPPING=1 and STATUS.

A datagram of `KEY=value` lines goes to the socket named in NOTIFY_SOCKET; a leading `@` stands for
Linux's abstract namespace. Without the variable nothing is sent. There are no responses, and errors
are dropped: a lost datagram harms nothing but the display.
"""

import os
import socket
from collections.abc import Mapping
from contextlib import suppress
from typing import final


@final
class Notifier:
    """Sends to the socket that the process's environment names, if it names one.

    `watchdog_s` is the longest time between two signs of life that systemd allows (WATCHDOG_USEC);
    None if it expects none of this process.
    """

    def __init__(self, environ: Mapping[str, str]) -> None:
        address = environ.get("NOTIFY_SOCKET", "")
        self._address = "\0" + address[1:] if address.startswith("@") else address
        self.watchdog_s = watchdog_s(environ, os.getpid()) if self._address else None

    def ready(self) -> None:
        self._send("READY=1")

    def alive(self) -> None:
        """Feed the watchdog, several times in each `watchdog_s`."""
        self._send("WATCHDOG=1")

    def still_starting(self, seconds: float) -> None:
        """Make systemd wait for READY for at least `seconds` from now, during a long recovery."""
        self._send(f"EXTEND_TIMEOUT_USEC={round(seconds * 1_000_000)}")

    def stopping(self) -> None:
        self._send("STOPPING=1")

    def status(self, text: str) -> None:
        """One line for `systemctl status`; longer texts are cut."""
        self._send("STATUS=" + text.replace("\n", " ")[:500])

    def _send(self, line: str) -> None:
        if not self._address:
            return
        with suppress(OSError), socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as sock:
            sock.setblocking(False)
            sock.sendto(line.encode(errors="replace"), self._address)


def watchdog_s(environ: Mapping[str, str], process_id: int) -> float | None:
    """The longest time between two signs of life; None if systemd expects none of this process."""
    usec = environ.get("WATCHDOG_USEC", "")
    meant = environ.get("WATCHDOG_PID", "")
    if not usec.isdecimal() or int(usec) == 0 or (meant and meant != str(process_id)):
        return None
    return int(usec) / 1_000_000

"""Reserves ports for the servers that tests start, so that no two test processes get the same."""

import errno
import socket
from typing import Final

from broker_trio.cli.up.ports import is_free

BLOCKS: Final = range(12_002, 20_000, 8)
"""Above the default ports, and below those that `up` and outgoing connections choose."""
NEIGHBOURS: Final = (-2, 0, 1, 2)
"""What a broker of either make takes beside its port."""


def take_port() -> int:
    """A port with its neighbours, reserved until this process exits, also while nobody listens."""
    for port in BLOCKS:
        with socket.socket(socket.AF_UNIX) as reservation:
            try:
                reservation.bind(f"\0broker-trio-tests-{port}")
            except OSError as error:
                if error.errno != errno.EADDRINUSE:
                    raise
                continue
            if all(is_free(port + offset) for offset in NEIGHBOURS):
                reservation.detach()
                return port
    raise OSError(errno.EADDRINUSE, f"all ports from {BLOCKS.start} to {BLOCKS.stop} are taken")

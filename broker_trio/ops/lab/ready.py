"""Waits until sshd responds on all the test hosts that `broker-trio lab` is booting.

The hosts are containers on this machine. machines.py calls `wait_for_ssh` after it has started
them, so that Ansible can log in as soon as `lab up` returns.
"""

import contextlib
import socket
import time
from collections.abc import Callable, Sequence
from typing import Final

PORT: Final = 22
TRY_S: Final = 1.0
PAUSE_S: Final = 0.05
# Polls in a row that must miss a host's process. One is not enough: during an exec, a process has
# no command line.
GONE_POLLS: Final = 10


def wait_for_ssh(
    addresses: Sequence[str], timeout: float, lives: Callable[[str], bool]
) -> list[str]:
    """Wait for sshd at these addresses, and return those that did not respond in `timeout` seconds.

    If `lives` shows that hosts have exited, return just those at once. Call this in the lab's
    network namespace.
    """
    limit = time.monotonic() + timeout
    waiting = list(addresses)
    missed = dict.fromkeys(waiting, 0)
    while waiting and time.monotonic() < limit:
        missed = {each: 0 if lives(each) else missed[each] + 1 for each in waiting}
        dead = [address for address in waiting if missed[address] >= GONE_POLLS]
        if dead:
            return dead
        waiting = [address for address in waiting if not greets(address)]
        if waiting:
            time.sleep(PAUSE_S)
    return waiting


def greets(address: str) -> bool:
    """Whether an sshd responds at the address now."""
    with (
        contextlib.suppress(OSError),
        socket.create_connection((address, PORT), TRY_S) as connection,
    ):
        connection.settimeout(TRY_S)
        return connection.recv(4) == b"SSH-"
    return False

"""Finds free ports of this machine, and the process that listens on a taken one.

Linux shows a listener in two steps: /proc/net/tcp has the port with the socket's inode, and a link
/proc/<pid>/fd/<n> leads to `socket:[inode]`. Only root sees the processes of other users.
"""

import errno
import os
import random
import socket
from collections.abc import Collection, Iterator
from pathlib import Path
from typing import Final, NamedTuple

LISTEN_STATE: Final = "0A"
BLOCK_RANGE: Final = (20_000, 30_000)  # below the ports that Linux gives to outgoing connections
TRIES_MAX: Final = 500


class Holder(NamedTuple):
    """The process that listens on a port; pid 0 where /proc does not show it."""

    pid: int
    command: str

    def __str__(self) -> str:
        if self.pid == 0:
            return "a process that this user may not see"
        return f"pid {self.pid} ({self.command})"


def is_free(port: int, host: str = "127.0.0.1") -> bool:
    """Whether a process could listen there now; connections in TIME_WAIT do not count."""
    with socket.socket(socket.AF_INET6 if ":" in host else socket.AF_INET) as probe:
        probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        try:
            probe.bind((host.strip("[]"), port))
            probe.listen(1)
        except OSError as error:
            if error.errno in {errno.EADDRINUSE, errno.EACCES}:
                return False
            raise
    return True


def free_block(
    offsets: Collection[int],
    taken: Collection[int],
    entropy: random.Random,
    host: str = "127.0.0.1",
) -> int:
    """A port p where p + each offset is free and not in `taken`. Raises `OSError` if none is found.

    Another process may take one of them before it is bound.
    """
    low, high = BLOCK_RANGE
    given = set(taken)
    for _ in range(TRIES_MAX):
        base = entropy.randrange(low, high)
        wanted = [base + offset for offset in offsets]
        if given.isdisjoint(wanted) and all(is_free(port, host) for port in wanted):
            return base
    raise OSError(errno.EADDRINUSE, f"no free ports found between {low} and {high}")


def holder_of(port: int, proc: Path = Path("/proc")) -> Holder | None:
    """The process that listens on the port, or None."""
    inodes = set(_find_listening_inodes(port, proc))
    if not inodes:
        return None
    links = {f"socket:[{inode}]" for inode in inodes}
    for directory in sorted(proc.iterdir()):
        if directory.name.isdigit() and _has_link(directory / "fd", links):
            return Holder(int(directory.name), _command_of(directory))
    return Holder(0, "")


def _find_listening_inodes(port: int, proc: Path) -> Iterator[str]:
    for name in ("tcp", "tcp6"):
        try:
            lines = (proc / "net" / name).read_text().splitlines()[1:]
        except OSError:
            continue  # no IPv6 here, or no /proc at all
        for line in lines:
            fields = line.split()
            local = fields[1]
            state = fields[3]
            inode = fields[9]
            if state == LISTEN_STATE and int(local.rpartition(":")[2], 16) == port:
                yield inode


def _has_link(directory: Path, links: set[str]) -> bool:
    try:
        return any(_target(entry) in links for entry in directory.iterdir())
    except OSError:
        return False  # another user's, or it has just ended


def _target(entry: Path) -> str:
    try:
        return os.readlink(entry)
    except OSError:
        return ""  # closed since the directory was listed


def _command_of(directory: Path) -> str:
    try:
        words = (directory / "cmdline").read_bytes().split(b"\0")
    except OSError:
        return "ended meanwhile"
    return b" ".join(words).decode(errors="replace").strip()[:120] or "no command line"

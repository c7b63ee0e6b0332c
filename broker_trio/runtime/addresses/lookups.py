"""Looks up host names so that a failure of DNS is never taken for one of a server. Uses AnyIO.

A resolver that hangs outlasts every deadline of a request, and the caller sees only its own
timeout. So this module remembers which lookups are unanswered, and `explain_timeout` names them.
That table belongs to the process, as the resolver does.
"""

import errno
import socket
import time
from typing import Final

import anyio

from broker_trio.model.addresses import host_of
from broker_trio.model.parse.addresses import is_ip

HANGING_S: Final = 0.5  # a lookup counts as the cause of a timeout once it has taken this long
PENDING_LOOKUPS_MAX: Final = 1_024
NO_RESPONSE: Final = "the resolver does not respond"

_pending_since: dict[str, float] = {}


class LookupFailed(OSError):
    """A host name has no address here, which says nothing about the server of that name."""

    def __init__(self, host: str, cause: object) -> None:
        text = getattr(cause, "strerror", None) or cause
        super().__init__(errno.EADDRNOTAVAIL, f"cannot resolve {host}: {text}")

    def __str__(self) -> str:
        return str(self.strerror)


async def look_up(host: str) -> str:
    """Return what to connect to in place of `host`. Raises `LookupFailed`.

    A name with several addresses is returned as it is, so that the event loop tries all of them.
    """
    if is_ip(host):
        return host
    if len(_pending_since) >= PENDING_LOOKUPS_MAX:
        _pending_since.clear()
    # The entry stays if the caller is cancelled, until a later lookup gets a response.
    _pending_since.setdefault(host, time.monotonic())
    try:
        found = await anyio.getaddrinfo(host, None, type=socket.SOCK_STREAM)
    except (OSError, ValueError) as error:  # ValueError: not a name that resolvers accept
        _pending_since.pop(host, None)
        raise LookupFailed(host, error) from error
    _pending_since.pop(host, None)
    ips = {socket_address[0] for *_, socket_address in found}
    return ips.pop() if len(ips) == 1 else host


def explain_timeout(address: str, otherwise: str) -> str:
    """Return why a request to `host:port` timed out: a lookup that hangs, or else `otherwise`."""
    host = host_of(address)
    since = _pending_since.get(host)
    if since is None or time.monotonic() - since < HANGING_S:
        return otherwise
    return str(LookupFailed(host, NO_RESPONSE))


async def find_lookup_problem(host: str, timeout_s: float) -> str:
    """Return why this name cannot be resolved now, or ""."""
    with anyio.move_on_after(timeout_s):
        try:
            await look_up(host)
        except LookupFailed as error:
            return str(error)
        return ""
    return str(LookupFailed(host, NO_RESPONSE))

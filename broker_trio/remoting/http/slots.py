"""Counts the open connections of an HTTP port, so that no single address can take all of them."""

from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager
from typing import final

from broker_trio.remoting.http.connection import HttpLimits


@final
class ConnectionSlots:
    """The open connections of each host."""

    def __init__(self, limits: HttpLimits) -> None:
        self._limits = limits
        self._by_host = Counter[str]()
        self.taken = 0

    def find_reached_limit(self, host: str) -> str | None:
        """Return the name of the limit that another connection of this host would exceed."""
        if self._by_host[host] >= self._limits.connections_per_address_max:
            return "connections_per_address_max"
        if self.taken >= self._limits.connections_max:
            return "connections_max"
        return None

    @contextmanager
    def holding(self, host: str) -> Iterator[None]:
        """Count one connection of this host until the block ends."""
        self._by_host[host] += 1
        self.taken += 1
        try:
            yield
        finally:
            self.taken -= 1
            self._by_host[host] -= 1
            if not self._by_host[host]:
                del self._by_host[host]

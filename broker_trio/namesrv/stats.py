"""Counts what the nameserver does: registrations, lost brokers, requests for routes."""

from typing import Final, final

from broker_trio.runtime.histogram import PUT_SECONDS, Histogram

EXPIRED_NAMES_MAX: Final = 1_024
"""Broker names counted apart; further ones share `OTHER`, so that labels stay bounded."""
OTHER: Final = "(other)"
MISSES_MAX: Final = 1_000  # Remembered requests for unknown topics; the oldest are dropped.
MISS_S: Final = 90.0  # How long such a request is reported. Clients repeat it every 30 s.
MISS_CHARS_MAX: Final = 255  # no topic has a longer name


@final
class NameserverStats:
    """The nameserver's counters, as plain numbers that each scrape of the metrics reads."""

    def __init__(self) -> None:
        self.registrations = {"new": 0, "refresh": 0, "unchanged": 0, "rejected": 0}
        self.expirations: dict[str, int] = {}  # by broker name: silent, or connection closed
        self.route_found = 0
        self.route_not_found = 0
        self.route_cache_bytes = 0
        self.route_duration = Histogram(PUT_SECONDS)  # seconds from the frame's arrival
        self._misses: dict[tuple[str, str], float] = {}  # by peer and topic; the latest is last

    def missed(self, peer: str, topic: str, now: float) -> None:
        """Count a request for an unknown topic, and remember who sent it, for `group why`."""
        self.route_not_found += 1
        if not topic.isprintable():  # a lone surrogate would make the report unencodable
            return
        key = peer, topic[:MISS_CHARS_MAX]
        self._misses.pop(key, None)
        self._misses[key] = now
        if len(self._misses) > MISSES_MAX:
            del self._misses[next(iter(self._misses))]

    def unknown_topics(self, now: float) -> dict[str, list[str]]:
        """By client address, the unknown topics that it asked for recently."""
        found: dict[str, list[str]] = {}
        for (peer, topic), asked in self._misses.items():
            if now - asked < MISS_S:
                found.setdefault(peer, []).append(topic)
        return found

    def expired(self, broker_name: str) -> None:
        """Count one broker address that was dropped although it did not unregister."""
        counts = self.expirations
        name = broker_name
        if name not in counts and len(counts) >= EXPIRED_NAMES_MAX:
            name = OTHER
        counts[name] = counts.get(name, 0) + 1

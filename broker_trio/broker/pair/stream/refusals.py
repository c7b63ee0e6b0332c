"""Counts the refused replication peers, and logs each host and reason once.

A *peer* is the other end of a replication connection: a slave for a master, and a master for a
slave. The `reason` is a label of a metric, such as "key" or "timeout", and `text` explains it. A
refused slave reconnects all the time, which would otherwise flood the log.
"""

from typing import Final, final

import structlog

from broker_trio.metrics.families_pair import REFUSED_REASONS
from broker_trio.model.addresses import host_of
from broker_trio.model.tls import TlsSection

LOGGED_MAX: Final = 1_000  # (reason, host) pairs; further ones are only counted

log = structlog.get_logger("replication")


class RefusedPeerError(Exception):
    """Refuses a peer. The handler sends it the reason, counts it and closes the connection."""

    def __init__(self, reason: str, text: str) -> None:
        super().__init__(text)
        assert reason in REFUSED_REASONS
        self.reason = reason
        self.text = text


def check_plaintext(settings: TlsSection, peer: str) -> None:
    """Raise `RefusedPeerError` unless this peer may speak Apache's replication."""
    if not settings.allows_plaintext(peer):
        text = f"Apache's replication has no TLS: add {host_of(peer)} to tls.plaintext_from"
        raise RefusedPeerError("protocol", text)


@final
class Refusals:
    """Counts the refusals of one broker by reason."""

    def __init__(self) -> None:
        self.counts = dict.fromkeys(REFUSED_REASONS, 0)
        self._logged: set[tuple[str, str]] = set()

    def note(self, refused: RefusedPeerError, peer: str) -> None:
        """Count the refusal, and log it if it is the first of its reason for that host."""
        self.counts[refused.reason] += 1
        key = (refused.reason, host_of(peer))
        if key not in self._logged and len(self._logged) < LOGGED_MAX:
            self._logged.add(key)
            log.warning("replication.refused", peer=peer, reason=refused.reason, text=refused.text)

    def forget(self, host_and_port: str) -> None:
        """Log the next refusal of this host again, because it has recovered."""
        host = host_of(host_and_port)
        self._logged = {key for key in self._logged if key[1] != host}

"""Decides whether a master uploads backups to the bucket, or leaves that to its slave.

Normally the slave uploads, and the master steps in when the slave's backup is overdue. On a slow
link a backup is overdue although the slave is at work, and a second upload of the same log would
take half of a shared uplink. So before the slave uploads a large piece, it writes an empty object,
an *upload mark*, to the bucket. The master waits while new marks appear.
"""

from typing import Final, final

from broker_trio.ops.backup.bucket.layout import Lineage
from broker_trio.runtime.seams import Clock

MARKED_BYTES: Final = 256 << 10
PIECE_S_MAX: Final = 300.0  # the upload time of a full piece at 224 kbit/s


class SlavesTurn(Exception):
    """Aborts a master's upload, because its slave is uploading the same log."""


@final
class SlaveUploads:
    """What a master has seen of its slave's marks."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._seen_at: dict[str, float] = {}

    def have_stalled(self) -> bool:
        """Return whether the slave has begun pieces, and none of them recently, as last seen."""
        now = self._clock.monotonic()
        ages_s = [now - seen_at for seen_at in self._seen_at.values()]
        return min(ages_s, default=0.0) >= PIECE_S_MAX

    def are_running(self, lineage: Lineage, offset: int) -> bool:
        """Return whether the slave has recently begun a piece at or after this offset.

        A slave that fails at the same piece again and again makes no new mark.
        """
        now = self._clock.monotonic()
        self._seen_at = {mark: self._seen_at.get(mark, now) for mark in lineage.list_begun(offset)}
        return any(now - seen_at < PIECE_S_MAX for seen_at in self._seen_at.values())

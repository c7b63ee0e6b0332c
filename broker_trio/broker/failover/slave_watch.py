"""Measures for a master how long its slave has been silent or in sync. Does no I/O.

Automatic failover (autopilot.py) uses these times to decide when the master *degrades* (goes on
without its slave), and when a returning slave counts as in sync again. Each such change begins a
new *epoch*, for which the slave must reconnect.

A slave whose disk hangs again and again would hold up sends for two seconds each time. So each
relapse doubles the time for which it must keep up before it counts as in sync again.
"""

from typing import Final, final

from broker_trio.broker.pair.acks import Acks
from broker_trio.broker.pair.machine import NEVER
from broker_trio.broker.pair.stream.followers import Followers

DOUBLINGS_MAX: Final = 5
FORGIVEN_S: Final = 600.0  # A stall at least this long after the previous one is no relapse.


@final
class SlaveWatch:
    """Follows the slave across its connections, which end with each epoch."""

    def __init__(self, followers: Followers, acks: Acks, silent_s: float, now: float) -> None:
        """`silent_s` is the longest time between two acks of an idle slave."""
        self._followers = followers
        self._acks = acks
        self._silent_s = silent_s
        self._acked_at = now
        self._in_sync_since = now
        self._in_sync_at = NEVER
        self._stalled_at = NEVER
        self._relapses = 0
        self.end = -1  # how much of the log the in-sync slave held last; -1 if that is unknown

    def begin(self, now: float) -> None:
        """Restart the slave's silence timer, because it must attach again in a new epoch."""
        self._acked_at = now
        self.end = -1

    def poll(self, now: float) -> None:
        """Note the slave's progress."""
        counted = self._followers.counted()
        if counted is not None:
            self.end = self._followers.held_by(counted)
            if now - counted.moved_at < self._silent_s:
                self._acked_at = now
        if now - self._in_sync_at > self._silent_s:
            self._in_sync_since = now
        for one in self._followers.candidates():
            if one.caught_up_since is not None and now - one.moved_at < self._silent_s:
                self._in_sync_at = now

    def silent_s(self, now: float) -> float:
        """Return for how long the slave has been away, or has let a send wait."""
        return max(now - self._acked_at, self._acks.uncopied_s(now))

    @property
    def in_sync_s(self) -> float:
        """Return for how long a slave has kept up, whether it counts as in sync or not."""
        return self._in_sync_at - self._in_sync_since

    def note_stall(self, now: float) -> None:
        """Note that the master runs degraded although the slave's process responds."""
        is_relapse = now - self._stalled_at < FORGIVEN_S
        self._relapses = min(self._relapses + 1, DOUBLINGS_MAX) if is_relapse else 0
        self._stalled_at = now
        self._in_sync_at = NEVER

    def probation_s(self, restore_after_s: float, now: float) -> float:
        """Return how much longer a relapsed slave must keep up to count as in sync again."""
        if not self._relapses or now - self._stalled_at >= FORGIVEN_S:
            return 0.0
        required_s: float = restore_after_s * 2**self._relapses
        return max(0.0, required_s - max(0.0, self.in_sync_s))

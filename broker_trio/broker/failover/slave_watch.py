"""Measures for a master how long its slave has been silent or in sync. Does no I/O.

Automatic failover (autopilot.py) uses these times to decide when the master degrades, and when a
returning slave counts as in sync again. Each such change begins a new epoch, for which the slave
must reconnect.

A slave whose disk hangs again and again would hold up sends for two seconds each time. So each
relapse doubles the time for which it must keep up before it counts as in sync again.
"""

from collections import deque
from dataclasses import dataclass
from typing import Final, final

from broker_trio.broker.pair.acks import Acks
from broker_trio.broker.pair.machine import NEVER
from broker_trio.broker.pair.stream.followers import Follower, Followers

DOUBLINGS_MAX: Final = 5
FORGIVEN_S: Final = 600.0  # A stall at least this long after the previous one is no relapse.


@dataclass
class Conduct:
    """Holds since when one replica has kept up, and how often it has stalled."""

    in_sync_since: float
    in_sync_at: float = NEVER
    stalled_at: float = NEVER
    relapses: int = 0

    @property
    def in_sync_s(self) -> float:
        return max(0.0, self.in_sync_at - self.in_sync_since)


@final
class SlaveWatch:
    """Follows each slave across its connections, which end with each epoch."""

    def __init__(self, followers: Followers, acks: Acks, silent_s: float, now: float) -> None:
        """`silent_s` is the longest time between two acks of an idle slave."""
        self._followers = followers
        self._acks = acks
        self._silent_s = silent_s
        self._acked_at = now
        self._conduct: dict[int, Conduct] = {}  # by replica id
        self._swapped_at: deque[float] = deque(maxlen=DOUBLINGS_MAX)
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
        for replica_id, conduct in list(self._conduct.items()):
            if now - conduct.in_sync_at > self._silent_s:
                conduct.in_sync_since = now
                if now - conduct.stalled_at >= FORGIVEN_S:
                    del self._conduct[replica_id]
        for one in self._followers.table.values():
            if self.keeps_up(one, now):
                self._conduct.setdefault(one.replica_id, Conduct(now)).in_sync_at = now

    def keeps_up(self, follower: Follower, now: float) -> bool:
        """Return whether an attached slave lacks little, and has just made progress."""
        return follower.caught_up_since is not None and now - follower.moved_at < self._silent_s

    def silent_s(self, now: float) -> float:
        """Return for how long the slave has been away, or has let a send wait."""
        return max(now - self._acked_at, self._acks.uncopied_s(now))

    @property
    def in_sync_s(self) -> float:
        """Return for how long a slave has kept up that is a member, or could be restored."""
        found = (self._conduct.get(one.replica_id) for one in self._followers.candidates())
        return max((one.in_sync_s for one in found if one is not None), default=0.0)

    def note_stall(self, replica_id: int, now: float) -> None:
        """Note that the master drops this slave although its process responds."""
        conduct = self._conduct.setdefault(replica_id, Conduct(now))
        is_relapse = now - conduct.stalled_at < FORGIVEN_S
        conduct.relapses = min(conduct.relapses + 1, DOUBLINGS_MAX) if is_relapse else 0
        conduct.stalled_at = now
        conduct.in_sync_at = NEVER

    def probation_s(self, replica_id: int, restore_after_s: float, now: float) -> float:
        """Return how much longer a slave that has stalled must keep up to become a member."""
        conduct = self._conduct.get(replica_id)
        if conduct is None or now - conduct.stalled_at >= FORGIVEN_S:
            return 0.0
        required_s: float = restore_after_s * 2**conduct.relapses
        return max(0.0, required_s - conduct.in_sync_s)

    def has_relapsed(self, replica_id: int) -> bool:
        return replica_id in self._conduct and self._conduct[replica_id].relapses > 0

    def note_swap(self, now: float) -> None:
        """Note that the master drops a slave that keeps up, because a learner is better off."""
        self._swapped_at.append(now)

    def count_swaps(self, now: float) -> int:
        """Return how many swaps are recent enough to delay the next."""
        return sum(now - at < FORGIVEN_S for at in self._swapped_at)

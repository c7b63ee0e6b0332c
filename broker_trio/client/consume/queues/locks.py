"""Remembers the queue locks of an ordered consumer, and when each one expires.

    asked at t ──▶ granted ──────▶ valid until t + 30 s            brokers keep a lock for 60 s,
                     │  renewed every 20 s                         and forget it when they restart
                     └─ not granted any more, or no response for 30 s ──▶ lost

The 30 s count from the *request*, not the response, so the lock expires here before it does at the
broker. A queue whose lock is lost is given up with its fetched messages, and its next member begins
at the committed offset.
"""

from collections.abc import Iterable
from typing import Final, final

from broker_trio.model.route import MessageQueue

RENEW_S: Final = 20.0
TRUST_S: Final = 30.0


@final
class LockTable:
    """The locks of one member. `now` is in seconds of any clock that never goes back."""

    def __init__(self) -> None:
        self._asked: dict[MessageQueue, float] = {}

    def granted(self, queues: Iterable[MessageQueue], asked: float) -> None:
        """Record locks that the broker has granted. `asked` is when the request was sent."""
        for queue in queues:
            self._asked[queue] = max(asked, self._asked.get(queue, asked))

    def renewed(self, queues: Iterable[MessageQueue], asked: float) -> None:
        """Like `granted`, but ignore locks that were released while the request was in flight."""
        self.granted([queue for queue in queues if queue in self._asked], asked)

    def denied(self, queues: Iterable[MessageQueue]) -> list[MessageQueue]:
        """Forget locks that another member holds; return those that we held until now."""
        return [queue for queue in queues if self._asked.pop(queue, None) is not None]

    def forget(self, queue: MessageQueue) -> None:
        """Forget a lock that is being released."""
        self._asked.pop(queue, None)

    def holds(self, queue: MessageQueue, now: float) -> bool:
        asked = self._asked.get(queue)
        return asked is not None and now - asked < TRUST_S

    def expired(self, now: float) -> list[MessageQueue]:
        """Forget expired locks, and return their queues, sorted."""
        late = sorted(queue for queue, asked in self._asked.items() if now - asked >= TRUST_S)
        for queue in late:
            del self._asked[queue]
        return late

    def by_broker(self) -> dict[str, list[MessageQueue]]:
        """The locked queues by broker name, for one renewal request each."""
        found: dict[str, list[MessageQueue]] = {}
        for queue in sorted(self._asked):
            found.setdefault(queue.broker_name, []).append(queue)
        return found

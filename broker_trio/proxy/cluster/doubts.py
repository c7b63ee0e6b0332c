"""Remembers the sends that a broker may have stored, although their clients have had no success.

The proxy repeats such a send until the call's deadline, and a gRPC client then repeats it with the
same id. Each repeat goes to the same pair, and is marked so that its master finds the first copy.
While that pair has no master, a repeat waits up to `STAY_S` for its slave to take over. After
that, a client's repeat may go to another pair. The proxy's own never does.

This file does no I/O. Another proxy, or another worker of this one, knows nothing of these sends.
"""

from collections import OrderedDict
from typing import Final, NamedTuple, final

from broker_trio.proxy.cluster.facts import BrokerQueue
from broker_trio.proxy.stats import ProxyStats

STAY_S: Final = 5.0  # By default, a gRPC client begins its last attempt after 6 s.
DOUBTS_MAX: Final = 20_000  # Beyond it the oldest is forgotten, and its repeat goes unmarked.


class Doubt(NamedTuple):
    """Where a send may be stored, and when its first attempt there began."""

    queue: BrokerQueue
    since: float


@final
class SendDoubts:
    """The doubts of one proxy, by topic and message id."""

    def __init__(self, stats: ProxyStats) -> None:
        self._stats = stats
        self._doubts: OrderedDict[tuple[str, str], Doubt] = OrderedDict()

    def find(self, topic: str, message_id: str) -> Doubt | None:
        return self._doubts.get((topic, message_id)) if self._doubts else None

    def add(self, topic: str, message_id: str, doubt: Doubt) -> None:
        known = self.find(topic, message_id)
        if known is None or known.queue != doubt.queue:
            self._doubts[topic, message_id] = doubt
        if len(self._doubts) > DOUBTS_MAX:
            self._doubts.popitem(last=False)
        self._stats.doubted_sends = len(self._doubts)

    def resolve(self, topic: str, message_id: str) -> None:
        """Forget a send whose client is told of success: the same id is now a new message."""
        if self._doubts:
            self._doubts.pop((topic, message_id), None)
            self._stats.doubted_sends = len(self._doubts)

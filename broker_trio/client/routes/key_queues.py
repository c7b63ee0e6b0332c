"""Lists the key queues of a client's topics (model/key_queues.py), and finds those of lite topics.

The hash of a lite topic's name decides on its queue, as at the gRPC proxy. Producers send to that
queue, and lite consumers must subscribe at its broker.

Apache's nameservers name no key queues, and forget a broker that restarts. With them, a broker that
has left the route still counts for five minutes.
"""

from dataclasses import dataclass, field
from typing import Final, final

from broker_trio.model.hashes import jump_hash
from broker_trio.model.key_queues import KeyCounts, count_key_queues, list_key_queues
from broker_trio.model.route import MessageQueue, TopicRouteData

ABSENT_S: Final = 300.0
TOPICS_MAX: Final = 1_024


@dataclass(slots=True)
class _TopicKeyQueues:
    """The key queues of one topic, sorted by broker name and id."""

    route: TopicRouteData | None = None
    counts: KeyCounts = field(default_factory=dict)
    absent_since: dict[str, float] = field(default_factory=dict)
    queues: list[MessageQueue] = field(default_factory=list)

    def follow(self, topic: str, route: TopicRouteData, now: float) -> None:
        listed = count_key_queues(route)
        absent = self.counts.keys() - listed.keys() if route.key_queues is None else ()
        absent_since = {name: self.absent_since.get(name, now) for name in absent}
        self.absent_since = {name: at for name, at in absent_since.items() if now - at < ABSENT_S}
        self.counts = listed | {name: self.counts[name] for name in self.absent_since}
        self.route = route
        self.queues = list_key_queues(topic, self.counts)


@final
class KeyQueueLists:
    """Remembers the brokers of each topic. `now` is in seconds of a clock that never goes back."""

    def __init__(self) -> None:
        self._topics: dict[str, _TopicKeyQueues] = {}

    def list_queues(self, topic: str, route: TopicRouteData, now: float) -> list[MessageQueue]:
        known = self._topics.get(topic)
        if known is None:
            if len(self._topics) >= TOPICS_MAX:
                del self._topics[next(iter(self._topics))]
            known = _TopicKeyQueues()
            self._topics[topic] = known
        if known.route is not route or known.absent_since:
            known.follow(topic, route, now)
        return known.queues

    def find_lite_queue(
        self, topic: str, route: TopicRouteData, lite_topic: str, now: float
    ) -> MessageQueue | None:
        """The queue for the lite topic's messages; None if no broker accepts any."""
        queues = self.list_queues(topic, route, now)
        return queues[jump_hash(lite_topic, len(queues))] if queues else None

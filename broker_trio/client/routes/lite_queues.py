"""Chooses the queue of a parent topic that stores a lite topic's messages, as the gRPC proxy does.

The hash of the lite topic's name decides. Producers send to the chosen queue, and lite consumers
must subscribe at its broker.

A lite topic keeps its order only while all its messages go to one broker. So the choice does not
avoid a broker that is down, and a broker that has left the route still counts for five minutes:
nameservers forget one that restarts.
"""

from dataclasses import dataclass, field
from typing import Final, final

from broker_trio.model.hashes import jump_hash
from broker_trio.model.route import MessageQueue, QueueData, TopicRouteData

ABSENT_S: Final = 300.0
PARENTS_MAX: Final = 1_024


@dataclass(slots=True)
class _ParentQueues:
    """The writable queues of one parent, sorted by broker name and id."""

    route: TopicRouteData | None = None
    brokers: dict[str, QueueData] = field(default_factory=dict)
    absent_since: dict[str, float] = field(default_factory=dict)
    queues: list[MessageQueue] = field(default_factory=list)

    def follow(self, topic: str, route: TopicRouteData, now: float) -> None:
        listed = {data.broker_name: data for data in route.queue_datas}
        absent_since = {
            name: self.absent_since.get(name, now) for name in self.brokers if name not in listed
        }
        self.absent_since = {name: at for name, at in absent_since.items() if now - at < ABSENT_S}
        self.brokers = listed | {name: self.brokers[name] for name in self.absent_since}
        self.route = route
        self.queues = [
            MessageQueue(topic, name, queue_id)
            for name, data in sorted(self.brokers.items())
            if data.writable
            for queue_id in range(data.write_queue_nums)
        ]


@final
class LiteQueues:
    """Remembers the brokers of each parent. `now` is in seconds of a clock that never goes back."""

    def __init__(self) -> None:
        self._parents: dict[str, _ParentQueues] = {}

    def choose(
        self, topic: str, route: TopicRouteData, lite_topic: str, now: float
    ) -> MessageQueue | None:
        """The queue for the lite topic's messages; None if no broker accepts any."""
        parent = self._parents.get(topic)
        if parent is None:
            if len(self._parents) >= PARENTS_MAX:
                del self._parents[next(iter(self._parents))]
            parent = _ParentQueues()
            self._parents[topic] = parent
        if parent.route is not route or parent.absent_since:
            parent.follow(topic, route, now)
        if not parent.queues:
            return None
        return parent.queues[jump_hash(lite_topic, len(parent.queues))]

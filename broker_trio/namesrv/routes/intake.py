"""Reads and checks a registration's topics in slices, before the route table takes them.

    body ──▶ some topics at a time ──▶ checked and hashed QueueData
                                            └──▶ RouteTable.take: all topics in one task step

A broker with 10,000 topics sends 2 MB. Reading and checking them takes 50 ms; between the slices
clients get their routes. Putting them into the table takes about 5 ms. Topics that the table has
already are not checked and hashed again, and only one slice of topic configurations is in memory.
"""

from collections.abc import Iterable, Mapping
from typing import Final, NamedTuple

from broker_trio.model.key_queues import is_for_ordered_messages
from broker_trio.model.route import MASTER_ID, Perm, QueueData
from broker_trio.model.topic import TopicConfig
from broker_trio.namesrv.routes import registration
from broker_trio.namesrv.routes.registration import Registration
from broker_trio.namesrv.routes.topics import TopicTable, queue_hash
from broker_trio.runtime.slices import Slices

SLICE: Final = 500  # topics; each takes up to 4 µs

Topics = Mapping[str, TopicConfig]


class Prepared(NamedTuple):
    """A checked registration."""

    new: Registration
    queues: Mapping[str, QueueData]  # by topic
    news: Mapping[str, QueueData]  # those of `queues` that the table did not have
    hashes: Mapping[str, int]  # of `news`
    seen: int  # `TopicTable.moved` of this broker when the check began.
    ordered: set[str]  # the topics for ordered messages

    def news_to(self, table: TopicTable) -> Mapping[str, QueueData]:
        """Return the topics that may be new to the table, or have changed.

        That is all of them if the broker's entries in the table have changed since the check began.
        """
        if table.moved(self.new.broker_name) != self.seen:
            return self.queues
        return self.news


def prepare(
    new: Registration, parts: Iterable[Topics], table: TopicTable, topics_max: int
) -> Slices[Prepared]:
    """Check a registration whose topics come in `parts`, without changing the table.

    Raises `Refused` naming what is wrong.
    """
    registration.check_shape(new)
    acting = new.broker_id != MASTER_ID and bool(new.enable_acting_master)
    mask = ~Perm.WRITE if acting else -1  # a slave that acts as master accepts no messages
    seen = table.moved(new.broker_name)
    queues: dict[str, QueueData] = {}
    news: dict[str, QueueData] = {}
    hashes: dict[str, int] = {}
    ordered: set[str] = set()
    for part in parts:
        yield
        for topic, config in part.items():
            queue = registration.queue_data(new.broker_name, config, mask)
            if is_for_ordered_messages(config):
                ordered.add(topic)
            known = table.get(topic, new.broker_name)
            if known == queue:
                queues[topic] = known
            else:
                registration.check_queues(topic, queue)
                queues[topic] = news[topic] = queue
                hashes[topic] = queue_hash(topic, queue)
        registration.check_topics(len(queues), topics_max)
        yield
    return Prepared(new, queues, news, hashes, seen, ordered)

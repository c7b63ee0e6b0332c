"""Counts the messages that a change of a topic would hide or delete, and those unread by groups.

`Topics` and `TopicChanger` count before they change or delete a topic, and refuse if the `Loss` is
not accepted. A change *hides* a queue that can no longer be read, for example with fewer read
queues. *Pending work*, such as delayed messages and timers for those queues, counts too.
"""

from collections import Counter
from collections.abc import Mapping
from typing import final

import msgspec

from broker_trio.client.admin.asking import ask_each
from broker_trio.client.admin.brokers import headless
from broker_trio.client.admin.guard import Loss
from broker_trio.client.admin.loss.counting import QueueCounter, Queues
from broker_trio.client.admin.loss.pending import PendingCounts
from broker_trio.client.admin.offsets import Offsets
from broker_trio.client.admin.problems import reasons
from broker_trio.client.errors import ClientError
from broker_trio.client.routes.nameservers import masters
from broker_trio.model.deletion import DeletionOfTopic, add_up_deletion
from broker_trio.model.route import MessageQueue, TopicRouteData
from broker_trio.wire.bodies.topic_config import TopicOffset


@final
class TopicLosses:
    """Counts what a topic would lose, from the queue offsets at each of its brokers."""

    def __init__(self, offsets: Offsets, pending: PendingCounts, counter: QueueCounter) -> None:
        self._offsets = offsets
        self._pending = pending
        self._counter = counter

    async def whole(self, topic: str, route: TopicRouteData) -> Loss:
        """The loss if the topic is deleted on all of its brokers."""
        addresses = masters(route)
        queues = {
            data.broker_name: range(max(data.read_queue_nums, data.write_queue_nums))
            for data in route.queue_datas
            if data.broker_name in addresses
        }
        loss = await self.of(topic, addresses, queues, whole=True)
        silent = {**loss.uncounted, **reasons(headless(route))}
        return msgspec.structs.replace(loss, uncounted=silent)

    async def of(
        self,
        topic: str,
        addresses: Mapping[str, str],
        queues: Mapping[str, range],
        *,
        whole: bool = False,
    ) -> Loss:
        """The loss of these queues. `queues`: ids by broker name; `addresses`: the masters.

        Each queue needs a request of its own, because a broker does not list hidden queues.
        With `whole`, pending work counts whichever queue it is for. It is counted first, so that a
        message which is delivered meanwhile is not missed.
        """
        wanted = dict.fromkeys(queues) if whole else queues
        waiting = await self._pending.loss(topic, addresses, wanted)
        settled = Counter[str]()

        async def one(broker: str) -> Queues:
            own = {MessageQueue(topic, broker, each): addresses[broker] for each in queues[broker]}
            settled.update(await self._counter.count_settled_letters(own))
            found = {}
            for queue, address in own.items():
                low, high = await self._offsets.bounds(queue, address)
                found[queue] = TopicOffset(max(low, 0), max(high, low, 0), 0)
            return found

        asked = await ask_each({broker: broker for broker in queues}, one)
        bounds = {queue: at for table in asked.answers.values() for queue, at in table.items()}
        sizes = [at.max_offset - at.min_offset for at in bounds.values()]
        uncounted = {**waiting.uncounted, **reasons(asked.problems)}
        try:
            deletion = await self._counter.count(bounds, settled, waiting.pending)
        except ClientError as problem:
            uncounted |= reasons({f"groups of {topic}": problem})
            stored = DeletionOfTopic(topic=topic, messages=sum(sizes))
            deletion = add_up_deletion([stored], pending=waiting.pending)
        return Loss(
            messages=deletion.messages,
            queues=sum(size > 0 for size in sizes),
            unread=deletion.topics[0].unread_by if deletion.topics else {},
            uncounted=uncounted,
            pending=deletion.pending,
            deletion=deletion,
        )

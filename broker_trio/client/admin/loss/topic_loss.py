"""Counts the messages that a change of a topic would hide or delete, and those unread by groups."""

from collections.abc import Awaitable, Callable, Mapping
from typing import final

import msgspec

from broker_trio.client.admin.asking import ask_each
from broker_trio.client.admin.brokers import headless
from broker_trio.client.admin.groups import readers_of
from broker_trio.client.admin.guard import Loss
from broker_trio.client.admin.loss.pending import PendingCounts
from broker_trio.client.admin.offsets import Offsets, below
from broker_trio.client.admin.problems import reasons
from broker_trio.client.routes.nameservers import masters
from broker_trio.model.route import MessageQueue, TopicRouteData
from broker_trio.wire.bodies.topic_config import TopicOffset

GroupsOf = Callable[[str], Awaitable[list[str]]]


@final
class TopicLosses:
    """Counts by the offsets of each broker. `groups_of` returns the groups that read a topic."""

    def __init__(self, offsets: Offsets, pending: PendingCounts, groups_of: GroupsOf) -> None:
        self._offsets = offsets
        self._pending = pending
        self._groups_of = groups_of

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
        pending = await self._pending.loss(topic, addresses, wanted)

        async def one(broker: str) -> dict[MessageQueue, TopicOffset]:
            found = {}
            for queue_id in queues[broker]:
                queue = MessageQueue(topic, broker, queue_id)
                low, high = await self._offsets.bounds(queue, addresses[broker])
                if high > max(low, 0):
                    found[queue] = TopicOffset(max(low, 0), high, 0)
            return found

        asked = await ask_each({broker: broker for broker in queues}, one)
        held = {queue: at for table in asked.answers.values() for queue, at in table.items()}
        unread, problems = await self._unread(topic, held) if held else ({}, {})
        return Loss(
            messages=sum(at.max_offset - at.min_offset for at in held.values()),
            queues=len(held),
            unread=unread,
            uncounted={**reasons(asked.problems), **problems},
        ).with_pending(pending)

    async def _unread(
        self, topic: str, held: Mapping[MessageQueue, TopicOffset]
    ) -> tuple[dict[str, int], dict[str, str]]:
        """How many of the messages each group has not consumed, and the problems of asking."""
        named = await ask_each({f"groups of {topic}": topic}, self._groups_of)
        groups = readers_of(topic, [group for found in named.answers.values() for group in found])
        lags = await ask_each(
            {group: group for group in groups}, lambda group: self._offsets.lag(group, topic)
        )
        unread = {
            group: sum(below(lag, queue, at) for queue, at in held.items())
            for group, lag in lags.answers.items()
        }
        return unread, reasons({**named.problems, **lags.problems})

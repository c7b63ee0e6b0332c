"""Counts what deleting whole queues would delete, for a topic or for a broker that is removed.

The counts are shown before the deletion, and decide whether it is refused. A dead letter is
*settled* once an operator has sent it back or dismissed it, and then does not count as unread.

A group reads a topic if it subscribes to it now or has an offset in it on any broker. Without an
offset in a queue it has read nothing of that queue. Groups in broadcast mode keep their offsets at
the clients and are not counted.
"""

from collections import Counter
from collections.abc import Awaitable, Callable, Mapping
from typing import final

from broker_trio.client.admin.brokers import Brokers
from broker_trio.client.admin.dead_queue import read_dead_queue
from broker_trio.client.admin.groups import Groups, readers_of
from broker_trio.client.admin.offsets import Lag, Offsets, below
from broker_trio.client.routes.calls import Calls
from broker_trio.model.deletion import Deletion, DeletionOfTopic, add_up_deletion
from broker_trio.model.names import is_dlq, is_retry
from broker_trio.model.route import MessageQueue
from broker_trio.wire.bodies.topic_config import TopicOffset

Queues = Mapping[MessageQueue, TopicOffset]
GroupsOf = Callable[[str], Awaitable[list[str]]]


def count_topic(
    topic: str, queues: Queues, lags: Mapping[str, Lag], settled_letters: int = 0
) -> DeletionOfTopic:
    """Count queues of one topic. `lags` has the groups that read it.

    The empty queues belong to `queues` too, because a lite group has all its lag in queue 0.
    """
    messages = sum(at.max_offset - at.min_offset for at in queues.values())
    return DeletionOfTopic(
        topic=topic,
        messages=messages,
        unread_by={
            group: sum(below(lag, queue, at) for queue, at in queues.items())
            for group, lag in lags.items()
        },
        dead_letters=max(0, messages - settled_letters) if is_dlq(topic) else 0,
    )


@final
class QueueCounter:
    """Counts the stored and the unread messages of whole queues.

    `groups_of` returns the groups that brokers list for a topic. Methods raise `ClientError`.
    """

    def __init__(
        self, calls: Calls, brokers: Brokers, offsets: Offsets, groups_of: GroupsOf
    ) -> None:
        self._calls = calls
        self._offsets = offsets
        self._groups = Groups(calls, brokers, offsets)
        self._groups_of = groups_of

    async def count_settled_letters(self, queues: Mapping[MessageQueue, str]) -> Counter[str]:
        """Count by topic the dead letters that were sent back or dismissed, at these addresses.

        Call it before reading the queues' bounds: a letter that is sent back in between is then
        counted twice, and not missed.
        """
        settled = Counter[str]()
        for queue, address in queues.items():
            if is_dlq(queue.topic):
                dead = await read_dead_queue(self._calls, self._offsets, queue, address)
                settled[queue.topic] += dead.total - dead.waiting
        return settled

    async def count(
        self, queues: Queues, settled_letters: Mapping[str, int], pending: Mapping[str, int]
    ) -> Deletion:
        """Count the queues with these bounds, and add the pending work that goes with them."""
        by_topic: dict[str, dict[MessageQueue, TopicOffset]] = {
            queue.topic: {} for queue, at in queues.items() if at.max_offset > at.min_offset
        }
        if not by_topic:
            return add_up_deletion([], pending=pending)
        for queue, at in queues.items():
            if queue.topic in by_topic:
                by_topic[queue.topic][queue] = at
        lags = await self._offsets.everything()
        topics_of = {group: {queue.topic for queue in lag.queues} for group, lag in lags.items()}
        topics = []
        for topic, own in by_topic.items():
            known = {group: lags[group] for group, read in topics_of.items() if topic in read}
            readers = {
                group: known[group] if group in known else await self._offsets.lag(group, topic)
                for group in readers_of(topic, [*known, *await self._groups_of(topic)])
            }
            topics.append(count_topic(topic, own, readers, settled_letters.get(topic, 0)))
        started = {group for group, read in topics_of.items() if not all(map(is_retry, read))}
        started.update(
            group for one in topics if not is_retry(one.topic) for group in one.unread_by
        )
        new_groups = set(await self._groups.names()) - started
        return add_up_deletion(topics, pending=pending, new_groups=new_groups)

"""Chooses the queues of a topic that a pop reads, and gives a new group its cursors in them.

A `PopWish` holds the fields of the request. popping.py calls `choose` at each try of a pop. To
*open a queue* is to give the group a cursor there. A new group's start may have to wait for the
slave's copy or for the topic's other brokers (`peers`). `choose` then raises `Unfinished`, and is
called again after that wait.

The queues of the group's pop retry topics (`%RETRY%<group>+<topic>`) come first. The topic's own
queues take turns at being first: each pop's `turn` is its number among the group's pops. So none of
the queues starves.
"""

from collections.abc import Sequence
from functools import partial
from typing import final

from broker_trio.broker.config import BrokerConfig
from broker_trio.broker.confirming import ChangeConfirmer
from broker_trio.broker.consume.sql_filters import QueuePosition
from broker_trio.broker.groups.peer_starts import PeerStarts
from broker_trio.broker.groups.topic_starts import TopicStarts
from broker_trio.broker.pop.reservations import QueueReservations
from broker_trio.broker.pop.state import PopState
from broker_trio.broker.pop.taking import PopTaker, PopWish
from broker_trio.broker.pop.waiting import Unfinished
from broker_trio.broker.tables.groups import BrokerGroups
from broker_trio.model.codes import ResponseCode
from broker_trio.model.errors import Refused
from broker_trio.model.group import SubscriptionGroupConfig
from broker_trio.model.names import RETRY_PREFIX, pop_retry_topic_v1, pop_retry_topic_v2
from broker_trio.model.topic import TopicConfig
from broker_trio.wire.pop.headers import ANY_QUEUE, FROM_FIRST


@final
class QueueChooser:
    """Finds or opens the queues of pops, on the master."""

    def __init__(
        self,
        state: PopState,
        taker: PopTaker,
        *,
        groups: BrokerGroups,
        starts: TopicStarts,
        peers: PeerStarts,
        confirmer: ChangeConfirmer,
        config: BrokerConfig,
    ) -> None:
        self._store = state.store
        self._table = state.table
        self._topics = state.topics
        self._offsets = state.offsets
        self._taker = taker
        self._groups = groups
        self._starts = starts
        self._peers = peers
        self._confirmer = confirmer
        self._young_bytes = config.pull.young_queue_bytes

    def choose(self, wish: PopWish, group: SubscriptionGroupConfig) -> list[QueueReservations]:
        """Return the queues to read, in order. Raises `Refused` and `Unfinished`."""
        config = self._topics.require(wish.topic)
        is_any = wish.queue_id == ANY_QUEUE
        queue_ids = range(config.read_queue_nums) if is_any else [wish.queue_id]
        queues = self._find_or_open(wish, wish.topic, queue_ids)
        wish.has_started = True
        if self._confirmer.is_start_waiting(wish.group, wish.topic):
            raise Unfinished(partial(self._confirm_start, wish))
        if len(queues) > 1:
            queues = self._rotate(wish, queues, config, group)
        return self._find_retry_queues(wish) + queues

    async def _confirm_start(self, wish: PopWish) -> None:
        wish.start_warnings = tuple(await self._confirmer.confirm_starts())

    def _rotate(
        self,
        wish: PopWish,
        queues: list[QueueReservations],
        config: TopicConfig,
        group: SubscriptionGroupConfig,
    ) -> list[QueueReservations]:
        if wish.turn is None:
            reservations = self._table.groups[queues[0].key]
            if wish.count:  # a notification takes nothing, so it uses up no turn
                reservations.pops += 1
            wish.turn = reservations.pops
        is_priority = config.attributes.get("message.type") == "PRIORITY"
        # A factor that is coprime with 100 spreads the chosen turns evenly.
        if is_priority and wish.turn * 37 % 100 < _read_priority_factor(group):
            return queues[::-1]
        first = wish.turn % len(queues)
        return queues[first:] + queues[:first]

    def _find_retry_queues(self, wish: PopWish) -> list[QueueReservations]:
        """Return the queues of the pop retry topics, which Apache and `RetryMover` fill."""
        found = []
        for name_of in (pop_retry_topic_v1, pop_retry_topic_v2):
            topic = name_of(wish.group, wish.topic)
            if self._topics.get(topic) is None:
                continue
            if self._groups.get(topic.removeprefix(RETRY_PREFIX)) is not None:
                continue  # it is the retry topic of another group, whose name has a `_`
            queue_ids = sorted(self._offsets.queues(wish.group, topic))
            found += self._find_or_open(wish, topic, queue_ids)
        return found

    def _find_or_open(
        self, wish: PopWish, topic: str, queue_ids: Sequence[int]
    ) -> list[QueueReservations]:
        """Return the group's state in these queues, and open those in which it has no cursor."""
        key = f"{topic}@{wish.group}"
        table = self._table
        known = table.groups[key].queues if key in table.groups else {}
        try:
            return [known[queue_id] for queue_id in queue_ids]
        except KeyError:
            pass
        if wish.has_started and key not in self._offsets.table:
            # The group's offsets were deleted while this pop waited. Opening the queues would undo
            # that deletion, for a member that may have left by now.
            remark = "the group's offsets were deleted while this pop waited: try again"
            raise Refused(ResponseCode.SYSTEM_BUSY, remark)
        # The group has no offsets here, but may have started at another broker of the topic. Then
        # it must not skip the messages that arrived here since, so those brokers are asked first.
        if self._peers.must_ask(wish.group, topic):
            raise Unfinished(partial(self._peers.ask, wish.group, topic))
        return [
            table.find(key, queue_id) or self._open(wish, topic, queue_id) for queue_id in queue_ids
        ]

    def _open(self, wish: PopWish, topic: str, queue_id: int) -> QueueReservations:
        key = f"{topic}@{wish.group}"
        offsets = self._offsets
        cursor = offsets.query_chosen(wish.group, topic, queue_id)
        if cursor < 0:
            cursor = self._choose_start(wish, topic, queue_id)
            offsets.expect_start(wish.group, topic, queue_id)
        cursor = min(cursor, self._store.queues.next_offset(topic, queue_id))
        offsets.advance(key, queue_id, cursor)
        return self._table.open(key, queue_id, cursor)

    def _choose_start(self, wish: PopWish, topic: str, queue_id: int) -> int:
        """Return where a group without an offset begins: at the queue's `first` offset or `end`.

        `end` is the queue's end when the group started in the topic, or else its present end. The
        group gets the whole queue if it asks for that, or if the queue is *young*: it still has its
        first message, and that lies within `pull.young_queue_bytes` of the log's end.
        """
        queues = self._store.queues
        log = self._store.log
        first = queues.min_offset(topic, queue_id)
        end = self._starts.start_in_queue(wish.group, topic, queue_id)
        if end is None:
            end = queues.max_offset(topic, queue_id)
        if wish.init_mode == FROM_FIRST or first == end:
            return first
        # Retention has deleted the first message, so the queue is not young. A topic that was
        # deleted and created again is exempt, because its queues go on at their old offsets.
        if first > 0 and topic not in queues.deletions.topics:
            return end
        position = log.min_offset
        if log.max_offset - position > self._young_bytes:  # In a smaller log, all queues are young.
            location: QueuePosition = (topic, queue_id, first)
            position = self._taker.read(wish, location, 1).last_physical_offset
            wish.cold.clear()
        return first if log.max_offset - position <= self._young_bytes else end


def _read_priority_factor(group: SubscriptionGroupConfig) -> int:
    """Return the percentage of a group's pops that take the highest queue first."""
    text = group.attributes.get("priority.factor", "")
    return int(text) if text.isdecimal() and len(text) <= 3 else 100

"""Decides where a group continues in a queue in which it has no offset.

A group starts once in a topic: when it stores its first offset in any queue, at any broker. All
messages that are stored from then on are meant for it, also those in queues and at brokers that
come later. A client may choose an earlier offset in such a queue, but no later one. A group that an
administrator has created starts earlier, at its creation (creations.py).

The ends of the queues at that moment are kept in memory only. If they are not known, as after a
restart or a failover, the group goes on at a queue's first message, which skips nothing.

Example: a topic grows from 4 to 8 queues while a group is offline. The group begins at the first
message of each new queue, even if it is set to consume from the last offset.
"""

from collections.abc import Callable
from dataclasses import dataclass
from math import inf
from typing import Final, final

from broker_trio.broker.groups.collaborators import QueueRanges
from broker_trio.broker.groups.table import OffsetTable
from broker_trio.model.names import retry_topic
from broker_trio.runtime.seams import Clock

ENDS_MAX: Final = 50_000  # queues of all remembered starts; the oldest starts are forgotten first
REPORTED_S: Final = 60.0  # how long another broker's report counts without an offset here


@dataclass(slots=True, frozen=True)
class TopicStart:
    """When a group started, by the monotonic clock, and where the queues with messages ended."""

    started_at: float
    ends: dict[int, int]
    reported_until: float = -inf
    is_announced: bool = True  # the topic's other brokers know of it


@final
class TopicStarts:
    """The starts of the groups in the topics of one broker."""

    def __init__(self, stored: OffsetTable, queues: QueueRanges, clock: Clock) -> None:
        self._stored = stored
        self._queues = queues
        self._clock = clock
        self._starts: dict[str, TopicStart] = {}  # by `topic@group`
        self._size = 0
        self.on_start: list[Callable[[str, str], None]] = []  # each takes a group and a topic

    def start_in_queue(self, group: str, topic: str, queue_id: int) -> int | None:
        """Return the offset at which a group goes on in a queue where it has chosen none.

        None means that the group has not started in the topic, as far as this broker knows, so its
        first consumer chooses. Otherwise every message from the returned offset on waits for it.
        The first case that applies decides, and no result lies before the queue's first message:

            the group's own retry topic                     the first message
            no offset in the topic, and no other broker     None
            has reported a start
            the broker has stored a tentative offset        that offset
            the start is not in memory, as after a restart  the first message
            otherwise                                       the queue's end when the group started
        """
        key = f"{topic}@{group}"
        first = self._queues.min_offset(topic, queue_id)
        if topic == retry_topic(group):
            return first
        if key not in self._stored.offsets and not self._is_reported(key):
            return None
        tally = self._stored.tallies.get(key, {}).get(queue_id)
        if tally is not None and tally.is_tentative:
            return max(first, self._stored.offsets[key][queue_id])
        start = self._starts.get(key)
        if start is None:
            return first
        end = self._queues.max_offset(topic, queue_id)  # a failover may have cut the queue since
        return max(first, min(start.ends.get(queue_id, 0), end))

    def owed_from(self, key: str, queue_id: int) -> int | None:
        """Like `start_in_queue`, but as if retention had deleted nothing, to count such losses."""
        topic, _, group = key.rpartition("@")
        if topic == retry_topic(group) and key not in self._stored.generations:
            return 0
        if key not in self._stored.offsets and not self._is_reported(key):
            return None
        start = self._starts.get(key)
        return 0 if start is None else start.ends.get(queue_id, 0)

    def age_ms(self, group: str, topic: str) -> int | None:
        """Return how long ago a group with offsets started in the topic; None if not known."""
        start = self._starts.get(f"{topic}@{group}")
        if start is None or start.started_at == -inf:
            return None
        return int((self._clock.monotonic() - start.started_at) * 1_000)

    def note_reported(
        self,
        group: str,
        topic: str,
        started_at: float,
        ends: dict[int, int],
        *,
        is_announced: bool = True,
    ) -> None:
        """Note that a group without offsets here has started: elsewhere, or by its creation."""
        key = f"{topic}@{group}"
        if key not in self._stored.offsets:
            until = self._clock.monotonic() + REPORTED_S
            self._remember(key, TopicStart(started_at, ends, until, is_announced))

    def is_known(self, group: str, topic: str) -> bool:
        """Whether the group has an offset in the topic, or a start that was noted lately."""
        key = f"{topic}@{group}"
        return key in self._stored.offsets or self._is_reported(key)

    def _is_reported(self, key: str) -> bool:
        start = self._starts.get(key)
        return start is not None and self._clock.monotonic() < start.reported_until

    def note_first_offset(self, key: str) -> None:
        topic, _, group = key.rpartition("@")
        if self._is_reported(key):
            reported = self._starts[key]
            self._remember(key, TopicStart(reported.started_at, reported.ends))
            if reported.is_announced:
                return
        else:
            queues = self._queues.queues_of(topic)
            ends = {queue.queue_id: queue.max_offset for queue in queues if queue.max_offset}
            self._remember(key, TopicStart(self._clock.monotonic(), ends))
        for notify in self.on_start:
            notify(group, topic)

    def _remember(self, key: str, start: TopicStart) -> None:
        self.forget(key)
        self._starts[key] = start
        self._size += 1 + len(start.ends)
        while self._size > ENDS_MAX:
            self.forget(next(iter(self._starts)))

    def forget(self, key: str) -> None:
        start = self._starts.pop(key, None)
        if start is not None:
            self._size -= 1 + len(start.ends)

"""Works out each topic's key queues (model/key_queues.py), whichever of its brokers are registered.

A broker's share of a topic's key queues comes from the first of these that applies:

    keyless     an operator has drained the broker, and moved its keys: none
    spare       the topic was created there anew while all its brokers were away: none
    kept        the broker is away or read-only as a whole: the queues that it had before
    registered  its write queues, also if their permission was wiped at this nameserver
    planned     the topic is new, and has not reached the broker yet: the queues that it will get

`RouteTable` reports its changes here. key_queue_file.py carries the result over a restart.
"""

from collections.abc import Collection, Mapping
from typing import Final, final

import msgspec

from broker_trio.model.key_queues import KeyCounts, has_key_queues
from broker_trio.model.route import QueueData
from broker_trio.namesrv.routes.topics import TopicTable

KEPT_BROKERS_MAX: Final = 1_024
"""For the kept, the keyless and the drained brokers. Beyond it, the first one is forgotten."""


class PlannedQueues(msgspec.Struct, frozen=True):
    """The brokers that a new topic has yet to reach. With `by_sends`, a send creates it there."""

    counts: KeyCounts
    by_sends: bool


class SavedKeyQueues(msgspec.Struct, frozen=True):
    """What a nameserver needs after a restart, when every broker is away."""

    kept: dict[str, dict[str, int]] = {}  # by broker name and topic
    planned: dict[str, PlannedQueues] = {}  # by topic
    keyless: list[str] = []
    spare: dict[str, list[str]] = {}  # broker names by topic
    addresses: dict[str, dict[str, int]] = {}  # the table of last_addresses.py
    drained: list[str] = []  # `RouteTable.drained`
    awaits_copy: bool = False  # it may lack what the other nameservers have: key_queue_copy.py


@final
class KeyQueueTable:
    """Adds the brokers that `topics` lacks. `write_taken` has each broker's wiped topics."""

    def __init__(self, topics: TopicTable, write_taken: Mapping[str, Collection[str]]) -> None:
        self.revision = 0  # grows with every change of this table's own entries
        self._topics = topics
        self._write_taken = write_taken
        self._kept: dict[str, dict[str, int]] = {}
        self._planned: dict[str, PlannedQueues] = {}
        self._keyless: dict[str, None] = {}
        self._keys_returned: dict[str, None] = {}  # since the start; `merge` must not undo that
        self._spare: dict[str, list[str]] = {}
        self._ordered: dict[str, set[str]] = {}  # by broker name: its topics for ordered messages

    # -- reading

    def count(self, topic: str) -> KeyCounts:
        plan = self._planned.get(topic)
        counts = {} if plan is None else dict(plan.counts)
        for queue in self._topics.queues_of(topic):
            counts[queue.broker_name] = self._count_registered(topic, queue)
        counts |= {name: kept[topic] for name, kept in self._kept.items() if topic in kept}
        if len(counts) > 1:  # The keys of a topic with one broker have nowhere else to go.
            counts |= dict.fromkeys(self._keyless.keys() & counts.keys(), 0)
        spare = self._spare.get(topic, ())
        if spare and any(count for name, count in counts.items() if name not in spare):
            counts |= dict.fromkeys(counts.keys() & spare, 0)
        return dict(sorted(counts.items()))

    def count_absent(self, topic: str) -> KeyCounts:
        """The key queues of a topic that has no route, at the brokers that are expected back."""
        counts = self.count(topic) if topic not in self._topics else {}
        is_kept = any(topic in kept for kept in self._kept.values())
        expected = counts.keys() - self._keyless.keys() if is_kept else ()
        return {name: counts[name] for name in sorted(expected) if counts[name]}

    def _count_registered(self, topic: str, queue: QueueData) -> int:
        is_wiped = topic in self._write_taken.get(queue.broker_name, ())
        return queue.write_queue_nums if queue.writable or is_wiped else 0

    def count_at(self, broker_name: str) -> dict[str, int]:
        """A broker's queues by topic, as they are kept once it is away."""
        counts = {
            topic: self._count_registered(topic, queue)
            for topic, queue in self._topics.of_broker(broker_name).items()
            if has_key_queues(topic)
        }
        return counts | self._kept.get(broker_name, {})

    def list_creating(self, topic: str) -> list[str]:
        """The brokers at which the next send is to create the topic."""
        plan = self._planned.get(topic)
        return sorted(plan.counts) if plan is not None and plan.by_sends else []

    def is_ordered(self, topic: str) -> bool:
        return any(topic in topics for topics in self._ordered.values())

    # -- changes

    def keep(self, broker_name: str) -> None:
        """Keep a broker's queues as they are now, before it leaves or becomes read-only."""
        counts = self.count_at(broker_name)
        if counts and counts != self._kept.get(broker_name):
            self._kept[broker_name] = counts
            limit_brokers(self._kept)
            self.revision += 1

    def release(self, broker_name: str) -> None:
        """Let a broker's registration count again."""
        if self._kept.pop(broker_name, None) is not None:
            self.revision += 1

    def note_registered(self, broker_name: str, topics: Collection[str]) -> None:
        """End the plans for a broker that has these topics now."""
        for topic in [topic for topic in topics if topic in self._planned]:
            self._shrink_plan(topic, [broker_name])

    def _shrink_plan(self, topic: str, broker_names: Collection[str]) -> None:
        plan = self._planned[topic]
        left = {name: count for name, count in plan.counts.items() if name not in broker_names}
        if left == plan.counts:
            return
        self.revision += 1
        if left:
            self._planned[topic] = PlannedQueues(left, plan.by_sends)
        else:
            del self._planned[topic]

    def plan(self, topic: str, broker_name: str, plan: PlannedQueues) -> None:
        """Note the brokers that a topic will reach, which its creator at this one takes for new."""
        if self.count_absent(topic) and broker_name not in self.count(topic):
            added = (plan.counts.keys() | {broker_name}) - self.count(topic).keys()
            self._spare[topic] = sorted(added)
            self.revision += 1
        wanted = {name: count for name, count in plan.counts.items() if count}
        if wanted and has_key_queues(topic) and not self.count(topic):
            self._planned[topic] = PlannedQueues(wanted, plan.by_sends)
            self.revision += 1

    def set_ordered(self, broker_name: str, topics: set[str]) -> None:
        if topics != self._ordered.get(broker_name, set()):
            self.revision += 1
        self._ordered.pop(broker_name, None)
        if topics:
            self._ordered[broker_name] = topics

    def mark_ordered(self, broker_name: str, topic: str, *, is_ordered: bool) -> None:
        others = self._ordered.get(broker_name, set()) - {topic}
        self.set_ordered(broker_name, others | {topic} if is_ordered else others)

    def set_keyless(self, broker_name: str, *, is_keyless: bool) -> None:
        self._keyless.pop(broker_name, None)
        if is_keyless:
            self._keyless[broker_name] = None
            limit_brokers(self._keyless)
        else:
            self._keys_returned[broker_name] = None
            limit_brokers(self._keys_returned)
        self.revision += 1

    def forget(self, topic: str) -> None:
        """Forget a deleted topic, also at the brokers that are away."""
        self._planned.pop(topic, None)
        self._spare.pop(topic, None)
        for kept in self._kept.values():
            kept.pop(topic, None)
        for topics in self._ordered.values():
            topics.discard(topic)
        self.revision += 1

    # -- restarts

    def list_brokers(self) -> list[str]:
        return list(dict.fromkeys([*self._kept, *self._topics.broker_names()]))

    def build_saved(self, kept: dict[str, dict[str, int]]) -> SavedKeyQueues:
        """`kept` has the `count_at` of each broker."""
        return SavedKeyQueues(kept, dict(self._planned), list(self._keyless), dict(self._spare))

    def restore(self, saved: SavedKeyQueues) -> None:
        self._kept = {name: dict(counts) for name, counts in saved.kept.items()}
        self._planned = dict(saved.planned)
        self._keyless = dict.fromkeys(saved.keyless)
        self._spare = dict(saved.spare)
        self.revision += 1

    def merge(self, theirs: SavedKeyQueues) -> None:
        """Add another nameserver's entries, except those that registrations here have outdated."""
        registered = set(self._topics.broker_names())
        for name, counts in theirs.kept.items():
            if name not in registered or self._is_read_only(name):
                self._kept[name] = self._kept.get(name, {}) | counts
        limit_brokers(self._kept)
        for name in theirs.keyless:
            if name not in self._keys_returned:
                self.set_keyless(name, is_keyless=True)
        self._spare = theirs.spare | self._spare
        self._planned = theirs.planned | self._planned
        for name in registered:
            self.note_registered(name, self._topics.of_broker(name))
        self.revision += 1

    def _is_read_only(self, broker_name: str) -> bool:
        """Whether the broker has registered as read-only as a whole, which a wipe is not."""
        own = self._topics.get(broker_name, broker_name)
        is_wiped = broker_name in self._write_taken.get(broker_name, ())
        return own is not None and not own.writable and not is_wiped


def limit_brokers(table: dict[str, None] | dict[str, dict[str, int]]) -> None:
    while len(table) > KEPT_BROKERS_MAX:
        del table[next(iter(table))]

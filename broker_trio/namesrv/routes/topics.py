"""Keeps the queues of each topic by broker name, and a fingerprint of all of them.

    broker name ──► topic ──► QueueData, and its hash     a broker comes and goes as a whole
    topic ──► the broker names that have it               for the routes of clients
    topic ──► broker name ──► mapping info                static topics only

Every change goes through `put_all` and `remove…`, which also update the fingerprint: the sum,
modulo 2**48, of one hash for each entry. A sum does not depend on the order of changes, so
nameservers with equal tables have equal fingerprints, and reading it costs nothing. (Two different
tables have the same one once in 2**48. It finds nameservers that disagree; it does not stop an
attacker.)

A broker may have thousands of topics, which are put in one task step. That step does little
for each of them: hashes are computed before (`hashes`), and topics with the same brokers share one
tuple of broker names.
"""

from collections.abc import Iterable, Mapping
from functools import lru_cache
from hashlib import blake2b
from itertools import filterfalse
from typing import Final, final

import msgspec

from broker_trio.model.route import QueueData
from broker_trio.namesrv.routes.registration import MappingInfo

FINGERPRINT_BITS: Final = 48
MASK: Final = (1 << FINGERPRINT_BITS) - 1


def entry_hash(*fields: object) -> int:
    """A 48-bit hash of one entry's fields, the same in every process."""
    text = msgspec.json.encode(fields, order="deterministic")
    return int.from_bytes(blake2b(text, digest_size=FINGERPRINT_BITS // 8).digest(), "big")


def queue_hash(topic: str, queue: QueueData) -> int:
    """The part of the fingerprint that stands for one QueueData."""
    return entry_hash(
        "queue",
        topic,
        queue.broker_name,
        queue.read_queue_nums,
        queue.write_queue_nums,
        queue.perm,
        queue.topic_sys_flag,
    )


def mapping_hash(topic: str, broker_name: str, info: MappingInfo) -> int:
    """The part of the fingerprint that stands for one mapping info."""
    members = msgspec.structs.asdict(info)
    members["curr_id_map"] = sorted(info.curr_id_map.items())
    return entry_hash("mapping", topic, broker_name, members)


@lru_cache(maxsize=1_024)
def _add_name(names: tuple[str, ...], name: str) -> tuple[str, ...]:
    return tuple(sorted((*names, name)))


@lru_cache(maxsize=1_024)
def _remove_name(names: tuple[str, ...], name: str) -> tuple[str, ...]:
    return tuple(one for one in names if one != name)


def _list_absent_topics(table: Mapping[str, object], topics: Iterable[str]) -> list[str]:
    return list(filterfalse(table.__contains__, topics) if table else topics)


@final
class TopicTable:
    """QueueData by topic and broker name. Values are immutable; a change puts a new one."""

    def __init__(self) -> None:
        self.fingerprint = 0
        self.revision = 0  # grows with every change
        self.entry_count = 0  # (topic, broker name) pairs
        self._moves = 0  # number of changes so far
        self._moved: dict[str, int] = {}  # by broker name, the number of its last change
        self._queues: dict[str, dict[str, QueueData]] = {}  # by broker name and topic
        self._hashes: dict[str, dict[str, int]] = {}  # the same keys
        self._names: dict[str, tuple[str, ...]] = {}  # by topic, sorted, never empty
        self._mappings: dict[str, dict[str, MappingInfo]] = {}

    def __len__(self) -> int:
        return len(self._names)

    def __contains__(self, topic: str) -> bool:
        return topic in self._names

    def names(self) -> list[str]:
        """All topics, sorted."""
        return sorted(self._names)

    def queues_of(self, topic: str) -> list[QueueData]:
        """The topic's queues, sorted by broker name; empty if no broker has the topic."""
        return [self._queues[name][topic] for name in self._names.get(topic, ())]

    def topics_of(self, broker_name: str) -> list[str]:
        """The topics of a broker name, sorted."""
        return sorted(self._queues.get(broker_name, ()))

    def of_broker(self, broker_name: str) -> Mapping[str, QueueData]:
        """A broker name's queues by topic."""
        return self._queues.get(broker_name, {})

    def broker_names(self) -> list[str]:
        return sorted(self._queues)

    def count_of(self, broker_name: str) -> int:
        """The number of topics of a broker name."""
        return len(self._queues.get(broker_name, ()))

    def get(self, topic: str, broker_name: str) -> QueueData | None:
        queues = self._queues.get(broker_name)
        return None if queues is None else queues.get(topic)

    def moved(self, broker_name: str) -> int:
        """The sequence number of the last change to a broker's topics; 0 if it has no topics."""
        return self._moved.get(broker_name, 0)

    def missing(self, broker_name: str, topics: Mapping[str, object]) -> tuple[int, int]:
        """By how many entries and topics the table would grow with these topics of a broker."""
        mine = self._queues.get(broker_name, {})
        names = self._names
        entries = _list_absent_topics(mine, topics)
        return len(entries), len(_list_absent_topics(names, entries))

    def put(self, topic: str, queue: QueueData) -> None:
        """Set the queues that one broker has of a topic."""
        self.put_all(queue.broker_name, {topic: queue}, {})

    def put_all(
        self, broker_name: str, queues: Mapping[str, QueueData], hashes: Mapping[str, int]
    ) -> None:
        """Set one broker's queues of these topics. `hashes` has any precomputed `queue_hash`."""
        mine = self._queues.get(broker_name, {})
        changed = queues
        if mine:
            changed = {topic: queue for topic, queue in queues.items() if mine.get(topic) != queue}
        if not changed:
            return
        self._note_move(broker_name)
        names = self._names
        before = self._hashes.setdefault(broker_name, {})
        new = _list_absent_topics(before, changed)  # topics that this broker did not have
        unknown = _list_absent_topics(names, new)  # those of them that no broker had
        if len(unknown) < len(new):  # other brokers have some of the new topics
            for topic in new:
                names[topic] = _add_name(names.get(topic, ()), broker_name)
        names.update(dict.fromkeys(unknown, (broker_name,)))
        parts = hashes
        if hashes.keys() != changed.keys():  # some hashes are missing, or are of unchanged topics
            parts = {one: hashes.get(one) or queue_hash(one, changed[one]) for one in changed}
        replaced = [before[topic] for topic in changed if topic in before] if before else ()
        self._add(sum(parts.values()) - sum(replaced))  # the table's hash is a sum of its entries'
        before.update(parts)
        self._queues.setdefault(broker_name, mine).update(changed)
        self.entry_count += len(new)

    def remove(self, topic: str, broker_name: str) -> None:
        """Remove a broker's queues and mapping info of a topic; without brokers the topic goes."""
        hashes = self._hashes.get(broker_name, {})
        if topic in hashes:
            self._take_out(broker_name, {topic: hashes.pop(topic)})
            del self._queues[broker_name][topic]
        if not hashes:
            self.remove_broker(broker_name)

    def remove_broker(self, broker_name: str) -> None:
        """Remove a broker's queues and mapping infos of all topics."""
        self._queues.pop(broker_name, None)
        self._take_out(broker_name, self._hashes.pop(broker_name, {}))
        self._moved.pop(broker_name, None)

    def _take_out(self, broker_name: str, hashes: Mapping[str, int]) -> None:
        """Update the fingerprint and the tables by topic for entries that a broker has lost."""
        self._note_move(broker_name)
        self._add(-sum(hashes.values()))
        self.entry_count -= len(hashes)
        names = self._names
        before: tuple[str, ...] = ()
        left = before
        for topic in hashes:
            if names[topic] is not before:  # mostly all have the same brokers
                before = names[topic]
                left = _remove_name(before, broker_name)
            if left:
                names[topic] = left
            else:
                del names[topic]
        for topic in self._mappings.keys() & hashes.keys():
            self.put_mapping(topic, broker_name, None)

    def mapped(self) -> set[str]:
        """The static topics."""
        return set(self._mappings)

    def mappings_of(self, topic: str) -> dict[str, MappingInfo] | None:
        """Static-topic mapping infos by broker name; None for an ordinary topic."""
        return self._mappings.get(topic)

    def put_mapping(self, topic: str, broker_name: str, info: MappingInfo | None) -> None:
        """Set a broker's mapping info of a static topic; None removes it."""
        before = self._mappings.get(topic, {}).get(broker_name)
        if before == info:
            return
        mappings = dict(self._mappings.pop(topic, {}))  # replies may still hold the old one
        if before is not None:
            del mappings[broker_name]
            self._add(-mapping_hash(topic, broker_name, before))
        if info is not None:
            mappings[broker_name] = info
            self._add(mapping_hash(topic, broker_name, info))
        if mappings:
            self._mappings[topic] = mappings

    def _note_move(self, broker_name: str) -> None:
        self._moves += 1
        self._moved[broker_name] = self._moves

    def _add(self, part: int) -> None:
        self.revision += 1
        self.fingerprint = (self.fingerprint + part) & MASK

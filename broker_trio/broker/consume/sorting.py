"""Decides what a pull or a pop does with each message, while its group has several filters.

The first row that applies decides. known_filters.py says when a filter is awaited or departed.

    selected by           a new message                         a retry or a redelivery
    the reader's filter   delivered                             delivered
    an awaited filter     the read stops before it. Once the group's wait is over: a dead letter
    a departed filter     a dead letter if it was stored        a dead letter
                          while that filter was awaited
    none                  filtered out                          delivered

So a reader gets only what its own filter selects. That matters, because Java's and Go's clients
compare the tags again, and commit past what they drop. Nothing overtakes a message that waits.
"""

from collections.abc import Mapping
from enum import Enum, auto
from typing import Final, NamedTuple, Protocol, final

import msgspec
import structlog

from broker_trio.broker.consume.known_filters import GroupFilters, QueueWait, ReadQueue
from broker_trio.broker.consume.reading import codes_of
from broker_trio.broker.consume.sql_filters import SqlFilters
from broker_trio.broker.consume.subscriptions import FilterKey, VariantKey
from broker_trio.broker.groups.queue_tally import Wanted
from broker_trio.model.errors import Refused
from broker_trio.model.names import dlq_topic, is_retry
from broker_trio.model.subscription import TAG, SubscriptionData
from broker_trio.runtime.seams import Clock
from broker_trio.store.log.reader import GetResult, GetStatus
from broker_trio.store.log.sieve import WORK_MAX, work_of
from broker_trio.wire.records.properties import find_property
from broker_trio.wire.records.record import queue_offset_of, stored_properties

RECHECK_S: Final = 0.5  # A message that has stopped a reader is not read again any sooner.
WAIT_IS_OVER: Final = "no member whose filter selects it took it within the group's filter wait"
MEMBER_LEFT: Final = "the members whose filter selects it have left the group"

log = structlog.get_logger()


class Fate(Enum):
    """What becomes of one message."""

    DELIVERED = auto()
    FILTERED = auto()
    WAITS = auto()
    DEAD = auto()  # Its dead letter has been appended.


class DeadLetterSink(Protocol):
    """Appends dead letters. broker/produce/dead_letters.py implements it."""

    def append(self, group: str, stored_topic: str, record: bytes, cause: str) -> None:
        """Raises `Refused` if this replica may not write now."""
        ...


class SortedRead(NamedTuple):
    """The part of a read up to its first message that waits.

    `passed` has the messages that are delivered or dead. A balance counts both as read, and then
    subtracts the dead letters.
    """

    passed: GetResult
    delivered: list[bytes]


@final
class MessageSorter:
    """Sorts the messages of one pull, or of one try of a pop."""

    def __init__(
        self,
        group: GroupFilters,
        topic: str,
        *,
        own: Mapping[str, SubscriptionData],
        reader: FilterKey | VariantKey,
        sql: SqlFilters,
        dead_letters: DeadLetterSink,
        clock: Clock,
    ) -> None:
        """`topic` is what the request names, and `own` has the reader's filters by topic."""
        self._group = group
        self._topic = topic
        self._own = own
        self._reader = reader
        self._sql = sql
        self._dead_letters = dead_letters
        self._clock = clock
        self._work = 0

    def join_filters(self, queue: ReadQueue) -> Wanted:
        """Return a filter that selects whatever any filter of the group does."""
        if is_retry(queue.topic):
            return None
        others = (known.subscription for known in self._group.topics.get(queue.topic, {}).values())
        joined = frozenset[int]()
        for subscription in (self._own[queue.topic], *others):
            codes = codes_of(subscription)
            if codes is None:  # It is `*`, or SQL92.
                return None
            joined |= codes
        return joined

    def begin_read(self, queue: ReadQueue, offset: int) -> bool:
        """Return False if the message at this offset has just stopped this reader."""
        wait = self._group.waits.get(queue)
        if wait is None:
            return True
        now = self._clock.monotonic()
        is_stopped_reader = self._reader in wait.readers
        if not self._group.is_over(wait, now):
            is_same = is_stopped_reader and wait.offset == offset
            return not is_same or now >= wait.checked_at + RECHECK_S
        # A wait that is over stays so for the later messages, or each would stop the queue anew.
        # That ends when a member with other filters comes to the queue.
        if is_stopped_reader:
            wait.checked_at = now
        else:
            del self._group.waits[queue]
        return True

    def sort(self, queue: ReadQueue, got: GetResult) -> SortedRead:
        """Judge the records of a read, up to one that waits or up to a task step's work."""
        passed = []
        delivered = []
        next_offset = got.next_begin_offset
        self._work = 0
        for record in got.records:
            fate = Fate.WAITS if self._work > WORK_MAX else self.judge(queue, record)
            if fate is Fate.WAITS:
                next_offset = queue_offset_of(record)
                break
            if fate is not Fate.FILTERED:
                passed.append(record)
            if fate is Fate.DELIVERED:
                delivered.append(record)
        result = msgspec.structs.replace(
            got,
            status=GetStatus.NO_MATCHED_MESSAGE if got.records and not passed else got.status,
            next_begin_offset=next_offset,
            records=passed,
            count=len(passed),
            bytes=sum(map(len, passed)),
        )
        return SortedRead(result, delivered)

    def judge(self, queue: ReadQueue, record: bytes) -> Fate:
        """Decide about one message, by the table above."""
        now = self._clock.monotonic()
        offset = queue_offset_of(record)
        fate = self._choose_fate(queue, record, now)
        wait = self._group.waits.get(queue)
        if fate is Fate.WAITS:
            self._note_wait(queue, offset, now)
        elif wait is not None and offset >= wait.offset and not self._group.is_over(wait, now):
            del self._group.waits[queue]
        return fate

    def _choose_fate(self, queue: ReadQueue, record: bytes, now: float) -> Fate:
        properties = stored_properties(record)
        topic = self._topic
        if is_retry(topic):
            topic = (find_property(properties, b"RETRY_TOPIC") or b"").decode(errors="replace")
        own = self._own.get(topic)
        if own is not None and self._selects(own, properties):
            return Fate.DELIVERED
        others = self._group.topics.get(topic, {}).values()
        wanting = [known for known in others if self._selects(known.subscription, properties)]
        if any(known.is_awaited(now) for known in wanting):
            wait = self._group.waits.get(queue)
            if wait is None or not self._group.is_over(wait, now):
                return Fate.WAITS
            return self._make_dead_letter(queue, record, WAIT_IS_OVER)
        if queue.is_redelivery or is_retry(queue.topic):
            return self._make_dead_letter(queue, record, MEMBER_LEFT) if wanting else Fate.DELIVERED
        offset = queue_offset_of(record)
        if any(one.ends is None or offset < one.ends.get(queue.queue_id, 0) for one in wanting):
            return self._make_dead_letter(queue, record, MEMBER_LEFT)
        return Fate.FILTERED

    def _selects(self, subscription: SubscriptionData, properties: bytes) -> bool:
        if subscription.expression_type == TAG:
            tag = (find_property(properties, b"TAGS") or b"").decode(errors="replace")
            return codes_of(subscription) is None or tag in subscription.tags_set
        try:
            selector = self._sql.compile_selector(subscription.sub_string)
        except Refused:  # The requests of its member are refused, so it gets no message.
            return False
        self._work += work_of(selector, len(properties))
        return selector.matches(properties)

    def _make_dead_letter(self, queue: ReadQueue, record: bytes, cause: str) -> Fate:
        """Append the dead letter. On a slave or a full disk the message waits on instead."""
        group = self._group.config.group_name
        if queue.topic == dlq_topic(group):  # It is one already, and its copy would come next.
            return Fate.FILTERED
        try:
            self._dead_letters.append(group, queue.topic, record, cause)
        except Refused as refusal:
            log.debug("group.dead_letter_postponed", group=group, reason=refusal.remark)
            return Fate.WAITS
        return Fate.DEAD

    def _note_wait(self, queue: ReadQueue, offset: int, now: float) -> None:
        wait = self._group.waits.get(queue)
        if wait is None or (wait.offset != offset and not self._group.is_over(wait, now)):
            wait = self._group.waits[queue] = QueueWait(offset, since=now, checked_at=now)
        wait.checked_at = now
        wait.readers.add(self._reader)

"""Computes the balances of a group from its queues and the copies of its failed messages.

Lag, metrics and `group why` are computed from the balances.

A copy counts in the balance of its origin. The retry topic has a balance of its own too, which
shows its lag and its skipped messages.

A count is an *estimate* if it may be off, and `mark_estimates` notes by how many messages at most.
A dead letter counts until an operator sends it back; the offsets of `TOOL_GROUP` in the dead-letter
topic and `ReturnedLetters` record that.

A copy whose origin is not known belongs to the group's only topic. With several topics it is given
to the first, and the affected states of all are marked as estimates. A dead letter that retention
has deleted is always an estimate: it may have come from a topic that was deleted since. So are the
copies of a topic that was created again, until retention has removed the old one's messages.
"""

from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from typing import Final, NamedTuple, final

import structlog
import trio

from broker_trio.broker.balance.copies import NO_ORIGIN, CopyIndex
from broker_trio.broker.balance.letter_states import LetterStates
from broker_trio.broker.balance.queues import find_progress, queue_balance
from broker_trio.broker.balance.wanted import WantedMessages
from broker_trio.broker.consume.sessions import Sessions
from broker_trio.broker.groups.offsets import ConsumerOffsets
from broker_trio.broker.produce.delays import DelayedDelivery
from broker_trio.broker.tables.groups import BrokerGroups
from broker_trio.broker.tables.topics import BrokerTopics
from broker_trio.broker.timers.pending import OTHER_TOPICS
from broker_trio.broker.timers.service import TimerService
from broker_trio.model import names
from broker_trio.runtime.seams import Clock
from broker_trio.store.queues.consume_queue import ConsumeQueue
from broker_trio.store.store import Store
from broker_trio.wire.balance import STATES, Balance, add_up
from broker_trio.wire.dismissals import (
    subtract_runs,
)

INDEX_EVERY_S: Final = 10.0
READ_IN_A_ROUND: Final = 50_000  # records of one queue, so that no queue keeps the others waiting
READ_FOR_A_REQUEST: Final = 5_000  # records; a response with estimates is better than a late one
GROUPS_A_STEP: Final = 500
RETRYING_OR_DONE: Final = ("retrying", "done")
DEAD_OR_DONE: Final = ("dead", "done")

log = structlog.get_logger()


class TopicSheet(NamedTuple):
    """A group's balance in one topic: the total, and that of each queue that has had a message."""

    total: Balance
    queues: dict[int, Balance]


class TopicLag(NamedTuple):
    """The figures of a balance that lists show."""

    lag: int
    retry_leases: int


@dataclass(slots=True)
class GroupCopies:
    """The copies of a group's failed messages, by the topic that they came from."""

    retries: Counter[str] = field(default_factory=Counter)
    dead: Counter[str] = field(default_factory=Counter)
    dismissed: Counter[str] = field(default_factory=Counter)  # of `dead`
    dead_deleted: int = 0
    uncounted: int = 0  # an upper bound of further retries that wait for their delay
    unproven: int = 0  # retries that were skipped or missed, or passed without a recorded delivery


@final
class Balances:
    """Computes balances in one task step and without I/O.

    Its task keeps the index of copies current.
    """

    def __init__(
        self,
        *,
        store: Store,
        topics: BrokerTopics,
        groups: BrokerGroups,
        offsets: ConsumerOffsets,
        letters: LetterStates,
        sessions: Sessions,
        wanted: WantedMessages,
        schedule: DelayedDelivery,
        timers: TimerService,
        count_lite: Callable[[str, str], Balance | None],
        clock: Clock,
    ) -> None:
        self._store = store
        self._topics = topics
        self._groups = groups
        self._offsets = offsets
        self._letters = letters
        self.dismissals = letters.dismissals
        self._sessions = sessions
        self.wanted = wanted
        self._schedule = schedule
        self._timers = timers
        self._clock = clock
        self._index = CopyIndex(store)
        self._count_lite = count_lite

    def of_group(self, group: str, with_offsets: Sequence[str]) -> dict[str, TopicSheet]:
        """The balances in the topics that a group has offsets in or subscribes to, by topic.

        A topic that is known only as the origin of copies has a balance too, since its queues may
        be at other brokers.
        """
        online = self._sessions.consumer_group(group)
        subscribed = online.topics if online else ()
        topics = {*with_offsets, *subscribed}
        if self.wanted.wants_topic(group, retry_topic := names.retry_topic(group)):
            topics.add(retry_topic)
        sheets = {
            topic: self.of_topic(group, topic)
            for topic in sorted(topics)
            if self._has_balance(group, topic)
        }
        if self._may_have_copies(group, sheets):
            self._add_copies(sheets, self._count_copies(group, sheets))
            self._mark_recreated_topics(sheets)
        return sheets

    def of_topic(self, group: str, topic: str) -> TopicSheet:
        """The balance in a topic's queues alone, where failed messages count as done.

        Ordinarily it is the sum of the queues' balances. The special cases are:

        - The group has offsets, but all its members subscribe only to other topics (`has_left`):
          its unconsumed messages count as filtered out.
        - The group consumes the topic's lite topics: their balance stands in as that of queue 0.
        - A queue lies beyond the topic's read queues: what waits there is also `unreadable`.
        - The group broadcasts: its members keep their own offsets, so every message is `unknown`.
        """
        online = self._sessions.consumer_group(group)
        key = f"{topic}@{group}"
        has_left = key in self._offsets.table and self.wanted.has_left(group, topic)
        lite = self._count_lite(group, topic)
        queues = {} if lite is None else {0: lite}  # its figures are not known by queue
        for queue in self._store.queues.queues_of(topic) if lite is None else ():
            balance = queue_balance(
                self._offsets, group, queue, has_members=online is not None, has_left=has_left
            )
            if not self.wanted.is_readable(queue):
                balance.unreadable = balance.waiting
            queues[queue.queue_id] = balance
        total = add_up(topic, queues.values())
        total.has_left = has_left
        if self.wanted.is_broadcasting(group):
            queues = {}
            total = Balance(
                topic=topic, stored=total.stored, unknown=total.stored, estimated=frozenset(STATES)
            )
        tallies = self._offsets.tallies
        total.has_started = key in self._offsets.table or key in tallies.reads
        if reads := tallies.reads.get(key):
            deliveries = (one.delivered_at for one in reads.values())
            delivered_at = max((at for at in deliveries if at is not None), default=None)
            total.delivered_ago_ms = self._ago_ms(delivered_at)
        total.acknowledged_ago_ms = self._ago_ms(tallies.acknowledged_at.get(key))
        return TopicSheet(total, queues)

    def count_lag(self, group: str, topic: str) -> TopicLag:
        """Count the lag in a topic that the group wants, without the cost of a whole balance."""
        if not self._has_balance(group, topic):
            return TopicLag(0, 0)
        balance = self._count_lite(group, topic) or self._count_unconsumed(group, topic)
        return TopicLag(balance.lag, balance.retry_leases)

    def _count_unconsumed(self, group: str, topic: str) -> Balance:
        """Return a balance with only those figures from which the lag follows."""
        balance = Balance(topic=topic)
        for queue in self._store.queues.queues_of(topic):
            progress = find_progress(self._offsets, group, queue)
            balance.in_flight += progress.in_flight
            balance.retry_leases += progress.retry_leases
            if self.wanted.is_readable(queue):
                balance.waiting += progress.waiting
        return balance

    def _has_balance(self, group: str, topic: str) -> bool:
        return self._topics.get(topic) is not None or f"{topic}@{group}" in self._offsets.table

    def dead_waiting(self, group: str) -> int:
        """Count the group's stored dead letters that were neither sent back nor dismissed."""
        topic = names.dlq_topic(group)
        stored = self._count_stored(names.TOOL_GROUP, topic)
        return stored.total() - self._count_dismissed(topic).total()

    def _ago_ms(self, moment: float | None) -> int | None:
        return None if moment is None else int((self._clock.monotonic() - moment) * 1_000)

    # -- copies ----------------------------------------------------------------------------------

    def _list_delayed_offsets(self) -> Iterator[tuple[ConsumeQueue, range]]:
        """The delay levels, with the offsets of their undelivered messages."""
        queues = self._store.queues.queues_of(names.SCHEDULE_TOPIC)
        delivered = self._schedule.undelivered_from(durable=False) if queues else {}
        for queue in queues:
            begin = max(delivered.get(queue.queue_id + 1, 0), queue.min_offset)
            if begin < queue.max_offset:
                yield queue, range(begin, queue.max_offset)

    def _list_unconsumed_offsets(
        self, group: str, topic: str
    ) -> Iterator[tuple[ConsumeQueue, list[range]]]:
        """The queues of a topic in which messages wait for a group, with their offsets."""
        for queue in self._store.queues.queues_of(topic):
            if group == names.TOOL_GROUP and names.is_dlq(topic):
                runs = self._letters.list_dead(topic, queue.queue_id)
            else:
                runs = self._offsets.unconsumed(group, topic, queue.queue_id, queue.max_offset)
            stored = [range(max(begin, queue.min_offset), end) for begin, end in runs]
            if any(stored):
                yield queue, [offsets for offsets in stored if offsets]

    def _count_stored(self, group: str, topic: str) -> Counter[str]:
        return self._count_origins(self._list_unconsumed_offsets(group, topic))

    def _count_dismissed(self, topic: str) -> Counter[str]:
        """Count the stored dead letters that were dismissed, and not sent back since."""
        found = []
        for queue in self._store.queues.queues_of(topic):
            if dismissed := self.dismissals.runs(topic, queue.queue_id):
                dead = self._letters.list_dead(topic, queue.queue_id)
                waiting = subtract_runs(dead, dismissed)
                found.append((queue, [range(*run) for run in subtract_runs(dead, waiting)]))
        return self._count_origins(found)

    def _count_origins(self, stored: Iterable[tuple[ConsumeQueue, list[range]]]) -> Counter[str]:
        origins = Counter[str]()
        for queue, ranges in stored:
            for offsets in ranges:
                counts, unread = self._index.count(queue, queue.topic, offsets)
                origins.update(counts)
                origins[NO_ORIGIN] += unread
        return origins

    def _may_have_copies(self, group: str, sheets: dict[str, TopicSheet]) -> bool:
        """Whether any place that `_count_copies` examines is in use. For most groups none is."""
        queues_of = self._store.queues.queues_of
        retry_topic = names.retry_topic(group)
        return bool(
            queues_of(retry_topic)
            or queues_of(names.dlq_topic(group))
            or self._timers.tracker.pending.by_topic.get(retry_topic)
            or self._are_timers_uncounted()
            or any(self._list_delayed_offsets())
            or any(sheet.queues for topic, sheet in sheets.items() if names.is_retry(topic))
        )

    def _are_timers_uncounted(self) -> bool:
        """Whether some are unread, the tracker awaits its rebuild, or there are too many topics."""
        tracker = self._timers.tracker
        return bool(
            tracker.behind or tracker.is_stale or tracker.pending.by_topic.get(OTHER_TOPICS)
        )

    def _count_copies(self, group: str, sheets: dict[str, TopicSheet]) -> GroupCopies:
        """Count a group's pending retries and its dead letters by origin.

        A retry waits in the group's retry topic, in a delay level, as a timer, or in a pop retry
        topic. Timers are counted only by their target topic, so their origin is not known.
        """
        retry_topic = names.retry_topic(group)
        dlq_topic = names.dlq_topic(group)
        copies = GroupCopies(self._count_stored(group, retry_topic))
        for queue, offsets in self._list_delayed_offsets():
            counts, unread = self._index.count(queue, retry_topic, offsets)
            copies.retries.update(counts)
            copies.uncounted += unread
        copies.retries[NO_ORIGIN] += self._timers.tracker.pending.by_topic[retry_topic]
        if self._are_timers_uncounted():  # Any message may then be retrying.
            copies.uncounted += max(sum(sheet.total.stored for sheet in sheets.values()), 1)
        self._count_pop_retries(group, sheets, copies)
        for topic, sheet in sheets.items():
            if names.is_retry(topic):
                total = sheet.total
                copies.unproven += sum(total.skipped.values()) + total.unobserved + total.filtered
        copies.dead = self._count_stored(names.TOOL_GROUP, dlq_topic)
        if copies.dead:
            copies.dismissed = self._count_dismissed(dlq_topic)
        # Count the dead letters that retention deleted before they were sent back. That cannot be
        # done if the dead-letter topic itself was deleted, which also moves its first offset.
        if not self._store.queues.deletions.topics.get(dlq_topic):
            for queue in self._store.queues.queues_of(dlq_topic):
                sent_back = self._offsets.query(names.TOOL_GROUP, dlq_topic, queue.queue_id)
                copies.dead_deleted += max(queue.min_offset - max(sent_back, 0), 0)
        copies.dead[NO_ORIGIN] += copies.dead_deleted
        copies.retries = +copies.retries  # This drops the origins whose count is 0.
        copies.dead = +copies.dead
        return copies

    @staticmethod
    def _count_pop_retries(group: str, sheets: dict[str, TopicSheet], copies: GroupCopies) -> None:
        """Add the retries in the group's pop retry topics, which exist for each popped topic."""
        for topic in sheets:
            for name_of in (names.pop_retry_topic_v1, names.pop_retry_topic_v2):
                retries = sheets.get(name_of(group, topic))
                if retries is not None:
                    copies.retries[topic] += retries.total.lag

    @staticmethod
    def _add_copies(sheets: dict[str, TopicSheet], copies: GroupCopies) -> None:
        for origin in sorted({*copies.retries, *copies.dead} - {NO_ORIGIN} - sheets.keys()):
            sheets[origin] = TopicSheet(Balance(topic=origin, has_started=False), {})
        totals = [sheet.total for topic, sheet in sheets.items() if not names.is_retry(topic)]
        for total in totals:
            total.retry_copies = copies.retries[total.topic]
            total.dead = copies.dead[total.topic]
            total.dead_dismissed = copies.dismissed[total.topic]
            total.mark_estimates(RETRYING_OR_DONE, copies.uncounted)
            total.mark_estimates(["done"], copies.unproven)
            if len(totals) > 1:
                total.mark_estimates(RETRYING_OR_DONE, copies.retries[NO_ORIGIN])
                total.mark_estimates(DEAD_OR_DONE, copies.dead[NO_ORIGIN])
            else:
                total.mark_estimates(DEAD_OR_DONE, copies.dead_deleted)
        for first in totals[:1]:
            first.retry_copies += copies.retries[NO_ORIGIN]
            first.dead += copies.dead[NO_ORIGIN]
            first.dead_dismissed += copies.dismissed[NO_ORIGIN]
            first.dead_deleted = copies.dead_deleted

    def _mark_recreated_topics(self, sheets: dict[str, TopicSheet]) -> None:
        """Mark the copies of recreated topics as estimates: they may be of the deleted topic."""
        for topic, (total, _) in sheets.items():
            if topic in self._store.queues.deletions.topics:
                total.mark_estimates(RETRYING_OR_DONE, total.retry_copies)
                total.mark_estimates(DEAD_OR_DONE, total.dead - total.dead_deleted)

    # -- keeping the index current ---------------------------------------------------------------

    def _own_copies(self, group: str) -> Iterator[tuple[ConsumeQueue, int]]:
        """The queues with copies of one group, and the first offset that counts in each."""
        for queue, ranges in self._list_unconsumed_offsets(group, names.retry_topic(group)):
            yield queue, ranges[0].start
        for queue, ranges in self._list_unconsumed_offsets(
            names.TOOL_GROUP, names.dlq_topic(group)
        ):
            yield queue, ranges[0].start

    async def catch_up(self, group: str) -> None:
        """Read the newest copies before a group's balances are computed for a request."""
        await self.dismissals.catch_up()
        delayed = [(queue, offsets.start) for queue, offsets in self._list_delayed_offsets()]
        left = READ_FOR_A_REQUEST
        for queue, begin in (*self._own_copies(group), *delayed):
            left -= await self._read_copies(queue, begin, left)

    async def _read_copies(self, queue: ConsumeQueue, begin: int, records_max: int) -> int:
        try:
            return await self._index.catch_up(queue, begin, records_max)
        except OSError as error:  # the counts stay estimates, and the next round tries again
            log.warning("balance.not_read", topic=queue.topic, problem=str(error))
            return records_max

    async def index_all(self) -> None:
        """Read the new copies of all groups, and forget those that no longer count."""
        await self.dismissals.catch_up()
        wanted = [(queue, offsets.start) for queue, offsets in self._list_delayed_offsets()]
        for count, group in enumerate(list(self._groups.table), 1):
            wanted += self._own_copies(group)
            if count % GROUPS_A_STEP == 0:
                await trio.lowlevel.checkpoint()
        self._index.keep_only({(queue.topic, queue.queue_id) for queue, _ in wanted})
        for queue, begin in wanted:
            await self._read_copies(queue, begin, READ_IN_A_ROUND)

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Keep the index current for scrapes, which must not wait for the disk."""
        task_status.started()
        while True:
            await self.index_all()
            await trio.sleep(INDEX_EVERY_S)

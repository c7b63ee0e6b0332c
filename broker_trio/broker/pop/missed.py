"""Lets the pops of a group catch up with the messages that their tags have missed.

broker/groups/tags.py defines the terms. Under pop the cursor is the group's offset. A missed
message gets a reservation behind the cursor, like one that was popped in its time, and a queue
gives no new message to a pop whose tags have missed any.

A tag's stop may pass a message only when the message's reservation is confirmed. So a pop moves it
in `QueueReservations.tag_offsets`, and journal.py saves it with `save_tag_offsets` afterwards.

A reservation whose tag no member selects any more must not hold the queue or the log. It is *given
back*: its message is then missed like any other.
"""

from collections.abc import Mapping
from typing import Final, final

from broker_trio.broker.confirming import ChangeConfirmer
from broker_trio.broker.consume.filter_waits import ReadQueue
from broker_trio.broker.consume.group_tags import GroupTags, TagView, has_retries
from broker_trio.broker.consume.sessions import Sessions
from broker_trio.broker.consume.sorting import MessageSorter, join_codes
from broker_trio.broker.consume.sql_filters import SqlFilters, sql_of
from broker_trio.broker.groups.offsets import ConsumerOffsets
from broker_trio.broker.groups.tags import Tag
from broker_trio.broker.pop.reservations import QueueReservations
from broker_trio.broker.pop.waiting import Unfinished
from broker_trio.model.subscription import SubscriptionData
from broker_trio.remoting.dispatch import Session
from broker_trio.runtime.seams import Clock
from broker_trio.store.log.reader import GetResult
from broker_trio.wire.pop.headers import ANY_QUEUE
from broker_trio.wire.records.record import queue_offset_of

CAUGHT_UP: Final = 2**63 - 1  # in `tag_offsets`: the tag follows the cursor


@final
class PopTagPlanner:
    """Finds out what each try of a pop does with the tags of its group."""

    def __init__(
        self,
        *,
        tags: GroupTags,
        sessions: Sessions,
        offsets: ConsumerOffsets,
        confirmer: ChangeConfirmer,
        sql: SqlFilters,
        clock: Clock,
    ) -> None:
        self.tags = tags
        self.tallies = offsets.tallies
        self.confirmer = confirmer
        self._sessions = sessions
        self._sql = sql
        self._clock = clock

    def note_pop(
        self,
        session: Session,
        subscription: SubscriptionData,
        *,
        group: str,
        holder: str,
        from_first: bool,
    ) -> frozenset[Tag] | None:
        """Start a pop's tags and return them, as `GroupTags.find_own` does. Raises `Refused`."""
        if (expression := sql_of(subscription)) is not None:
            self._sql.compile_selector(expression)  # only to refuse a mistake in it
        channel = self._sessions.consumer_channel(group, holder)
        variant = channel.variant if channel else self._sessions.find_variant(group, session)
        if variant is not None:
            variant.pops = True
        own = self.tags.find_own(group, variant, subscription)
        if own is not None and not has_retries(group, subscription.topic):
            self.tags.start_own(group, subscription.topic, own, from_first=from_first)
            self.tags.note_member_read(group, variant, (subscription.topic, ANY_QUEUE), own)
        return own

    def plan(
        self, group: str, own: frozenset[Tag], queues: list[QueueReservations]
    ) -> dict[str, "PopTags"]:
        """Stop the tags that a pop passes. Return those of each topic in which they differ.

        Raises `Refused`, and `Unfinished` until the stops are durable.
        """
        planned: dict[str, PopTags] = {}
        for topic in dict.fromkeys(queue.topic for queue in queues):
            known = self.tags.table.find(group, topic)
            if known is not None and known.has_only(own):
                continue
            view = self.tags.view(group, topic, own, from_first=False)
            if view.tags.states:
                planned[topic] = PopTags(self, view, MessageSorter(view, self._sql, self._clock))
        for queue in queues if planned else ():
            if queue.topic in planned:
                planned[queue.topic].stop_passed(queue)
        for tags in planned.values():
            tags.require_confirmed()
        return planned


@final
class PopTags:
    """The tags of one try of a pop, in one stored topic."""

    def __init__(self, planner: PopTagPlanner, view: TagView, sorter: MessageSorter) -> None:
        self.view = view
        self.sorter = sorter
        self._tags = planner.tags
        self._tallies = planner.tallies
        self._confirmer = planner.confirmer

    def stop_passed(self, queue: QueueReservations) -> None:
        """Stop the tags that this pop does not select, at the cursor."""
        for tag in self.view.passed.intersection(queue.tag_offsets):
            queue.tag_offsets[tag] = min(queue.tag_offsets[tag], queue.cursor)
        self._tags.stop_passed(self.view, queue.queue_id, queue.cursor)
        if (wait := self.view.wait) is not None:  # Another member may have taken what waited.
            wait.note_read(ReadQueue(queue.topic, queue.queue_id), queue.cursor)
            if not queue.ready:
                wait.note_read(
                    ReadQueue(queue.topic, queue.queue_id, is_redelivery=True), CAUGHT_UP
                )
        if self.view.tags.start_by(self.view.selected, queue.queue_id, queue.cursor):
            self._tags.save(queue.key)

    def require_confirmed(self) -> None:
        """Raise `Unfinished` while a crash might undo a stop, and keep what this pop passes."""
        if self._tags.is_unconfirmed(self.view):
            raise Unfinished(self._confirm)

    async def _confirm(self) -> None:
        await self._confirmer.confirm_starts()

    def give_back(self, queue: QueueReservations, record: bytes) -> bool:
        """Let a reserved message be missed, and return whether its reservation may now be removed.

        It has to wait until its tags' stops are saved, or their latest messages would come again.
        """
        tags = self.sorter.matcher.find_tags(record)
        saved = self.view.tags.find_stops(queue.queue_id)
        if any(queue.tag_offsets.get(tag, 0) > saved[tag] for tag in tags):
            return False
        for tag in tags:
            queue.tag_offsets.pop(tag, None)
            if self.view.tags.states[tag].give_back(queue.queue_id, queue_offset_of(record)):
                self._tags.save_durably(queue.key)
        self.require_confirmed()
        self._tallies.note_given_back(queue.key, queue.queue_id)
        return True

    def find_stops(self, queue: QueueReservations) -> dict[Tag, int]:
        """Return how far the stopped tags have come, also where that is not saved yet."""
        saved = self.view.tags.find_stops(queue.queue_id)
        return {tag: max(stop, queue.tag_offsets.get(tag, 0)) for tag, stop in saved.items()}

    def list_behind(self, queue: QueueReservations) -> dict[Tag, int]:
        """Return the stops of this pop's tags that have not caught up."""
        stops = self.find_stops(queue).items()
        return {tag: at for tag, at in stops if tag in self.view.selected and at != CAUGHT_UP}

    def select_missed(
        self, queue: QueueReservations, behind: Mapping[Tag, int], got: GetResult
    ) -> GetResult:
        return self.sorter.matcher.select_missed(
            got,
            queue_id=queue.queue_id,
            wanted=frozenset(behind),
            stops=self.find_stops(queue),
            end=queue.cursor,
        )

    def advance(
        self, queue: QueueReservations, behind: Mapping[Tag, int], end: int, delivered: int
    ) -> None:
        """Note that the missed messages before `end` have reservations."""
        for tag, stop in behind.items():
            queue.tag_offsets[tag] = CAUGHT_UP if end >= queue.cursor else max(stop, end)
        read = range(min(behind.values()), end)
        self._tallies.note_caught_up(queue.key, queue.queue_id, read, delivered, join_codes(behind))


def save_tag_offsets(
    tags: GroupTags, queue: QueueReservations, confirmed: Mapping[Tag, int], cursor: int
) -> None:
    """Move the stops as far as a confirmed record, which had this cursor, has reservations."""
    known = tags.table.find(queue.group, queue.topic)
    for tag, offset in confirmed.items():
        state = None if known is None else known.states.get(tag)
        if state is None or queue.queue_id not in state.stops:
            queue.tag_offsets.pop(tag, None)
            continue
        reached = min(offset, queue.tag_offsets.get(tag, 0))  # It may have been stopped again.
        if reached == CAUGHT_UP and tags.may_rejoin(queue.group):
            del state.stops[queue.queue_id]
            del queue.tag_offsets[tag]
            tags.save_durably(queue.key)
        elif min(reached, cursor) > state.stops[queue.queue_id]:
            state.stops[queue.queue_id] = min(reached, cursor)
            tags.save(queue.key)

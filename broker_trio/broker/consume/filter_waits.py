"""Keeps a group whose members differ from skipping the messages that one of them wants.

The invariant: in a group with a *filter wait*, no pull or pop passes a message that a filter of the
group selects, unless it delivers it or has made it a dead letter.

    heartbeats, pops ─▶ FilterWaits ─▶ GroupFilters (known_filters.py) ─▶ MessageSorter (sorting.py)
                             └─▶ the group's attribute `DIFFERING_FILTERS`, saved and replicated

A group has a filter wait by its attribute `FILTER_WAIT`, or because a member asks for one in its
heartbeat. While its members agree, a read costs a look-up here and takes the usual path.

A broker that has just started, or has been promoted, may know only some members. The saved filters
stand in for the others until their heartbeats come.

Members with different topics skip nothing, but the queues that go to a member without their topic
are not read. Once the wait is over, the list of members therefore names only those with one set of
topics, and the sets take turns. The request for that list names no topic, so nothing finer works.
"""

from collections.abc import Callable, Iterator
from functools import partial
from typing import Final, final

import msgspec
import structlog

from broker_trio.broker.consume.known_filters import (
    GroupFilters,
    KnownFilter,
    QueueEnds,
    decode_filters,
    encode_filters,
)
from broker_trio.broker.consume.members import OnlineGroup
from broker_trio.broker.consume.sessions import Sessions
from broker_trio.broker.consume.sorting import DeadLetterSink, MessageSorter
from broker_trio.broker.consume.sql_filters import SqlFilters
from broker_trio.broker.consume.subscriptions import FilterKey, VariantKey, filter_key
from broker_trio.broker.groups.offsets import ConsumerOffsets
from broker_trio.broker.role import BrokerRole
from broker_trio.broker.tables.groups import BrokerGroups
from broker_trio.model.errors import Refused
from broker_trio.model.group import (
    DIFFERING_FILTERS,
    FILTER_WAIT_DEFAULT_S,
    SubscriptionGroupConfig,
    filter_wait_s,
)
from broker_trio.model.names import is_retry
from broker_trio.model.subscription import SubscriptionData
from broker_trio.remoting.dispatch import Session
from broker_trio.runtime.seams import Clock
from broker_trio.runtime.slices import Slices
from broker_trio.store.queues.queues import ConsumeQueues
from broker_trio.wire.bodies.heartbeat import CONSUME_POP
from broker_trio.wire.pop.bodies import PROXY_FILTER_CHARS_MAX
from broker_trio.wire.pop.handles import popped_topic

TURN_S: Final = 60  # three of the clients' rebalances
DIFFERING_CHARS_MAX: Final = 8 << 20  # of the differing filters of all groups
GROUPS_A_SLICE: Final = 100

log = structlog.get_logger()


@final
class FilterWaits:
    """The groups of one broker that have a filter wait. Each method is atomic."""

    def __init__(
        self,
        *,
        sessions: Sessions,
        groups: BrokerGroups,
        offsets: ConsumerOffsets,
        queues: ConsumeQueues,
        sql: SqlFilters,
        dead_letters: DeadLetterSink,
        role: BrokerRole,
        clock: Clock,
    ) -> None:
        self.on_recheck: list[Callable[[str, str], None]] = []  # with a group and a topic
        self._filters: dict[str, GroupFilters] = {}
        self._differing_chars = 0  # as last counted, and what has been added since
        self._sessions = sessions
        self._groups = groups
        self._offsets = offsets
        self._queues = queues
        self._sql = sql
        self._dead_letters = dead_letters
        self._role = role
        self._clock = clock
        sessions.on_change.append(self._follow_members)
        sessions.each_second.append(self._expire)

    # -- for pulls and pops -----------------------------------------------------------------------

    def find(self, config: SubscriptionGroupConfig) -> GroupFilters | None:
        """Return the group's filters, or None if it has no filter wait."""
        group = self._filters.get(config.group_name)
        if group is None:
            if not config.attributes or not self._choose_wait_s(config):
                return None
        elif group.config is config:
            return group
        self._follow_members(config.group_name)  # Its settings are new.
        return self._filters.get(config.group_name)

    def differs(self, config: SubscriptionGroupConfig, topic: str) -> bool:
        """Whether the reads of a topic need a sorter, whatever their filter."""
        group = self.find(config)
        if group is None or not group.differs:
            return False
        return is_retry(topic) or len(group.topics.get(topic, ())) > 1

    def note_pop(self, config: SubscriptionGroupConfig, subscription: SubscriptionData) -> None:
        """Record a pop's filter, of which a proxy's list of clients tells only later."""
        group = self.find(config)
        if group is None or is_retry(subscription.topic):
            return
        known = group.topics.get(subscription.topic, {})
        count = len(known)
        self._note(group, subscription)
        if len(known) > count:
            self._differing_chars += len(subscription.sub_string)
            self._save(group)

    def make_sorter(
        self, group: GroupFilters, session: Session, subscription: SubscriptionData
    ) -> MessageSorter | None:
        """Return a sorter for a read with this subscription, or None if it needs none.

        Raises `Refused` for a wrong expression, and for a read of the retry topic before the
        reader's heartbeat.
        """
        topic = subscription.topic
        if is_retry(topic):
            if not group.differs:
                return None
            variant = self._sessions.require_variant(group.config.group_name, session)
            own = {one.topic: one for one in variant.subscriptions}
            return self._build_sorter(group, topic, own, variant.key)
        known = group.topics.get(topic)
        key = filter_key(subscription)
        if known is None or (len(known) == 1 and key in known):
            return None
        if isinstance(key, str):
            self._sql.compile_selector(subscription.sub_string)  # only to refuse a mistake in it
        return self._build_sorter(group, topic, {topic: subscription}, key)

    def _build_sorter(
        self,
        group: GroupFilters,
        topic: str,
        own: dict[str, SubscriptionData],
        reader: FilterKey | VariantKey,
    ) -> MessageSorter:
        return MessageSorter(
            group,
            topic,
            own=own,
            reader=reader,
            sql=self._sql,
            dead_letters=self._dead_letters,
            clock=self._clock,
        )

    # -- following the members --------------------------------------------------------------------

    def _choose_wait_s(self, config: SubscriptionGroupConfig) -> int:
        """Return the group's filter wait, or 0 if it has none."""
        online = self._sessions.consumer_group(config.group_name)
        if online is not None and online.is_broadcasting:
            return 0
        chosen_s = filter_wait_s(config)
        if chosen_s is not None:
            return chosen_s
        # The member that has asked for it may have left, or may not have reached this broker yet.
        group = self._filters.get(config.group_name)
        differs = DIFFERING_FILTERS in config.attributes or (group is not None and group.differs)
        is_asked = online is not None and online.asks_for_filter_wait
        return FILTER_WAIT_DEFAULT_S if is_asked or differs else 0

    def _follow_members(self, name: str) -> None:
        """Bring a group's filters up to date with its settings and its members' heartbeats."""
        config = self._groups.get(name)
        online = self._sessions.consumer_group(name)
        wait_s = 0 if config is None else self._choose_wait_s(config)
        if config is None or not wait_s:
            self._forget(name, config, online)
            return
        group = self._filters.get(name)
        saved_before = None if group is None else group.config.attributes.get(DIFFERING_FILTERS)
        if group is None:
            group = self._filters[name] = GroupFilters(config, wait_s)
        group.config = config
        group.wait_s = wait_s
        # A slave awaits the saved filters for as long as its master does.
        if saved_before != config.attributes.get(DIFFERING_FILTERS) or not self._role.is_master():
            self._adopt_saved(group)
        now = self._clock.monotonic()
        named = {self._note(group, one) for one in _list_subscriptions(online)}
        group.release_unnamed(named, now)
        differed = group.differs
        group.expire(now, self._find_ends, partial(self._has_passed, name))
        self._compare_topics(group, online, now)
        if differed and not group.differs:
            group.waits.clear()
        self._save(group)
        if online is not None:
            online.filter_wait_s = wait_s
            online.waited_s = group.find_longest_wait_s(now)

    def _forget(
        self, name: str, config: SubscriptionGroupConfig | None, online: OnlineGroup | None
    ) -> None:
        self._filters.pop(name, None)
        if config is not None:
            self._put_saved(config, "")
        if online is not None:
            online.filter_wait_s = 0
            online.waited_s = None
            self._sessions.give_turn(online, None)

    def _note(self, group: GroupFilters, subscription: SubscriptionData) -> KnownFilter:
        has_room = self._differing_chars < DIFFERING_CHARS_MAX
        return group.note(subscription, self._clock.monotonic(), has_room=has_room)

    def _find_ends(self, topic: str) -> QueueEnds:
        queues = self._queues
        ids = (queue.queue_id for queue in queues.queues_of(topic))
        return {queue_id: queues.next_offset(topic, queue_id) for queue_id in ids}

    def _has_passed(self, group: str, topic: str, ends: QueueEnds) -> bool:
        for queue_id, end in ends.items():
            committed = self._offsets.query(group, topic, queue_id)
            if max(committed, self._queues.min_offset(topic, queue_id)) < end:
                return False
        return True

    def _compare_topics(self, group: GroupFilters, online: OnlineGroup | None, now: float) -> None:
        """Note whether the members' topics differ, and say whose turn it is after the wait."""
        topic_sets = set() if online is None else {key.topics for key in online.variants}
        group.topics_differ = len(topic_sets) > 1
        if online is None:
            group.unread_since = None
            return
        if not group.topics_differ or online.consume_type == CONSUME_POP:
            group.unread_since = None
        elif group.unread_since is None:
            group.unread_since = now
        turn = None
        if group.unread_since is not None and now - group.unread_since >= group.wait_s:
            # A set needs no turn if another one includes it. By the wall clock, all brokers agree.
            largest = [one for one in topic_sets if not any(one < other for other in topic_sets)]
            number = self._clock.wall_ms() // (TURN_S * 1_000)
            turn = sorted(largest, key=sorted)[number % len(largest)]
        self._sessions.give_turn(online, turn)

    def _expire(self) -> Slices[None]:
        """Let time pass for all groups, and have the pops try again that wait before a message."""
        chars = 0
        for count, name in enumerate(list(self._filters), 1):
            group = self._filters.get(name)
            if group is None:  # It was forgotten during a pause of this pass.
                continue
            if group.needs_clock:
                stopped_topics = {queue.topic for queue in group.waits}
                self._follow_members(name)
                chars += sum(len(one.sub_string) for one in group.list_differing())
                for topic in sorted(stopped_topics):
                    for recheck in self.on_recheck:
                        recheck(name, popped_topic(name, topic))
            elif not group.topics and self._sessions.consumer_group(name) is None:
                self._filters.pop(name, None)
            if group.needs_clock or count % GROUPS_A_SLICE == 0:
                yield
        self._differing_chars = chars

    # -- the saved filters ------------------------------------------------------------------------

    def _adopt_saved(self, group: GroupFilters) -> None:
        """Await the filters that the master has saved, as if their members had just left."""
        text = group.config.attributes.get(DIFFERING_FILTERS)
        if text is None:
            return
        try:
            subscriptions = decode_filters(text)
        except ValueError as error:
            log.warning("group.filters_unreadable", group=group.config.group_name, why=str(error))
            return
        for subscription in subscriptions:
            self._note(group, subscription)

    def _save(self, group: GroupFilters) -> None:
        group.config = self._put_saved(group.config, encode_filters(group.list_differing()))

    def _put_saved(self, config: SubscriptionGroupConfig, text: str) -> SubscriptionGroupConfig:
        """On the master, set or remove the attribute. Return the group's settings afterwards."""
        if config.attributes.get(DIFFERING_FILTERS, "") == text or not self._role.is_master():
            return config
        attributes = {**config.attributes, DIFFERING_FILTERS: text}
        if not text:
            del attributes[DIFFERING_FILTERS]
        changed = msgspec.structs.replace(config, attributes=attributes)
        try:
            self._groups.put(changed)
        except Refused as refusal:  # Its other attributes leave no room.
            log.warning("group.filters_not_saved", group=config.group_name, why=refusal.remark)
            return config
        return changed


def _list_subscriptions(online: OnlineGroup | None) -> Iterator[SubscriptionData]:
    """Yield the members' subscriptions. One that a proxy has shortened is known from its pops."""
    for variant in () if online is None else online.variants.values():
        for one in variant.subscriptions:
            is_shortened = variant.is_proxied and len(one.sub_string) >= PROXY_FILTER_CHARS_MAX
            if not is_retry(one.topic) and not is_shortened:
                yield one

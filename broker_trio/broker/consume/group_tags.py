"""Starts the tags of each group, and stops those that a read is about to pass.

The invariant: each tag of a group behaves as a group does. No pull or pop passes a message of a tag
that has started, unless it delivers the message or the tag has been stopped before it, durably.

    heartbeats, pulls, pops ─▶ GroupTags ─▶ TagView ─┬▶ tag_reads.py, for pulls ─┬▶ sorting.py
                                  │                  └▶ broker/pop/missed.py ────┘
                                  ▼
                        broker/groups/tags.py, which defines the terms

A tag starts when a heartbeat, a read or another broker first names it here. A group's first filter
in a topic starts with the group, and so does the first one after its tags were not known, as in a
store of Apache's broker. A broadcasting group has no tags, since its members keep the offsets.
"""

from collections.abc import Collection, Iterable
from typing import Final, NamedTuple, final

import structlog

from broker_trio.broker.consume.filter_waits import FilterWaits, GroupWait
from broker_trio.broker.consume.members import OnlineGroup
from broker_trio.broker.consume.sessions import Sessions
from broker_trio.broker.consume.subscriptions import Variant
from broker_trio.broker.groups.offsets import ConsumerOffsets
from broker_trio.broker.groups.tags import TOPIC_CHARS_MAX, Tag, TagState, TopicTags, split_filter
from broker_trio.broker.role import BrokerRole
from broker_trio.broker.tables.groups import TOOL_GROUPS
from broker_trio.model.codes import ResponseCode
from broker_trio.model.errors import Refused
from broker_trio.model.names import is_retry, retry_topic
from broker_trio.model.subscription import SubscriptionData
from broker_trio.remoting.rate_limited_log import LogLimit
from broker_trio.runtime.seams import Clock
from broker_trio.runtime.slices import Slices
from broker_trio.store.queues.queues import ConsumeQueues
from broker_trio.wire.bodies.group import StartedTag
from broker_trio.wire.pop.handles import popped_topic

CHARS_MAX: Final = 64 << 20  # of the tags of all groups
TOPIC_WEIGHT: Final = 200  # what a group's topic counts against that without its tags
SWEEP_S: Final = 60.0
SWEPT_A_SLICE: Final = 200

log = structlog.get_logger()


class TagView(NamedTuple):
    """What a reader does with each tag of its group in one topic."""

    key: str  # `topic@group`
    has_retries: bool  # The topic has the group's retries, and its tags are those of their topics.
    tags: TopicTags
    selected: frozenset[Tag]  # It delivers their messages.
    awaited: frozenset[Tag]  # It stops before their messages.
    passed: frozenset[Tag]  # It passes their messages, so these tags have to be stopped.
    wait: GroupWait | None


@final
class GroupTags:
    """The tags of the groups of one broker. Each method is atomic."""

    def __init__(
        self,
        *,
        sessions: Sessions,
        offsets: ConsumerOffsets,
        waits: FilterWaits,
        queues: ConsumeQueues,
        role: BrokerRole,
        clock: Clock,
    ) -> None:
        self.table = offsets.tags
        self._sessions = sessions
        self._offsets = offsets
        self._waits = waits
        self._queues = queues
        self._role = role
        self._clock = clock
        self._chars = 0  # as last counted, and what has been added since
        self._swept_at = clock.monotonic()
        self._refusal_log = LogLimit()
        sessions.on_change.append(self._follow_members)
        sessions.each_second.append(self._sweep)

    def has_tags(self, group: str) -> bool:
        """Return False for tools, which read where they like, and for a group that broadcasts."""
        online = self._sessions.consumer_group(group)
        return group not in TOOL_GROUPS and (online is None or not online.is_broadcasting)

    # -- for pulls and pops -----------------------------------------------------------------------

    def find_own(
        self, group: str, variant: Variant | None, subscription: SubscriptionData
    ) -> frozenset[Tag] | None:
        """Return the tags that a read selects, or None if it neither starts nor stops any.

        In the retry topic those are the tags of the reader's heartbeat. No client drops a retry, so
        a reader whose tags are not known may have all retries.
        """
        if not self.has_tags(group):
            return None
        if subscription.topic != retry_topic(group):
            return frozenset(split_filter(subscription))
        return None if variant is None or variant.is_vague else variant.tags

    def view(self, group: str, topic: str, own: frozenset[Tag], *, from_first: bool) -> TagView:
        """Start the tags of a reader's filter if they are new. Raises `Refused` at a limit."""
        tags = self._find_or_add(group, topic)
        if has_retries(group, topic):
            self._copy_to_retries(group, topic, tags, own)
        else:
            self._start_members(group, topic)
            self._start(group, topic, own, from_first=from_first)
        return self.compare(group, topic, own)

    def start_own(self, group: str, topic: str, own: frozenset[Tag], *, from_first: bool) -> None:
        """Like `view`, for a read that comes later. It costs little if no tag is new."""
        tags = self.table.find(group, topic)
        if tags is None or not tags.states.keys() >= own:
            self.view(group, topic, own, from_first=from_first)

    def compare(self, group: str, topic: str, own: frozenset[Tag]) -> TagView:
        """Like `view`, for a topic that has tags, and without starting any."""
        tags = self.table.groups[group][topic]
        wait = self._waits.find(group)
        selected = frozenset(tag for tag in tags.states if tag.is_within(own))
        others = tags.states.keys() - selected
        awaited = frozenset(tag for tag in others if wait is not None and tag.is_within(wait.tags))
        key = f"{topic}@{group}"
        passed = frozenset(others - awaited)
        return TagView(key, has_retries(group, topic), tags, selected, awaited, passed, wait)

    def stop_passed(self, view: TagView, queue_id: int, offset: int) -> TagView:
        """Stop the tags that a read from this offset passes, and return the view for that read.

        Its response must wait while `is_unconfirmed`. A slave cannot stop a tag for good, since the
        master's table replaces its own. So it passes only tags that the master has stopped and
        that no member selects: the master may have let any other one catch up meanwhile.
        """
        if self._role.is_master() or self._role.leads:
            if view.tags.stop(view.passed, queue_id, offset):
                self.save_durably(view.key)
            topic, _, group = view.key.rpartition("@")
            self._offsets.pass_deleted_stops(group, topic, queue_id, offset)
            return view
        states = (view.tags.states[tag] for tag in view.passed)
        unsafe = {one.tag for one in states if one.is_selected or queue_id not in one.stops}
        return view._replace(awaited=view.awaited | unsafe, passed=view.passed - unsafe)

    def is_unconfirmed(self, view: TagView) -> bool:
        """Whether a crash might still undo a stop, which `ChangeConfirmer.confirm_starts` ends."""
        return bool(view.passed) and view.key in self._offsets.stored.new_starts.numbers

    def note_member_read(
        self, group: str, variant: Variant | None, queue: tuple[str, int], own: frozenset[Tag]
    ) -> None:
        """Learn from a read what a vague member selects. `queue` is a topic and a queue id."""
        if variant is not None and variant.is_vague and variant.read_tags.get(queue) != own:
            variant.read_tags[queue] = own
            self._follow_members(group)

    def may_rejoin(self, group: str) -> bool:
        """Whether a tag that has caught up should follow the group's offset again.

        While the members differ it would soon be stopped anew, and each stop waits for the disk.
        """
        return self._waits.find(group) is None and self._role.is_master()

    def save(self, key: str) -> None:
        """Note a change whose loss would only repeat messages."""
        if key in self._offsets.table:
            self._offsets.stored.touch(key)

    def save_durably(self, key: str) -> None:
        """Note a change whose loss would skip messages, like that of a group's start."""
        self.table.revise(key.rpartition("@")[2])
        self.save(key)
        if key in self._offsets.table and (self._role.is_master() or self._role.leads):
            self._offsets.stored.note_start(key)

    # -- starting tags ----------------------------------------------------------------------------

    def adopt(self, group: str, topic: str, reported: list[StartedTag]) -> None:
        """Start the tags that another broker has for a group with offsets here."""
        if f"{topic}@{group}" not in self._offsets.table or not self._role.is_master():
            return
        try:
            for from_first in (True, False):
                named = {
                    Tag(topic, one.kind, one.expression)
                    for one in reported
                    if one.is_from_first == from_first
                }
                self._start(group, topic, named, from_first=from_first)
        except Refused as refusal:
            self._warn_of_refusal(group, refusal)

    def _warn_of_refusal(self, group: str, refusal: Refused) -> None:
        if self._refusal_log.skipped_before(self._clock.monotonic()) is not None:
            log.warning("group.tags_refused", group=group, reason=refusal.remark)

    def _find_or_add(self, group: str, topic: str) -> TopicTags:
        tags = self.table.find(group, topic)
        if tags is None:
            self._take_room(group, TOPIC_WEIGHT)
            tags = TopicTags()
            self.table.put(f"{topic}@{group}", tags)
        tags.is_used = True
        return tags

    def _start_members(self, group: str, topic: str) -> None:
        online = self._sessions.consumer_group(group)
        for variant in () if online is None else online.variants.values():
            self._start_variant(group, topic, variant)

    def _start_variant(self, group: str, topic: str, variant: Variant) -> None:
        named = variant.tags_by_topic.get(topic, ())
        self._start(group, topic, named, from_first=variant.starts_at_first)

    def _start(self, group: str, topic: str, named: Collection[Tag], *, from_first: bool) -> None:
        """Add those of a filter's tags that are new. Raises `Refused`."""
        tags = self._find_or_add(group, topic)
        new = sorted(tag for tag in named if tag not in tags.states)
        if not new:
            return
        if tags.states:
            stored = {
                queue.queue_id: range(
                    queue.min_offset, self._queues.next_offset(topic, queue.queue_id)
                )
                for queue in self._queues.queues_of(topic)
            }
            states = [tags.plan_state(tag, stored, from_first=from_first) for tag in new]
        else:
            states = [TagState(tag) for tag in new]
        self._add_states(group, topic, states, kept=named)

    def _copy_to_retries(
        self, group: str, topic: str, tags: TopicTags, own: frozenset[Tag]
    ) -> None:
        """Give a retry topic the tags of the topics that its messages come from, once they differ.

        Until then every retry is delivered, and nothing has to be saved.
        """
        origin = popped_topic(group, topic)
        known = [
            state
            for name, one in self.table.groups[group].items()
            if not has_retries(group, name) and origin in {name, topic}
            for state in one.states.values()
        ]
        if tags.states or not all(state.tag.is_within(own) for state in known):
            new = [
                TagState(one.tag, one.is_selected) for one in known if one.tag not in tags.states
            ]
            if new:
                self._add_states(group, topic, new, kept={state.tag for state in known})

    def _add_states(
        self, group: str, topic: str, states: list[TagState], *, kept: Collection[Tag]
    ) -> None:
        tags = self._find_or_add(group, topic)
        weight = sum(state.weight for state in states)
        self._take_room(group, weight)
        forgotten = tags.make_room(weight, kept)
        if forgotten is None:
            self._chars -= weight
            raise Refused(
                ResponseCode.SYSTEM_BUSY,
                f"the filters that the members of group {group} have for {topic} take more than "
                f"{TOPIC_CHARS_MAX} characters (TOPIC_CHARS_MAX): use fewer or shorter ones",
            )
        if forgotten:
            self._count_forgotten(group, topic, tags, forgotten)
        tags.states.update((state.tag, state) for state in states)
        self.save_durably(f"{topic}@{group}")

    def _take_room(self, group: str, weight: int) -> None:
        if self._chars + weight > CHARS_MAX:
            raise Refused(
                ResponseCode.SYSTEM_BUSY,
                f"group {group}: the filters of all groups take {self._chars} characters, limit "
                f"{CHARS_MAX} (CHARS_MAX of tags): delete the groups that are no longer used",
            )
        self._chars += weight

    def _count_forgotten(
        self, group: str, topic: str, tags: TopicTags, forgotten: list[TagState]
    ) -> None:
        """Count what forgotten tags may have missed as expired: nobody can catch up with it."""
        for queue_id, offset in self._offsets.queues(group, topic).items():
            stop = min(state.stops.get(queue_id, offset) for state in forgotten)
            tags.count_expired(queue_id, max(offset - stop, 0))
        log.warning("group.tags_forgotten", group=group, topic=topic, count=len(forgotten))

    # -- following the members --------------------------------------------------------------------

    def _follow_members(self, group: str) -> None:
        """Start the tags of a group's heartbeats, and note which tags its members select."""
        online = self._sessions.consumer_group(group)
        if online is None or not self.has_tags(group):
            return
        try:
            for variant in online.variants.values():
                for topic in variant.tags_by_topic:
                    self._start_variant(group, topic, variant)
        except Refused as refusal:  # The member's reads are refused for the same reason.
            self._warn_of_refusal(group, refusal)
        selected = set[Tag]().union(*_list_selected(online))
        for topic, tags in self.table.groups.get(group, {}).items():
            for state in tags.states.values():
                is_selected = state.tag.is_within(selected)
                # Only the master's word counts that a tag is not selected: see `stop_passed`.
                if is_selected != state.is_selected and (is_selected or self._role.is_master()):
                    state.is_selected = is_selected
                    self.table.revise(group)
                    self.save(f"{topic}@{group}")

    def _sweep(self) -> Slices[None]:
        """Forget the tags of readers that have left without an offset, and weigh the others."""
        now = self._clock.monotonic()
        if now < self._swept_at + SWEEP_S:
            return
        self._swept_at = now
        chars = 0
        for count, (group, topic, tags) in enumerate(self.table.items(), 1):
            key = f"{topic}@{group}"
            tags.forget_closed_readers()
            if tags.is_used or tags.readers or key in self._offsets.table:
                chars += TOPIC_WEIGHT + tags.weight
            else:
                self.table.put(key, None)
            tags.is_used = False
            if count % SWEPT_A_SLICE == 0:
                yield
        self._chars = chars


def has_retries(group: str, topic: str) -> bool:
    """Whether a topic has the group's retries, and not those of a group that it only watches."""
    return is_retry(topic) and (topic == retry_topic(group) or popped_topic(group, topic) != topic)


def _list_selected(online: OnlineGroup) -> Iterable[frozenset[Tag]]:
    for variant in online.variants.values():
        yield variant.tags
        yield from variant.read_tags.values()

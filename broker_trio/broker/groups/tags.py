"""Keeps how far each tag of a group has come in a topic's queues. No I/O.

A group has one offset in a queue, which passes the messages that the reader's filter rejects. So a
tag that the reader does not select gets an offset of its own first, and is *stopped* there. Its
messages between that offset and the group's are *missed*. A reader that selects the tag again
catches up: it gets the missed messages from the log, before any later one.

    offset        0 1 2 3 4 5 6 7 8 9
    tag           a b a b a b a b a b
                        │       │
                        │       the group's offset, which the tag `a` follows
                        the offset of the stopped tag `b`: 3 and 5 are missed

`*` and an SQL92 expression each count as one tag, so several tags may select a message. It is not
missed if one of them has had it, which is so from that tag's start up to its offset.

broker/consume/tag_reads.py moves these offsets for pulls, and broker/pop/missed.py for pops. They
are saved and replicated with the group's offsets (table.py), so both are always of one moment.
"""

from collections import deque
from collections.abc import Collection, Iterable, Iterator, Mapping
from copy import deepcopy
from dataclasses import dataclass, field
from typing import Annotated, Final, NamedTuple, Protocol, final

import msgspec

from broker_trio.model.subscription import ALL, TAG, SubscriptionData

SEPARATE_MAX: Final = 100  # A filter with more tags counts as one tag.
UNSELECTED_MAX: Final = 128  # tags of one topic
EXPRESSIONS_MAX: Final = 16  # SQL92 among those; each is tried on every missed message
GIVEN_BACK_MAX: Final = 256  # single messages of a tag in one queue
TOPIC_CHARS_MAX: Final = 200_000  # of a group's tags in one topic, as `TagState.weight` estimates

Offset = Annotated[int, msgspec.Meta(ge=0, le=2**63 - 1)]


class Tag(NamedTuple):
    """One tag of a topic, or an expression that counts as one."""

    topic: str
    kind: str
    expression: str

    def is_within(self, tags: Collection["Tag"]) -> bool:
        """Whether a filter with these tags selects this one."""
        return self in tags or name_all(self.topic) in tags


def name_all(topic: str) -> Tag:
    return Tag(topic, TAG, ALL)


def split_filter(subscription: SubscriptionData) -> list[Tag]:
    """Return the tags of a filter, in an order that does not depend on the process."""
    topic = subscription.topic
    if subscription.expression_type != TAG:
        return [Tag(topic, subscription.expression_type, subscription.sub_string)]
    names = sorted(subscription.tags_set)
    if not names or subscription.sub_string in {"", ALL}:
        return [name_all(topic)]
    # Beside other tags, `*` is a tag like any other.
    if len(names) > SEPARATE_MAX or ALL in names:
        return [Tag(topic, TAG, "||".join(names))]
    return [Tag(topic, TAG, name) for name in names]


class GivenBack(NamedTuple):
    """Between a tag's stop and `end`, it has missed only these messages, which were popped."""

    end: Offset
    offsets: tuple[Offset, ...]


class TagState(msgspec.Struct, array_like=True, omit_defaults=True):
    """The offsets of one tag, by queue id. It is stored as an array: new fields go at the end."""

    tag: Tag
    is_selected: bool = False  # by a member, when the group last had members
    starts: dict[int, Offset] = {}  # 0 in other queues
    stops: dict[int, Offset] = {}  # In other queues the tag follows the group's offset.
    given_back: dict[int, GivenBack] = {}

    @property
    def weight(self) -> int:
        """About how many characters it takes when it is saved."""
        offsets = len(self.starts) + len(self.stops)
        offsets += sum(len(one.offsets) for one in self.given_back.values())
        return 30 + len(self.tag.topic) + len(self.tag.expression) + 20 * offsets

    def has_had(self, queue_id: int, offset: int, stop: int) -> bool:
        """Whether the tag has got a message that it selects, if it has come as far as `stop`."""
        if offset < stop:
            return offset >= self.starts.get(queue_id, 0)
        given = self.given_back.get(queue_id)
        return given is not None and offset < given.end and offset not in given.offsets

    def give_back(self, queue_id: int, offset: int) -> bool:
        """Let a stopped tag miss one earlier message. Return whether that is new."""
        stop = self.stops[queue_id]
        if offset >= stop and not self.has_had(queue_id, offset, stop):
            return False
        end, offsets = self.given_back.get(queue_id, (stop, ()))
        *kept, last = sorted({offset, *(one for one in offsets if one >= stop)})
        if len(kept) < GIVEN_BACK_MAX:
            self.given_back[queue_id] = GivenBack(max(end, stop), (*kept, last))
        else:  # From the last one on, all messages come again.
            self.given_back[queue_id] = GivenBack(last, tuple(kept))
        self.stops[queue_id] = min(stop, offset)
        return True


class SavedTags(msgspec.Struct, array_like=True, omit_defaults=True):
    """What is stored of `TopicTags`."""

    states: list[TagState] = []
    expired: dict[int, Offset] = {}


class ReaderConnection(Protocol):
    """The connection of a reader. `Session` of remoting/dispatch.py implements it."""

    @property
    def id(self) -> int: ...

    @property
    def closed(self) -> bool: ...


@dataclass(slots=True, eq=False)
class TagReader:
    """What one connection has pulled from a queue without a gap, and with one filter."""

    session: ReaderConnection
    filter_hash: int
    tags: frozenset[Tag]
    begin: int
    end: int
    unsorted_at: int = -1  # the group's revision (`TagTable`) at which its pulls needed no sorting
    has_no_stops: bool = False  # Its commits concerned no stopped tag at that revision.
    caught_up_to: int = 0  # Its commits below this offset are those of catching up.
    is_seeking: bool = False  # It began before its tags' stops, so it wants messages once more.
    rejoins_at: int | None = None  # the queue's end when it met a stopped tag of its own
    missed: deque[int] = field(default_factory=deque)  # delivered to it, and not committed yet


@final
class TopicTags:
    """The tags of one group in one topic. In a retry topic they are those of all its topics."""

    __slots__ = ("expired", "is_used", "readers", "states")

    def __init__(self, saved: SavedTags | None = None) -> None:
        self.states = {state.tag: state for state in saved.states} if saved else {}
        self.expired = saved.expired if saved else {}  # missed messages, by queue id
        self.readers: dict[int, dict[int, TagReader]] = {}  # by queue and connection; not saved
        self.is_used = True

    def to_saved(self) -> SavedTags:
        return SavedTags(list(self.states.values()), self.expired)

    @property
    def weight(self) -> int:
        return sum(state.weight for state in self.states.values())

    def has_only(self, tags: frozenset[Tag]) -> bool:
        """Whether these are all the tags, and none of them is stopped."""
        states = self.states
        return states.keys() == tags and not any(state.stops for state in states.values())

    def forget_closed_readers(self) -> None:
        for queue_id, readers in list(self.readers.items()):
            for number in [number for number, one in readers.items() if one.session.closed]:
                del readers[number]
            if not readers:
                del self.readers[queue_id]

    def plan_state(self, tag: Tag, queues: Mapping[int, range], *, from_first: bool) -> TagState:
        """Return the state of a tag that is selected for the first time.

        `queues` has the offsets of the stored messages. If the group has selected `*` before, the
        tag is new only by name, and has come as far as `*`.
        """
        everything = self.states.get(name_all(tag.topic))
        if from_first and (everything is None or everything.starts):
            return TagState(tag, stops={number: one.start for number, one in queues.items() if one})
        if everything is not None:
            return msgspec.structs.replace(deepcopy(everything), tag=tag, is_selected=False)
        return TagState(tag, starts={number: one.stop for number, one in queues.items() if one})

    def make_room(self, weight: int, kept: Collection[Tag]) -> list[TagState] | None:
        """Forget the oldest tags that no member selects, and return them; None if that fails."""
        unused = [
            one for one in self.states.values() if not one.is_selected and one.tag not in kept
        ]
        forgotten = [one for one in unused if one.tag.kind != TAG][:-EXPRESSIONS_MAX]
        excess = self.weight + weight - TOPIC_CHARS_MAX - sum(one.weight for one in forgotten)
        for state in unused:
            is_too_much = excess > 0 or len(unused) - len(forgotten) > UNSELECTED_MAX
            if is_too_much and state not in forgotten:
                forgotten.append(state)
                excess -= state.weight
        if excess > 0:
            return None
        for state in forgotten:
            del self.states[state.tag]
        return forgotten

    def share(self, tags: Iterable[Tag]) -> frozenset[Tag]:
        """Return known tags as the objects kept here, so that a reader's copy takes no memory."""
        return frozenset(self.states[tag].tag for tag in tags)

    def stop(self, tags: Iterable[Tag], queue_id: int, offset: int) -> bool:
        """Stop the tags at this offset, unless they stopped earlier. Return whether any did now."""
        has_changed = False
        for tag in tags:
            state = self.states[tag]
            if state.stops.get(queue_id, offset + 1) > offset:
                state.stops[queue_id] = offset
                has_changed = True
            given = state.given_back.get(queue_id)
            if given is not None and given.end > offset:  # The group has gone back.
                earlier = tuple(one for one in given.offsets if one < offset)
                state.given_back[queue_id] = GivenBack(offset, earlier)
                has_changed = True
        return has_changed

    def start_by(self, tags: Iterable[Tag], queue_id: int, offset: int) -> bool:
        """Note that the tags get the group's backlog from this offset. Return whether it is new."""
        late = [tag for tag in tags if self.states[tag].starts.get(queue_id, 0) > max(offset, 0)]
        for tag in late:
            self.states[tag].starts[queue_id] = max(offset, 0)
        return bool(late)

    def find_stops(self, queue_id: int) -> dict[Tag, int]:
        states = self.states.values()
        return {state.tag: state.stops[queue_id] for state in states if queue_id in state.stops}

    def find_selected_stop(self, queue_id: int) -> int | None:
        """Return the offset from which the group's members have to catch up, if they have to."""
        lowest = None
        for state in self.states.values():
            if state.is_selected and queue_id in state.stops:
                offset = state.stops[queue_id]
                lowest = offset if lowest is None else min(offset, lowest)
        return lowest

    def reset(self, queue_id: int, offset: int) -> None:
        """Follow an operator's reset. A tag that no member selects keeps what it has missed."""
        self.readers.pop(queue_id, None)
        for state in self.states.values():
            if state.is_selected or state.stops.get(queue_id, offset) >= offset:
                state.stops.pop(queue_id, None)

    def clamp(self, queue_id: int, end: int) -> bool:
        """Lower the offsets beyond the end of a queue that was cut. Return whether there were."""
        readers = self.readers.get(queue_id, {})
        for number in [number for number, one in readers.items() if one.end > end]:
            del readers[number]
        has_changed = False
        for state in self.states.values():
            for offsets in (state.starts, state.stops):
                if offsets.get(queue_id, 0) > end:
                    offsets[queue_id] = end
                    has_changed = True
        return has_changed

    def pass_deleted(self, queue_id: int, end: int, count: int) -> None:
        """Move the stops to where the queue will begin, and count the messages that they lose."""
        for state in self.states.values():
            if state.stops.get(queue_id, end) < end:
                state.stops[queue_id] = end
        self.count_expired(queue_id, count)

    def count_expired(self, queue_id: int, count: int) -> None:
        if count:
            self.expired[queue_id] = self.expired.get(queue_id, 0) + count


@final
class TagTable:
    """The tags of all groups, by group and topic. Only those with offsets are saved.

    A group's *revision* changes whenever one of its reads may have to be sorted differently.
    """

    def __init__(self) -> None:
        self.groups: dict[str, dict[str, TopicTags]] = {}
        self.revisions: dict[str, int] = {}

    def revise(self, group: str) -> None:
        if group in self.revisions:
            self.revisions[group] += 1

    def find(self, group: str, topic: str) -> TopicTags | None:
        topics = self.groups.get(group)
        return None if topics is None else topics.get(topic)

    def find_reader(
        self, session_id: int, group: str, topic: str, queue_id: int
    ) -> TagReader | None:
        try:
            return self.groups[group][topic].readers[queue_id][session_id]
        except KeyError:
            return None

    def find_by_key(self, key: str) -> TopicTags | None:
        topic, _, group = key.rpartition("@")
        return self.find(group, topic)

    def put(self, key: str, tags: TopicTags | None) -> None:
        """Set the tags of `topic@group`, or forget them."""
        topic, _, group = key.rpartition("@")
        if tags is not None:
            self.groups.setdefault(group, {})[topic] = tags
            self.revisions.setdefault(group, 0)
        elif self.groups.get(group, {}).pop(topic, None) is not None and not self.groups[group]:
            self.forget_group(group)

    def forget_group(self, group: str) -> None:
        self.groups.pop(group, None)
        self.revisions.pop(group, None)

    def items(self) -> Iterator[tuple[str, str, TopicTags]]:
        """Yield (group, topic, tags). The caller may wait and change the table in between."""
        for group in list(self.groups):
            for topic, tags in list(self.groups.get(group, {}).items()):
                if self.find(group, topic) is tags:
                    yield group, topic, tags

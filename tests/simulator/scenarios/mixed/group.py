"""Models one consumer group: the messages that it must get, and the deviations that are allowed.

A mixed run keeps a `ModelGroup` for each group, independently of the brokers, and its checks
compare the two. After its delivery, a message moves between these states:

    delivered ──▶ secured      its commit is saved and replicated: no fault may bring it back
        │            ▲
        │            └──────── the cluster is calm, and the group has caught up
        ▼                          │
    a disturbance ──▶ exposed ─────┘    it may come again, and may be counted as an estimate

A *group's allowance* is a deviation that docs/operating/promises.md permits after a disturbance.
For example, a message that was handled just before its consumer crashed may be delivered again.

Fields that end in `_s` hold virtual times. A lite topic can expire, and only lite groups read it by
name. A *clone* copies another group's offsets.
"""

from collections import Counter
from collections.abc import Iterable
from dataclasses import dataclass, field
from math import inf
from typing import Final, NamedTuple

import trio

from tests.simulator.scenarios.mixed.steps import EVERY_TAG, ConsumerKind, Handling

SECURE_S: Final = 12.0  # clients commit every 5 s, and brokers save every 5 s
AFTERMATH_S: Final = 10.0  # after a disturbance, until clients have connected again
HELD_S: Final = 30.0  # a broker may hold the request of a member that is gone
ATTEMPTS_MAX: Final = 3  # of a send


class StoredCopy(NamedTuple):
    """A record in a queue. A message has several if its producer or a fault repeated it."""

    broker: str
    queue_id: int
    offset: int
    name: str


@dataclass(slots=True)
class ModelMessage:
    """A message, whose body is its name. No consumer can get it before `due_s`."""

    name: str
    tag: str
    handling: Handling
    due_s: float
    may_arrive: bool = True  # not so in a transaction that is not committed
    is_acknowledged: bool = False
    is_deleted: bool = False
    lite_topic: str | None = None
    has_expired: bool = False  # with its lite topic; plain groups still find it in the parent
    follows: tuple[str, ...] = ()  # the messages of its lite topic that were acknowledged before
    acknowledged_s: float = inf
    broker: str | None = None  # that has acknowledged it, if a receipt says so
    attempts: int = ATTEMPTS_MAX
    is_stored_once: bool = False  # by each broker, however often its send is repeated
    position: StoredCopy | None = None  # from the receipt, unless the message was delayed
    # The durability mode allows its loss; if it is stored, it is still owed.
    may_be_lost: bool = False
    must_be_gone: bool = False  # the deletion of its topic was confirmed

    def acknowledge(self) -> None:
        self.is_acknowledged = True
        self.acknowledged_s = trio.current_time()


@dataclass(slots=True)
class ModelGroup:
    """A group, with the kind and the filter of its latest member. Sets hold names of messages."""

    name: str
    kind: ConsumerKind
    tag: str
    messages: dict[str, ModelMessage]

    # ---- what it is owed
    has_started: bool = False  # it has chosen its first offsets, so new messages become debts
    has_all_offsets: bool = False
    """Whether it has an offset in every queue for certain, so that a clone copies them all."""
    lacks_offsets_until_s: float = 0.0
    """After its topic was recreated: until when only its members may know the group's offsets."""
    successes: int = 0
    delivered: trio.Event = field(default_factory=trio.Event)
    debts: dict[str, ModelMessage] = field(default_factory=dict)
    started_tags: set[str] = field(default_factory=set)  # Every broker has had a member with each.
    missed: dict[str, ModelMessage] = field(default_factory=dict)
    """Messages of those tags, which become debts when the group selects their tag again."""
    handled: set[str] = field(default_factory=set)
    handled_before_start: set[str] = field(default_factory=set)
    """Messages that were handled before the member reported that it had joined."""
    tried: set[str] = field(default_factory=set)  # delivered at least once
    filters_until_s: dict[str, float] = field(default_factory=dict)
    """The earlier filters, each with the time until which a broker may still apply it."""
    knows_new_broker: bool = False
    """Whether it has passed a check with a member since the second broker was added."""
    started_lite_topics: set[str] = field(default_factory=set)
    """Lite topics in which the group surely has an offset, and so a lag even without members."""
    overtaken: dict[str, str] = field(default_factory=dict)
    """The unhandled messages of which a successor in their lite topic was delivered."""

    # ---- dead letters
    returned: set[StoredCopy] = field(default_factory=set)
    """The dead letters that were sent back."""
    maybe_returned: int = 0
    """How many more dead letters may have been sent back, by commands that failed."""
    cured: set[str] = field(default_factory=set)  # sent back, after which handlers succeed
    deaths: Counter[str] = field(default_factory=Counter)  # crashes that each message has caused
    dead_copies: Counter[str] = field(default_factory=Counter)
    """The number of dead letters of each message. A send that was retried can leave several."""
    before_deletion: set[str] = field(default_factory=set)
    """Messages sent before the group's offsets were last deleted. Their dead letters remain."""
    dismissed: set[tuple[str, int]] = field(default_factory=set)  # by broker and offset
    maybe_dismissed: set[tuple[str, int]] = field(default_factory=set)

    # ---- confirmed changes
    is_paused: bool = False
    before_pause: set[str] | None = None
    """While a confirmed pause lasts, the messages that members may have fetched before."""
    skipped_s: dict[str, float] = field(default_factory=dict)
    """Messages that a reset has skipped, and when. No member that starts later may get them."""
    is_forgotten: bool = False
    """Whether its offsets were deleted, and nothing has happened since that creates new ones."""
    repeated: set[str] = field(default_factory=set)
    """Messages that were delivered again although they were secured."""
    unskipped: set[str] = field(default_factory=set)
    """Messages that were delivered although a reset had skipped them."""

    # ---- allowances
    secured_s: dict[str, float] = field(default_factory=dict)  # when each becomes secured
    exposed: set[str] = field(default_factory=set)
    doubtful: set[str] = field(default_factory=set)
    """Messages that were ever exposed. A broker that missed their outcome never learns it."""
    interrupted: set[str] = field(default_factory=set)
    """Messages that may have used up attempts without a handler failing."""
    maybe_skipped: set[str] = field(default_factory=set)
    """Messages that a reset or a clone of offsets may have skipped."""
    rewound: set[str] = field(default_factory=set)
    """Messages that a reset may have brought back."""
    is_under_fault: bool = False
    disturbed_until_s: float = 0.0  # the aftermath of the last disturbance
    fetches_until_s: float = 0.0  # a broker may hold a request of the group until then
    may_wait_until_s: float = 0.0  # the group may make no progress until then

    @property
    def is_disturbed(self) -> bool:
        return self.is_under_fault or trio.current_time() < self.disturbed_until_s

    @property
    def may_fetch(self) -> bool:
        """Whether a broker may be holding a pull or pop of this group."""
        return trio.current_time() < self.fetches_until_s

    @property
    def has_lost_offsets(self) -> bool:
        return trio.current_time() < self.lacks_offsets_until_s

    def selects(self, message: ModelMessage) -> bool:
        """Whether the group's filter, and each earlier one that may still apply, passes it."""
        now = trio.current_time()
        earlier = [tag for tag, until_s in self.filters_until_s.items() if until_s > now]
        return all(tag in (EVERY_TAG, message.tag) for tag in (self.tag, *earlier))

    def owe(self, messages: Iterable[ModelMessage]) -> None:
        """Make debts of those messages that the group must get."""
        for message in messages:
            is_gone = message.has_expired and self.kind.is_lite
            if not self.has_started or is_gone:
                continue
            has_tag_started = not self.started_tags.isdisjoint((EVERY_TAG, message.tag))
            if self.selects(message) or (has_tag_started and self.tag in (EVERY_TAG, message.tag)):
                self.debts[message.name] = message
            elif has_tag_started:
                self.missed[message.name] = message

    def forgive(self, names: Iterable[str]) -> None:
        """Drop these debts: the group need not get the messages."""
        for name in list(names):
            self.debts.pop(name, None)
            self.missed.pop(name, None)

    def forget_start(self) -> None:
        """Record that the group has lost its offsets, and will start as a new group."""
        self.has_started = False
        self.lacks_offsets_until_s = 0.0
        self.has_all_offsets = False
        self.expose(self.messages)
        self.skipped_s.clear()
        self.debts.clear()
        self.forget_tags()
        self.overtaken.clear()
        self.handled_before_start.clear()
        self.started_lite_topics.clear()

    def note_tag_started(self) -> None:
        """Record that every broker knows the present filter. Some kinds of group have no tags."""
        if self.has_started and self.kind is not ConsumerKind.BROADCAST and not self.kind.is_lite:
            self.started_tags.add(self.tag)

    def forget_tags(self) -> None:
        self.started_tags.clear()
        self.missed.clear()

    def change_filter(self, tag: str, drains_s: float) -> None:
        self.filters_until_s[self.tag] = trio.current_time() + drains_s
        self.tag = tag
        owed = [*self.debts.values(), *self.missed.values()]
        self.forgive(message.name for message in owed)
        self.owe(owed)

    def list_unpaid(self, dead_letters: Iterable[StoredCopy]) -> list[str]:
        """The acknowledged messages that are neither handled nor wait as dead letters."""
        dead = {copy.name for copy in dead_letters if copy not in self.returned}
        return [
            name
            for name, message in self.debts.items()
            if message.is_acknowledged and name not in dead
        ]

    def is_known_to_wait(self, name: str) -> bool:
        """Whether the brokers can know that the group waits for a message.

        A broadcasting group has its offsets in its members. A group that names lite topics waits
        for none that it has not named at the message's broker.
        """
        if self.kind.names_lite_topics:
            return self.messages[name].lite_topic in self.started_lite_topics
        return self.kind is not ConsumerKind.BROADCAST

    def list_untouched_debts(self) -> list[ModelMessage]:
        """The messages that its offsets cannot have passed."""
        touched = self.tried | self.interrupted
        return [message for name, message in self.debts.items() if name not in touched]

    # ---- allowances

    def allow_pause(self, seconds: float) -> None:
        """Allow the group to make no progress for the next `seconds`."""
        self.may_wait_until_s = max(self.may_wait_until_s, trio.current_time() + seconds)

    def note_member(self) -> None:
        self.fetches_until_s = inf
        self.is_forgotten = False
        self.note_fetch(self.list_unsecured())

    def note_no_member(self) -> None:
        if self.fetches_until_s < inf:
            return
        self.note_fetch(self.list_unsecured())
        may_be_held = self.kind.uses_proxy or self.is_under_fault
        self.fetches_until_s = trio.current_time() + (HELD_S if may_be_held else 0.0)

    def note_fetch(self, names: Iterable[str]) -> None:
        """Record that these messages may be on their way to a member, or being filtered out."""
        commits_s = max(trio.current_time(), self.may_wait_until_s)
        for name in names:
            self.secured_s[name] = max(commits_s, self.messages[name].due_s) + SECURE_S
            if self.is_disturbed:
                self.expose([name])
                self.interrupted.add(name)

    def is_secured(self, name: str) -> bool:
        if name in self.exposed or name in self.debts or name in self.missed:
            return False
        if name not in self.handled and (self.is_paused or self.selects(self.messages[name])):
            return False
        return self.secured_s.get(name, inf) < trio.current_time()

    def list_unsecured(self) -> list[str]:
        return [name for name in self.messages if not self.is_secured(name)]

    def list_at_risk(self) -> list[str]:
        """List the messages that a disturbance can affect: without members, not the backlog."""
        return [name for name in self.list_unsecured() if self.may_fetch or name in self.secured_s]

    def expose(self, names: Iterable[str]) -> None:
        """Allow these messages to be delivered again."""
        self.exposed.update(names)
        self.doubtful.update(self.exposed)

    def interrupt(self, pause_s: float) -> None:
        """Note a disturbance, after which the group may stand still for `pause_s`."""
        at_risk = self.list_at_risk()
        self.expose(at_risk)
        self.interrupted.update(at_risk)
        self.disturbed_until_s = trio.current_time() + AFTERMATH_S
        self.deaths.clear()
        self.allow_pause(pause_s)
        if self.has_lost_offsets:
            self.forget_start()

    def note_caught_up(self) -> None:
        """Record that the group has committed everything. If undisturbed, that ends exposure."""
        if self.is_disturbed:
            return
        self.note_tag_started()
        for name in self.list_unsecured():
            if self.selects(self.messages[name]):
                self.secured_s[name] = trio.current_time() + SECURE_S
                self.exposed.discard(name)

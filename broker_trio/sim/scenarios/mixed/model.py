"""Keeps what each group is owed, from what clients and the operator did and saw.

    a send begins                 ─▶ every group that has started and selects it is owed it
    a handler succeeds            ─▶ that debt is paid
    a reset, a filter, a deletion ─▶ debts are forgiven, for a documented reason
    a reset back, a sending back  ─▶ messages are owed again

A debt counts once its send was acknowledged. The model imports nothing of the product, and never
reads an offset or a count.
"""

from collections import Counter
from collections.abc import Collection, Iterable
from dataclasses import dataclass, field
from typing import Final, NamedTuple, final

import trio

from broker_trio.sim.checkers.verdict import Violation
from broker_trio.sim.scenarios.mixed.steps import (
    EVERY_TAG,
    ConsumerKind,
    Handling,
    list_lite_topics,
)

ACCOUNTED: Final = "I46"
MOVING: Final = "I47"
REPORTED: Final = "I48"
ORDERED: Final = "I49"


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


class StoredCopy(NamedTuple):
    """A record in a queue. A message has several if its producer or a fault repeated it."""

    broker: str
    queue_id: int
    offset: int
    name: str


@dataclass(slots=True)
class ModelGroup:
    """A group, with the kind and the filter of its latest member."""

    name: str
    kind: ConsumerKind
    tag: str
    has_started: bool = False
    lacks_offsets_until_s: float = 0.0
    """Its topic was recreated. Only its members know where it is, until they commit again."""
    successes: int = 0
    debts: dict[str, ModelMessage] = field(default_factory=dict)
    handled: set[str] = field(default_factory=set)
    handled_before_start: set[str] = field(default_factory=set)
    """What a member that joined during a fault has handled before the start was certain."""
    tried: set[str] = field(default_factory=set)
    filters_until_s: dict[str, float] = field(default_factory=dict)
    """The earlier filters, each with the time until which a broker may still apply it."""
    returned: set[StoredCopy] = field(default_factory=set)
    """The dead letters that were sent back."""
    maybe_returned: int = 0
    """How many more may have been, by commands that failed."""
    cured: set[str] = field(default_factory=set)
    deaths: Counter[str] = field(default_factory=Counter)
    dead_copies: Counter[str] = field(default_factory=Counter)
    """By message, its dead letters. A producer's repeat is another copy, which kills again."""
    dead_before_deletion: int = 0
    """The dead letters that it had when it was last deleted. Their originals count as skipped."""
    may_repeat: bool = False
    """Whether something happened after which the group may get handled messages again."""
    may_estimate_done: bool = False
    """Whether retries may have expired, after which the product cannot tell how many are done."""
    was_interrupted: bool = False
    """Whether something happened that may use up attempts of any message."""
    was_reset: bool = False
    knows_new_broker: bool = False
    """Whether it has passed a check with a member since the second broker was added."""
    may_wait_until_s: float = 0.0
    started_lite_topics: set[str] = field(default_factory=set)
    """Those in which it has an offset for certain, and so a lag while it has no member."""
    overtaken: dict[str, str] = field(default_factory=dict)
    """The unhandled messages of which a successor in their lite topic was delivered."""

    @property
    def has_lost_offsets(self) -> bool:
        return trio.current_time() < self.lacks_offsets_until_s

    def selects(self, message: ModelMessage) -> bool:
        now = trio.current_time()
        earlier = [tag for tag, until_s in self.filters_until_s.items() if until_s > now]
        return all(tag in (EVERY_TAG, message.tag) for tag in (self.tag, *earlier))

    def owe(self, messages: Iterable[ModelMessage]) -> None:
        for message in messages:
            is_gone = message.has_expired and self.kind.is_lite
            if self.has_started and self.selects(message) and not is_gone:
                self.debts[message.name] = message

    def forgive(self, names: Iterable[str]) -> None:
        for name in list(names):
            self.debts.pop(name, None)

    def forget_start(self) -> None:
        """The group has no offsets any more, and will begin as a new one."""
        self.has_started = False
        self.lacks_offsets_until_s = 0.0
        self.may_repeat = True
        self.debts.clear()
        self.overtaken.clear()
        self.handled_before_start.clear()
        self.started_lite_topics.clear()

    def change_filter(self, tag: str, drains_s: float) -> None:
        self.filters_until_s[self.tag] = trio.current_time() + drains_s
        self.tag = tag
        self.forgive(name for name, message in self.debts.items() if not self.selects(message))

    def allow_pause(self, seconds: float) -> None:
        """The group's queues may stand still for so long from now."""
        self.may_wait_until_s = max(self.may_wait_until_s, trio.current_time() + seconds)

    def interrupt(self, pause_s: float) -> None:
        self.may_repeat = True
        self.was_interrupted = True
        self.deaths.clear()
        self.allow_pause(pause_s)
        if self.has_lost_offsets:
            self.forget_start()

    def list_unpaid(self, dead_letters: Iterable[StoredCopy]) -> list[str]:
        """The acknowledged messages that are neither handled nor wait as dead letters."""
        dead = {copy.name for copy in dead_letters if copy not in self.returned}
        return [
            name
            for name, message in self.debts.items()
            if message.is_acknowledged and name not in dead
        ]


@final
class DeliveryModel:
    """All messages and groups of a run."""

    def __init__(self, *, has_lite_topics: bool = False) -> None:
        self.has_lite_topics = has_lite_topics
        self.messages: dict[str, ModelMessage] = {}
        self.groups: dict[str, ModelGroup] = {}
        self.disorders: list[str] = []  # not raised at once: a client catches a handler's errors
        self.deliveries = 0
        self.successes = 0
        self.has_clock_stepped = False
        self.was_topic_recreated = False
        self.deleted_for_space = 0  # records of the topic, on all replicas together
        self.deleted_with_topic = 0  # records
        self.before_new_broker: set[str] | None = None  # the messages until it was added

    def add_message(self, tag: str, handling: Handling, delay_s: float) -> ModelMessage:
        name = f"m{len(self.messages) + 1}"
        message = ModelMessage(name, tag, handling, trio.current_time() + delay_s)
        if self.has_lite_topics:
            names = list_lite_topics(tag)
            message.lite_topic = names[len(self.messages) % len(names)]
            message.follows = tuple(
                one.name
                for one in self.messages.values()
                if one.lite_topic == message.lite_topic and one.is_acknowledged
            )
        self.messages[name] = message
        for group in self.groups.values():
            group.owe([message])
        return message

    def _is_ahead(self, message: ModelMessage) -> bool:
        """Whether it cannot be in a queue yet. A clock that steps forward makes delays early."""
        return message.due_s > trio.current_time() and not self.has_clock_stepped

    def list_kept(self) -> list[ModelMessage]:
        return [message for message in self.messages.values() if not message.is_deleted]

    def start(self, group: ModelGroup) -> None:
        """A new group begins at the end: it is owed all that reaches a queue from now on.

        A lite group begins at the first message, unless a reset has moved it before.
        """
        if group.has_started:
            return
        group.has_started = True
        if group.kind.is_lite and not group.was_reset:
            group.owe(one for one in self.list_kept() if one.name not in group.handled_before_start)
        else:
            group.owe(filter(self._is_ahead, self.list_kept()))

    def join_during_fault(self, group: ModelGroup) -> None:
        """A new broker lets the client choose if none responds that knows the start."""
        if group.kind.is_lite:
            return
        if self.before_new_broker is not None and not group.knows_new_broker:
            group.forgive(group.debts.keys() - self.before_new_broker)

    def skip_to_end(self, group: ModelGroup) -> None:
        group.forgive(name for name, message in group.debts.items() if not self._is_ahead(message))

    def delete(self, names: Collection[str]) -> None:
        """The messages were deleted for a documented reason."""
        for name in names:
            self.messages[name].is_deleted = True
        for group in self.groups.values():
            group.forgive(names)

    def expire_lite_topics(self) -> None:
        for message in self.messages.values():
            message.has_expired = True
        for group in self.groups.values():
            if group.kind.is_lite:
                group.debts.clear()
                group.may_estimate_done |= bool(group.returned)
        self.forget_lite_offsets()

    def forget_lite_offsets(self) -> None:
        """The lite topics are gone, or their next messages may go to another broker."""
        for group in self.groups.values():
            group.started_lite_topics.clear()

    def forget_deleted_topics(self) -> None:
        """Once their segments are gone, a deleted topic's records look like expired ones."""
        self.deleted_for_space += self.deleted_with_topic
        self.deleted_with_topic = 0

    def deliver(self, group: ModelGroup, name: str) -> Handling:
        """Note a delivery, and return what the handler does with it. Raises `Violation`."""
        message = self.messages.get(name)
        if message is None or not message.may_arrive:
            raise Violation(ACCOUNTED, f"{group.name} got {name}, which was not sent or committed")
        if not {EVERY_TAG, message.tag} & {group.tag, *group.filters_until_s}:
            raise Violation(ACCOUNTED, f"{group.name} got {name}, which its filter rejects")
        self.deliveries += 1
        is_repeat = name in group.tried
        group.tried.add(name)
        if group.kind.is_lite:
            self._note_lite_delivery(group, message)
        if name in group.cured or group.kind is ConsumerKind.BROADCAST:
            return Handling.SUCCEEDS
        if is_repeat and message.handling in (Handling.FAILS_ONCE, Handling.SLOW):
            return Handling.SUCCEEDS
        return message.handling

    def _note_lite_delivery(self, group: ModelGroup, message: ModelMessage) -> None:
        """A second broker takes some lite topics over, while the first still has older messages."""
        if self.before_new_broker is not None or message.name in group.cured:
            return
        if message.lite_topic is not None and not (message.has_expired or message.is_deleted):
            group.started_lite_topics.add(message.lite_topic)
        for earlier in message.follows:
            if earlier not in group.handled:
                group.overtaken[earlier] = message.name

    def _note_order(self, group: ModelGroup, name: str) -> None:
        """An overtaken message may have become a dead letter, but then it is not handled later."""
        later = group.overtaken.pop(name, None)
        message = self.messages[name]
        is_gone = message.is_deleted or message.has_expired
        if later is not None and not (is_gone or group.was_reset or name in group.cured):
            self.disorders.append(f"{group.name} got {later} before it had handled {name}")

    def succeed(self, group: ModelGroup, name: str) -> None:
        self._note_order(group, name)
        self.successes += 1
        group.successes += 1
        group.handled.add(name)
        if not group.has_started:
            group.handled_before_start.add(name)
        group.debts.pop(name, None)

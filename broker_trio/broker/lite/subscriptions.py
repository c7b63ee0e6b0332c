"""Keeps which client of which group subscribes to which lite topics. No I/O.

Subscriptions live in the master's memory only. After a restart or a failover clients send their
complete sets again. subscribing.py changes the subscriptions, and ready.py fills each client's
`ReadyNames`, from which its pops choose.
"""

from collections import OrderedDict
from collections.abc import Collection
from dataclasses import dataclass, field
from typing import Final, NamedTuple, final

from broker_trio.model.codes import ResponseCode
from broker_trio.model.errors import Refused
from broker_trio.model.group import SubscriptionGroupConfig
from broker_trio.model.lite import (
    LITE_CLIENT_QUOTA,
    LITE_QUEUE_PREFIX,
    bound_parent,
    is_exclusive_group,
    is_wildcard_group,
)
from broker_trio.model.names import pop_retry_topic_v2
from broker_trio.remoting.dispatch import Session

CLIENTS_MAX: Final = 100_000


class LiteName(NamedTuple):
    """A lite topic. Dead letters that were sent back have a pop retry topic as their parent."""

    parent: str
    name: str


class GroupBinding(NamedTuple):
    """The settings of a group on which its subscriptions depend."""

    parent: str
    is_wildcard: bool
    is_exclusive: bool


def read_binding(config: SubscriptionGroupConfig | None) -> GroupBinding | None:
    """Return a lite group's binding, or None for an ordinary or unknown group."""
    parent = None if config is None else bound_parent(config)
    if config is None or parent is None:
        return None
    return GroupBinding(parent, is_wildcard_group(config), is_exclusive_group(config))


@final
class ReadyNames:
    """The lite topics in which a pop may find messages, oldest first. Some may be stale.

    `line` is the key under which pops wait for these lite topics, where an ordinary pop waits under
    its topic.
    """

    __slots__ = ("fresh", "line", "repeats")

    def __init__(self, line: str) -> None:
        self.line = line
        self.repeats: OrderedDict[LiteName, None] = OrderedDict()  # with a redelivery that is due
        self.fresh: OrderedDict[LiteName, None] = OrderedDict()

    def __len__(self) -> int:
        return len(self.repeats) + len(self.fresh)

    def discard(self, name: LiteName) -> None:
        self.repeats.pop(name, None)
        self.fresh.pop(name, None)


def name_line(client_id: str, *, is_wildcard: bool) -> str:
    """Return the key under which a client's pops wait. A wildcard group's clients share one."""
    return LITE_QUEUE_PREFIX if is_wildcard else LITE_QUEUE_PREFIX + client_id


@dataclass(slots=True, eq=False)
class LiteClient:
    """One member of a lite group. The times in ms are by the wall clock, for tools."""

    group: str
    client_id: str
    ready: ReadyNames
    session: Session  # of its last request
    seen_at: float = 0.0  # by the monotonic clock
    last_access_ms: int = -1
    last_consume_ms: int = -1
    has_complete_set: bool = False
    names: dict[str, int] = field(default_factory=dict)  # with the version of each subscription


@dataclass(slots=True, eq=False)
class LiteGroup:
    """A lite group that has members."""

    name: str
    binding: GroupBinding
    retry_parent: str  # the topic that has the dead letters which were sent back to this group
    shared_ready: ReadyNames | None  # of a wildcard group
    clients: dict[str, LiteClient] = field(default_factory=dict)
    subscribers: dict[str, list[LiteClient]] = field(default_factory=dict)  # by lite topic

    def is_owed(self, parent: str) -> bool:
        """Whether all lite topics of this parent are meant for the group."""
        return self.binding.is_wildcard or parent == self.retry_parent


@final
class LiteSubscriptions:
    """All subscriptions of one broker. Each method is atomic."""

    def __init__(self, count_max: int) -> None:
        self.count_max = count_max
        self.count = 0
        self.client_count = 0
        self.groups: dict[str, LiteGroup] = {}
        self.by_parent: dict[str, list[LiteGroup]] = {}

    def client(self, group: str, client_id: str) -> LiteClient | None:
        found = self.groups.get(group)
        return None if found is None else found.clients.get(client_id)

    def clients_of(self, group: str) -> list[LiteClient]:
        found = self.groups.get(group)
        return [] if found is None else list(found.clients.values())

    def subscribers(self, parent: str, name: str) -> list[LiteClient]:
        """Return the clients of all groups that get a lite topic, also by a wildcard."""
        clients: list[LiteClient] = []
        for group in self.by_parent.get(parent, ()):
            if group.binding.is_wildcard:
                clients += group.clients.values()
            else:
                clients += group.subscribers.get(name, ())
        return clients

    def join(
        self, name: str, binding: GroupBinding, client_id: str, session: Session
    ) -> LiteClient:
        """Return a group's client, which is added if it is new. Raises `Refused`."""
        client = self.client(name, client_id)
        if client is not None:
            return client
        if self.client_count >= CLIENTS_MAX:
            text = f"this broker has {CLIENTS_MAX} clients of lite groups already (CLIENTS_MAX)"
            raise Refused(ResponseCode.LITE_SUBSCRIPTION_QUOTA_EXCEEDED, text)
        group = self.groups.get(name) or self._add_group(name, binding)
        ready = group.shared_ready
        if ready is None:
            ready = ReadyNames(name_line(client_id, is_wildcard=False))
        client = LiteClient(name, client_id, ready, session)
        group.clients[client_id] = client
        self.client_count += 1
        return client

    def _add_group(self, name: str, binding: GroupBinding) -> LiteGroup:
        shared = ReadyNames(name_line("", is_wildcard=True)) if binding.is_wildcard else None
        group = LiteGroup(name, binding, pop_retry_topic_v2(name, binding.parent), shared)
        self.groups[name] = group
        for parent in (binding.parent, group.retry_parent):
            self.by_parent.setdefault(parent, []).append(group)
        return group

    def leave(self, client: LiteClient) -> None:
        """Forget a client, and its group with the last one."""
        group = self.groups[client.group]
        for name in list(client.names):
            self.remove(client, name)
        del group.clients[client.client_id]
        self.client_count -= 1
        if group.clients:
            return
        del self.groups[group.name]
        for parent in (group.binding.parent, group.retry_parent):
            self.by_parent[parent].remove(group)
            if not self.by_parent[parent]:
                del self.by_parent[parent]

    def clear(self) -> None:
        self.groups.clear()
        self.by_parent.clear()
        self.count = 0
        self.client_count = 0

    def check_room(self, held: Collection[str], wanted_count: int, quota: int) -> None:
        """Raise `Refused` unless a client with the names `held` may grow to `wanted_count`."""
        if wanted_count <= len(held):
            return  # a lowered limit must not keep a client from unsubscribing
        if wanted_count > quota:
            raise Refused(
                ResponseCode.LITE_SUBSCRIPTION_QUOTA_EXCEEDED,
                f"a client of this group may subscribe to {quota} lite topics (the group's "
                f"attribute {LITE_CLIENT_QUOTA}), not to {wanted_count}",
            )
        if self.count + wanted_count - len(held) > self.count_max:
            raise Refused(
                ResponseCode.LITE_SUBSCRIPTION_QUOTA_EXCEEDED,
                f"this broker has {self.count} subscriptions to lite topics, "
                f"limit {self.count_max} (pop.lite_subscriptions_max)",
            )

    def add(self, client: LiteClient, name: str, version: int) -> None:
        if name not in client.names:
            self.groups[client.group].subscribers.setdefault(name, []).append(client)
            self.count += 1
        client.names[name] = max(version, client.names.get(name, 0))

    def remove(self, client: LiteClient, name: str) -> None:
        """End a subscription, which must exist."""
        group = self.groups[client.group]
        del client.names[name]
        self.count -= 1
        group.subscribers[name].remove(client)
        if not group.subscribers[name]:
            del group.subscribers[name]
        client.ready.discard(LiteName(group.binding.parent, name))
        client.ready.discard(LiteName(group.retry_parent, name))

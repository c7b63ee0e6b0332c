"""Describes a connected client and an online consumer group.

sessions.py keeps these structs current from the clients' heartbeats. Members of one group may
subscribe differently, as during a rolling deployment. Each distinct set of subscriptions is a
*variant*. A *weight* is an estimate of memory in bytes, by which the broker limits what heartbeats
can make it store.
"""

from collections.abc import Collection

import msgspec
import structlog

from broker_trio.broker.consume.shared_ids import DisplacedConnections
from broker_trio.broker.consume.subscriptions import (
    Variant,
    VariantKey,
    describe_difference,
)
from broker_trio.model.subscription import SubscriptionData
from broker_trio.remoting.dispatch import Caller, Session
from broker_trio.wire.bodies.heartbeat import ConsumerData

log = structlog.get_logger()


class Channel(msgspec.Struct, gc=False):
    """The connection of one client as a member of one group."""

    session: Session
    client_id: str
    language: int
    version: int
    last_seen: float  # monotonic seconds
    last_seen_ms: int  # by the wall clock, for tools
    caller: Caller | None = None  # the sender of its last heartbeat
    variant: Variant | None = None  # a consumer's own subscriptions
    proxied_from: str | None = None  # the address of a proxy's client; `session` is the proxy's
    displaced: DisplacedConnections | None = None  # earlier connections with a consumer's id

    @property
    def address(self) -> str:
        return self.proxied_from or self.session.peer_address


Channels = dict[str, Channel]


class OnlineGroup(msgspec.Struct):
    """A consumer group that has members now."""

    name: str
    consume_type: str
    message_model: str
    consume_from_where: str
    channels: Channels = msgspec.field(default_factory=dict)
    subscriptions: dict[str, SubscriptionData] = msgspec.field(default_factory=dict)
    variants: dict[VariantKey, Variant] = msgspec.field(default_factory=dict)
    latest: Variant | None = None  # of the last heartbeat with subscriptions
    fingerprint: int = 0  # of that heartbeat
    revision: int = 0  # changes with every filter of the group or of a member
    shares_filter: bool = False  # whether a pull has relied on `subscriptions`
    disagreed: bool = False  # as last logged
    notifications: int = 0  # notifications since `notified_since` (monotonic seconds)
    notified_since: float = float("-inf")
    # filter_waits.py sets the following.
    filter_wait_s: int = 0
    waited_s: float | None = None  # the longest present wait of a queue for another member
    turn: VariantKey | None = None  # If set, only the members of this variant get queues.

    @property
    def is_broadcasting(self) -> bool:
        return self.message_model == "BROADCASTING"

    @property
    def pops(self) -> bool:
        """Whether all members pop, so that no queue belongs to one of them."""
        return all(variant.pops for variant in self.variants.values())

    @property
    def disagrees(self) -> bool:
        """Whether the members' subscriptions conflict.

        Broadcasting members may differ, as long as each pull brings its own filter.
        """
        if len(self.variants) > 1 and self.pops:  # no queue is left out
            filters = {one for key in self.variants for one in key.filters}
            return len(filters) > len({topic for topic, _ in filters})
        return len(self.variants) > 1 and (
            self.shares_filter or any(key.message_model != "BROADCASTING" for key in self.variants)
        )

    @property
    def topics(self) -> Collection[str]:
        """The topics of all members; `subscriptions` has only those of the last heartbeat."""
        if len(self.variants) <= 1:
            return self.subscriptions
        return {topic for variant in self.variants.values() for topic in variant.subscriptions}

    def is_resting(self, channel: Channel) -> bool:
        """Whether a member gets no queues, because members that differ from it have their turn."""
        if self.turn is None or channel.variant is None:
            return False
        return channel.variant.key != self.turn

    def disagreement(self) -> str | None:
        """How the members differ, and what waits for that, in one line; None if neither."""
        parts = [self._describe_members()] if self.disagrees else []
        if self.waited_s is not None:
            parts.append(self._describe_wait(self.waited_s))
        elif parts and self.filter_wait_s:
            parts.append(f"a message waits up to {self.filter_wait_s} s for a member that wants it")
        return "; ".join(parts) or None

    def _describe_wait(self, waited_s: float) -> str:
        if waited_s < self.filter_wait_s:
            return (
                f"a queue has waited {waited_s:.0f} s of {self.filter_wait_s} s for a member that "
                "wants its messages"
            )
        outcome = "messages no longer wait" if self.turn is None else "the members take turns"
        return f"the filter wait of {self.filter_wait_s} s is over, so {outcome}"

    def _describe_members(self) -> str:
        clients: dict[Variant, str] = {}
        for channel in self.channels.values():
            assert channel.variant is not None, f"{channel.client_id} has no subscriptions"
            clients.setdefault(channel.variant, channel.client_id)
        return describe_difference(clients)

    def log_disagreement(self) -> None:
        if self.disagrees and not self.disagreed:
            log.warning("group.subscriptions_differ", group=self.name, how=self.disagreement())
        elif self.disagreed and not self.disagrees:
            log.info("group.subscriptions_agree", group=self.name)
        self.disagreed = self.disagrees

    def weigh_replaced(self, key: VariantKey, client_id: str) -> int:
        """The bytes that a member's heartbeat with these subscriptions frees."""
        known = self.channels.get(client_id)
        own = None if known is None else known.variant
        replaced = self.variants.get(key) or (own if own and own.members == 1 else None)
        return 0 if replaced is None else replaced.weight


def weight_of(data: ConsumerData) -> int:
    """Estimate the bytes that a group's names and subscriptions take in memory."""
    names = (data.group_name, data.consume_type, data.message_model, data.consume_from_where)
    return 500 + sum(map(len, names)) + sum(map(_weight, data.subscription_data_set))


def _weight(sub: SubscriptionData) -> int:
    tags = sum(map(len, sub.tags_set)) + 150 * len(sub.tags_set)
    return 500 + len(sub.topic) + len(sub.sub_string) + len(sub.expression_type) + tags

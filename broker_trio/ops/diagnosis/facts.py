"""The facts about one consumer group, from which `group why` finds out why it gets no messages.

gather.py fills a `GroupFacts`, and judge.py reads it. Terms:

    balance    a broker's count of one topic's messages by their state in the group
    progress   the group's offsets and lag in one queue, or in one lite topic
    report     a member's own description of its subscriptions and queues
    stuck      a queue has messages for the group, and has not advanced for `stuck_s`

In a queue's progress, `broker_offset` is the queue's end, `consumer_offset` the committed offset,
and `pull_offset` how far the group has fetched. `lag` is None from Apache's brokers, which report
no balances either.
"""

from collections import Counter
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Final, NamedTuple

from broker_trio.client.admin.connections import ConsumerGroup
from broker_trio.client.admin.offsets import behind
from broker_trio.model.group import SubscriptionGroupConfig
from broker_trio.model.message import MessageExt
from broker_trio.model.names import is_retry
from broker_trio.model.route import MessageQueue, TopicRouteData
from broker_trio.model.subscription import SubscriptionData
from broker_trio.wire.access.reports import WouldBeDenial
from broker_trio.wire.balance import Balance
from broker_trio.wire.bodies.heartbeat import CONSUME_POP
from broker_trio.wire.bodies.offsets import OffsetWrapper
from broker_trio.wire.bodies.running import RunningInfo
from broker_trio.wire.bodies.topic_config import TopicOffset
from broker_trio.wire.integrity import DamageFinding
from broker_trio.wire.lite.listing import LiteProgress
from broker_trio.wire.pop.bodies import LeaseList

STUCK_S: Final = 30.0  # longer than a held pull and a commit take together
CHECKPOINT_FACTOR: Final = 5  # multiplies `stuck_s` for jobs that commit only at checkpoints
BEHIND_S: Final = 60.0  # A group is behind if consuming its lag would take longer than this.
OBSERVE_S: Final = 6.0  # clients commit every 5 s
RETRIED_SHARE: Final = 0.1  # of all deliveries; fewer failures are ordinary


class FilterSearch(NamedTuple):
    """A search that found no message for a filter. `complete`: it covered all stored messages."""

    searched: int
    complete: bool
    tags: frozenset[str]  # of the newest messages
    properties: frozenset[str]  # the names that producers have set on them


@dataclass(slots=True)
class TopicFacts:
    """One topic of the group. `no_route`: why it has no route. `similar`: names close to it."""

    route: TopicRouteData | None = None
    no_route: str = ""
    similar: list[str] = field(default_factory=list)
    bounds: dict[MessageQueue, TopicOffset] = field(default_factory=dict)
    is_empty: bool = False  # no message was ever stored, on any of its brokers
    pending: dict[str, int] = field(default_factory=dict)  # of an empty topic, by kind
    unmatched: FilterSearch | None = None


class Failures(NamedTuple):
    """The deliveries of the last minute or hour, and how many of them were sent back."""

    span: str
    sent_back: int
    delivered: int


class DeadSample(NamedTuple):
    """How many dead letters wait, and the time and the causes of the newest, if they were read."""

    waiting: int
    newest_ms: int | None
    causes: Counter[str]


class LiteSample(NamedTuple):
    """One lite topic at one broker, with the group's backlog in it."""

    name: str
    backlog: int
    progress: LiteProgress


@dataclass(slots=True)
class LiteFacts:
    """Facts about a group that consumes lite topics.

    `plain_on` names the brokers on which `parent` is a plain topic.
    """

    parent: str
    plain_on: list[str] = field(default_factory=list)
    subscriptions: int = 0
    samples: list[LiteSample] = field(default_factory=list)


@dataclass(slots=True)
class GroupFacts:
    """What the cluster reported. A fact that could not be read is empty, and in `unchecked`."""

    group: str
    now_ms: int
    stuck_s: float = STUCK_S
    unchecked: list[str] = field(default_factory=list)

    slaves_only: dict[str, list[str]] = field(default_factory=dict)
    """By broker name, the addresses of its slaves, where no master is registered."""
    absent_brokers: list[str] = field(default_factory=list)  # no replica is registered
    missed_brokers: dict[str, str] = field(default_factory=dict)  # by any request, and why
    silent_masters: dict[str, str] = field(default_factory=dict)  # by broker name, the error
    # the group's settings, by broker name
    configs: dict[str, SubscriptionGroupConfig] = field(default_factory=dict)
    offsets: dict[MessageQueue, OffsetWrapper] = field(default_factory=dict)
    balances: Mapping[str, Balance] = field(default_factory=dict)  # by topic
    consumed_per_s: float = 0.0
    topics: dict[str, TopicFacts] = field(default_factory=dict)

    online: ConsumerGroup | None = None  # the connected members; None if there is none
    reports: dict[str, RunningInfo] = field(default_factory=dict)  # by client id
    unreported: dict[str, str] = field(default_factory=dict)
    """By client id, why a member that was asked gave no report."""
    unseen: dict[str, list[str]] = field(default_factory=dict)
    """By address, consumers that reached only a nameserver, and their unknown topics."""
    through_proxy: set[str] = field(default_factory=set)
    """Those addresses that are a proxy's. Its client has not said which group it belongs to."""

    heads: dict[MessageQueue, MessageExt] = field(default_factory=dict)
    """The next message for the group, in some of the queues with lag."""
    only_filtered: set[MessageQueue] = field(default_factory=set)
    """The queues in which the filter passes none of the messages that wait."""
    seen_advancing: set[str] = field(default_factory=set)
    """The topics in which a member's report or a second reading shows progress."""
    stalled_s: dict[MessageQueue, float] = field(default_factory=dict)
    """The queues that are stuck, and for how long they are known not to have advanced."""
    uncommitted: set[MessageQueue] = field(default_factory=set)
    """Stalled queues whose consumer may simply not have reached its next checkpoint."""
    damage: dict[str, tuple[DamageFinding, ...]] = field(default_factory=dict)
    """By broker name, the damage at its master that waits for a repair."""
    reservations: dict[MessageQueue, LeaseList] = field(default_factory=dict)
    """The oldest reservation, in some of the popped queues that have one."""
    lite: LiteFacts | None = None
    refusals: list[WouldBeDenial] = field(default_factory=list)
    """Recent requests for the group or its topics that access control has refused."""
    barred: list[str] = field(default_factory=list)
    """The topics with stuck queues that the group is forbidden to read."""

    failures: Failures | None = None
    """Set only if at least `RETRIED_SHARE` of the deliveries failed."""
    delayed_retries: int | None = None  # retries that wait for their delay; None if unknown
    last_failure: str = ""  # the cause that the newest retry carries
    dead: DeadSample | None = None

    @property
    def topic_balances(self) -> list[Balance]:
        """The balances without those of retry topics, whose messages are copies."""
        return [balance for topic, balance in self.balances.items() if not is_retry(topic)]

    @property
    def never_asked_for(self) -> list[str]:
        """The subscribed topics that have messages, and in which no member has pulled or popped."""
        return [
            balance.topic
            for balance in self.topic_balances
            if balance.waiting and not balance.has_started and balance.topic in self.subscriptions
        ]

    def is_recent(self, ago_ms: int | None) -> bool:
        return ago_ms is not None and ago_ms < self.stuck_s * 1_000

    @property
    def advancing_topics(self) -> set[str]:
        """The topics in which the group has acknowledged a message lately."""
        topics = set(self.seen_advancing)
        for topic, balance in self.balances.items():
            if self.is_recent(balance.acknowledged_ago_ms):
                topics.add(topic)
        for queue, progress in self.offsets.items():  # all that a broker without balances reports
            if progress.lag is None and self.is_recent(self.now_ms - progress.last_timestamp):
                topics.add(queue.topic)
        return topics

    @property
    def is_broadcast(self) -> bool:
        return self.online is not None and self.online.is_broadcasting

    @property
    def is_popped(self) -> bool:
        is_declared = self.online is not None and self.online.consume_type == CONSUME_POP
        return is_declared or any(progress.is_popped for progress in self.offsets.values())

    @property
    def is_consuming(self) -> bool:
        """Whether the group has a consumer. Behind Apache's proxy, only its pops show one."""
        is_active = self.consumed_per_s or any(
            progress.in_flight for progress in self.offsets.values()
        )
        return self.online is not None or (self.is_popped and bool(is_active))

    @property
    def subscriptions(self) -> dict[str, SubscriptionData]:
        """By topic, without the retry topic. A broker shows only those of the last heartbeat."""
        every = [one for report in self.reports.values() for one in report.subscription_set]
        every += self.online.subscriptions.values() if self.online else ()
        return {one.topic: one for one in every if not is_retry(one.topic)}

    @property
    def assigns_queues(self) -> bool:
        """Whether its members choose their own queues, as Flink's do. They name no topic."""
        return self.online is not None and not self.is_popped and not self.subscriptions

    @property
    def lag_without_queues(self) -> dict[str, int]:
        """By topic, the lag in the balances for which no broker has listed a queue."""
        lags = Counter({topic: balance.lag for topic, balance in self.balances.items()})
        for queue, progress in self.offsets.items():
            lags[queue.topic] -= behind(progress)
        return {} if self.is_broadcast else +lags

    @property
    def lag(self) -> int:
        return sum(map(self.waiting, self.offsets)) + sum(self.lag_without_queues.values())

    @property
    def holders(self) -> dict[MessageQueue, str]:
        """The client id that holds each queue, by the members' own reports."""
        return {
            queue: client_id
            for client_id, report in self.reports.items()
            for queue, info in report.mq_table.items()
            # A member lists its queues in `mq_table`. `droped` (sic) marks one that it gave up.
            if not info.droped
        }

    def first_offset(self, queue: MessageQueue) -> int:
        """The offset of the queue's oldest stored message; 0 if it is not known."""
        bounds = self.topics[queue.topic].bounds if queue.topic in self.topics else {}
        return bounds[queue].min_offset if queue in bounds else 0

    def waiting(self, queue: MessageQueue) -> int:
        """How many stored messages of the queue the group has not consumed."""
        progress = self.offsets[queue]
        if progress.lag is not None:
            return progress.lag
        return max(
            progress.broker_offset - max(progress.consumer_offset, self.first_offset(queue)), 0
        )

    def age_s(self, message: MessageExt) -> float:
        return max(self.now_ms - message.store_timestamp_ms, 0) / 1_000

"""Asks a cluster for the facts about one consumer group, for `group why`, and changes nothing.

`group why` tells an operator why a group gets no messages. diagnose.py runs one `Gathering`, and
then has judge.py find the causes in the `GroupFacts`. These are the steps, in order; `│` separates
those of one stage:

    1  brokers    masters, and the group's settings, members and offsets
    2  members    their reports       │  topics     routes, bounds, matches of the filter
    3  stalls     next messages       │  retries    counters, then what waits
                  reservations        │  dead       the causes of the newest dead letters
    4  refusals   only if nobody is online or a queue is stuck
       damage     only if messages wait

Every step reads a limited amount. A request that fails becomes a line of `GroupFacts.unchecked`
instead of an error, because a diagnosis is wanted most when something is broken.

A queue's `progress` has its end (`broker_offset`), the committed `consumer_offset`, and how far the
group has fetched (`pull_offset`). Only our brokers add `lag`, and `stalled_ms`, the time for which
the next message has been the same. For a popped queue they add the reservations that are
`in_flight` or `waiting` for a retry. `ask_each` runs requests concurrently, and returns `answers`
and `problems` by key.
"""

from collections import Counter
from collections.abc import Callable, Coroutine, Iterator
from contextlib import contextmanager
from difflib import get_close_matches
from functools import partial
from typing import Any, Final, final

import anyio
from msgspec.structs import replace

from broker_trio.client.admin.accounts.accounts import is_foreign
from broker_trio.client.admin.asking import ask_each
from broker_trio.client.admin.brokers import find_headless
from broker_trio.client.admin.cluster import Cluster
from broker_trio.client.admin.connections import Member
from broker_trio.client.admin.dead_letters import cause_of
from broker_trio.client.admin.loss.pending import PendingCounts
from broker_trio.client.admin.partial import report_problems
from broker_trio.client.admin.problems import BrokerAbsent, NoSuchGroup
from broker_trio.client.consume.group_calls import GroupCalls
from broker_trio.client.consume.received import NOT_USERS
from broker_trio.client.consume.sql_filter import SqlFilter
from broker_trio.client.consume.tag_filter import EVERYTHING, Filter, TagFilter
from broker_trio.client.errors import AccessRefused, ClientError, NoRoute
from broker_trio.model.addresses import host_of
from broker_trio.model.lite import bound_parent
from broker_trio.model.message import OUR_DLQ_CAUSE, MessageExt, by_kind
from broker_trio.model.names import TOOL_GROUP, is_retry, is_system_topic, retry_topic
from broker_trio.model.route import MASTER_ID, MessageQueue
from broker_trio.model.subscription import SQL92
from broker_trio.ops.diagnosis.facts import (
    CHECKPOINT_FACTOR,
    RETRIED_SHARE,
    DeadSample,
    Failures,
    FilterSearch,
    GroupFacts,
    LiteFacts,
    TopicFacts,
)
from broker_trio.ops.diagnosis.lite import gather_lite
from broker_trio.wire.bodies.facts import HostFacts
from broker_trio.wire.bodies.heartbeat import CONSUME_ACTIVELY, CONSUME_POP
from broker_trio.wire.bodies.offsets import OffsetWrapper

TOPICS_MAX: Final = 32
MEMBERS_MAX: Final = 128  # that are asked for their reports
HEADS_MAX: Final = 8  # queues whose next message is read
SEARCH_QUEUES_MAX: Final = 16
SEARCH_MESSAGES_MAX: Final = 1_000  # the newest of each queue
SEARCH_PULLS_MAX: Final = 4  # in each queue; a broker scans some hundred messages for one
DEAD_READ_MAX: Final = 32  # the newest dead letters of each broker, for their causes
SIMILAR: Final = 0.75  # how alike two names must be, for difflib
REFUSED_MS: Final = 120_000  # clients try again within 30 s


async def together(*steps: Callable[[], Coroutine[Any, Any, None]]) -> None:
    """Run steps at once, so that a silent server costs its timeout once."""
    async with anyio.create_task_group() as tasks:
        for step in steps:
            tasks.start_soon(step)


@final
class Gathering:
    """Fills `facts` with what the cluster knows about one group.

    If a broker does not report how long a queue has been stalled, the group's offsets are read
    twice, `observe_s` apart.
    """

    def __init__(self, cluster: Cluster, facts: GroupFacts, observe_s: float) -> None:
        self._cluster = cluster
        self._admin = cluster.admin
        self._facts = facts
        self._observe_s = observe_s
        self._masters = dict[str, str]()
        self._pulls = GroupCalls(cluster.calls, TOOL_GROUP)
        self.unknown: NoSuchGroup | None = None
        """Set if no master has the group."""

    async def run(self) -> None:
        """Gather the facts about the group.

        Raises `ClientError` if the nameservers fail, or the account may not see the group.
        """
        facts = self._facts
        await self._brokers()
        if not self._masters:  # No master responds, so there is nothing more to find out.
            return
        await (self._members() if facts.online else self._find_unseen_consumers())
        unseen = (topic for topics in facts.unseen.values() for topic in topics)
        names = {*facts.subscriptions, *(queue.topic for queue in facts.offsets), *unseen}
        # A group that is bound to a parent topic consumes the lite topics (small ordered queues)
        # inside it. Those are examined instead of queues.
        if parent := next(filter(None, map(bound_parent, facts.configs.values())), None):
            facts.lite = LiteFacts(parent)
            names.add(parent)
        topics = sorted(name for name in names if not is_retry(name))
        if len(topics) > TOPICS_MAX:
            facts.unchecked.append(f"{len(topics) - TOPICS_MAX} of its {len(topics)} topics")
        facts.topics = {name: TopicFacts() for name in topics[:TOPICS_MAX]}
        await together(*(partial(self._topic, name) for name in facts.topics))
        if facts.lite is None:
            await self._queues()
        else:
            await self._lite_topics(facts.lite)
        if facts.configs and not facts.is_broadcast:  # Without `configs`, no master has the group.
            await self._sample_dead_letters()
        if not facts.online or facts.stalled_s:
            await together(self._refusals, self._bars)
        await self._find_damage()

    @contextmanager
    def _note_failed_check(self, what: str) -> Iterator[None]:
        try:
            yield
        except ClientError as error:
            self._facts.unchecked.append(f"{what}: {error}")

    # -- brokers and members ---------------------------------------------------------------------

    async def _brokers(self) -> None:
        facts = self._facts
        admin = self._admin
        replicas = await admin.brokers.replicas()
        masters = {one.broker_name: one.address for one in replicas if one.broker_id == MASTER_ID}
        for one in replicas:
            if one.broker_name not in masters:
                facts.slaves_only.setdefault(one.broker_name, []).append(one.address)
        facts.absent_brokers = await admin.brokers.absent()
        report_problems(find_headless(replicas))
        report_problems({name: BrokerAbsent(name) for name in facts.absent_brokers})
        if masters or not facts.slaves_only:
            await self._group(masters)

    async def _group(self, masters: dict[str, str]) -> None:
        facts = self._facts
        admin = self._admin

        async def configs() -> None:
            facts.configs = await admin.groups.configs(facts.group)

        async def members() -> None:
            facts.online = await admin.connections.consumers(facts.group)

        async def offsets() -> None:
            lag = await admin.offsets.lag(facts.group)
            facts.offsets = lag.queues
            facts.silent_masters = {
                name: why for name, why in lag.problems.items() if name in masters
            }
            facts.balances = lag.balances
            facts.consumed_per_s = lag.consumed_per_s

        steps = {step.__name__: step for step in (configs, members, offsets)}
        problems = (await ask_each(steps, lambda step: step())).problems
        if isinstance(unknown := problems.pop("configs", None), NoSuchGroup):
            self.unknown = unknown
        for problem in problems.values():
            if isinstance(problem, AccessRefused) or not masters:
                raise problem
            facts.silent_masters = dict.fromkeys(masters, str(problem))
        report_problems(facts.silent_masters)
        self._masters = {
            name: at for name, at in masters.items() if name not in facts.silent_masters
        }
        if facts.is_broadcast:
            facts.offsets = {}  # left from a time in which the group shared its queues
            facts.unchecked.append(
                "lag and stuck members: broadcast members keep their own offsets"
            )

    async def _members(self) -> None:
        facts = self._facts
        timeout_s = self._cluster.calls.timeout_s
        if facts.online is None or facts.online.consume_type == CONSUME_POP:
            return  # such members hold no queues, and a proxy's clients give no reports
        members = facts.online.members

        async def one(member: Member) -> None:
            address = next((self._masters[b] for b in member.brokers if b in self._masters), None)
            if address is None:
                raise ClientError("its brokers do not respond")
            with anyio.move_on_after(timeout_s):  # a broker would wait for 10 s
                report = await self._admin.connections.running_info_at(address, member)
                facts.reports[member.client_id] = report
                return
            raise ClientError(f"no response within {timeout_s:g} s")

        asked = await ask_each({each.client_id: each for each in members[:MEMBERS_MAX]}, one)
        facts.reports = dict(sorted(facts.reports.items()))
        facts.unreported = {name: str(why) for name, why in asked.problems.items()}
        if missing := len(members) - len(facts.reports):
            why = next(iter(facts.unreported.values()), f"only {MEMBERS_MAX} are asked")
            facts.unchecked.append(f"the queues of {missing} of {len(members)} members: {why}")

    async def _find_unseen_consumers(self) -> None:
        """Find consumers that have reached only a nameserver, because no topic has a route.

        They are recognised by their requests for the route of the group's retry topic.
        """
        facts = self._facts
        hosts = self._admin.hosts
        asked = await ask_each(
            {address: address for address in hosts.nameservers},
            lambda address: hosts.facts(address, lambda: facts.now_ms),
        )
        for address, problem in asked.problems.items():
            facts.unchecked.append(f"consumers that have reached only {address}: {problem}")
        for response in filter(None, asked.answers.values()):
            for peer, topics in (response[0].unknown_topics or {}).items():
                if retry_topic(facts.group) in topics:
                    own = (t for t in topics if not (is_retry(t) or is_system_topic(t)))
                    facts.unseen[peer] = sorted(own)
            self._note_proxies_misses(response[0])

    def _note_proxies_misses(self, nameserver: HostFacts) -> None:
        """Note unknown topics that a proxy has asked for, perhaps for a client of this group.

        A gRPC client asks for its topic's route before it names its group, and stops if there is
        none. If the group has consumed before, only names similar to its topics count.
        """
        facts = self._facts
        proxies = {host_of(proxy.address) for proxy in nameserver.proxies}
        known = [balance.topic.lower() for balance in facts.topic_balances]
        for peer, topics in (nameserver.unknown_topics or {}).items():
            if host_of(peer) not in proxies or any(map(is_retry, topics)):
                continue
            missed = [topic for topic in topics if not is_system_topic(topic)]
            if known:
                missed = [t for t in missed if get_close_matches(t.lower(), known, 1, SIMILAR)]
            if missed:
                facts.unseen[peer] = sorted(missed)
                facts.through_proxy.add(peer)

    # -- topics ----------------------------------------------------------------------------------

    async def _topic(self, name: str) -> None:
        """Read a topic's route and offsets, and then look for a reason why it gives no messages.

        - It has never had a message: count delayed and uncommitted ones, and list similar names.
        - It has no route: list similar names, since it may be misspelt.
        - Otherwise, if the group has a filter: try it on recent messages.
        """
        topic = self._facts.topics[name]
        with self._note_failed_check(f"topic {name}"):
            try:
                topic.route = await self._cluster.nameservers.route(name)
            except NoRoute as error:
                topic.no_route = str(error)
            else:
                state = await self._admin.topics.state(name)
                topic.bounds = state.queues
                topic.is_empty = not (state.ever or state.problems)
        if topic.is_empty:
            with self._note_failed_check(f"delayed messages for {name}"):
                count = partial(PendingCounts(self._cluster.calls).of, topic=name)
                counts = (await ask_each(self._masters, count)).all().values()
                topic.pending = by_kind([one for each in counts for one in each])
        if topic.no_route or topic.is_empty:
            with self._note_failed_check(f"names similar to {name}"):
                others = {t.lower(): t for t in await self._admin.topics.names() if t != name}
                topic.similar = [
                    others[t] for t in get_close_matches(name.lower(), others, 3, SIMILAR)
                ]
        elif self._filter(name) != EVERYTHING:
            with self._note_failed_check(f"the filter for {name}"):
                topic.unmatched = await self._search(topic)

    def _filter(self, topic: str) -> Filter:
        found = self._facts.subscriptions.get(topic)
        if found is not None and found.expression_type == SQL92:
            return SqlFilter(found.sub_string)
        return (
            TagFilter(found.sub_string, found.tags_set) if found and found.tags_set else EVERYTHING
        )

    async def _find_next_message(
        self, queue: MessageQueue, begin: int, end: int
    ) -> MessageExt | int:
        """The first message from `begin` on that passes the filter, or how far the search came."""
        address = self._masters[queue.broker_name]
        wanted = self._filter(queue.topic)
        for _ in range(SEARCH_PULLS_MAX):
            pulled = await self._pulls.pull(address, queue, begin, filter=wanted, count=1)
            if pulled.messages:
                return pulled.messages[0]
            begin = pulled.next_offset
            if pulled.at_end or begin >= end:
                break
        return min(begin, end)

    async def _search(self, topic: TopicFacts) -> FilterSearch | None:
        """Try the group's filter on recent messages, and describe a search without a match.

        Returns None if a message matches, or if none could be searched.
        """
        stored = {queue: b for queue, b in topic.bounds.items() if b.max_offset > b.min_offset}
        readable = (queue for queue in stored if queue.broker_name in self._masters)
        newest = sorted(readable, key=lambda queue: -stored[queue].last_update_timestamp)
        searched = 0
        sample = list[MessageExt]()
        for queue in newest[:SEARCH_QUEUES_MAX]:
            end = stored[queue].max_offset
            begin = max(stored[queue].min_offset, end - SEARCH_MESSAGES_MAX)
            found = await self._find_next_message(queue, begin, end)
            if isinstance(found, MessageExt):
                return None
            searched += found - begin
        for queue in newest[:2]:
            begin = max(stored[queue].min_offset, stored[queue].max_offset - 16)
            page = await self._admin.messages.read(queue, self._masters[queue.broker_name], begin)
            sample += page.messages
        if not searched:
            return None
        return FilterSearch(
            searched,
            searched == sum(b.max_offset - b.min_offset for b in stored.values()),
            frozenset(message.tags for message in sample if message.tags),
            frozenset(name for message in sample for name in message.properties) - NOT_USERS,
        )

    # -- stalls and retries ----------------------------------------------------------------------

    async def _queues(self) -> None:
        facts = self._facts
        if facts.online and not facts.is_broadcast:
            await together(self._stalls, self._retries)
        if facts.is_popped:
            await self._reservations()

    async def _lite_topics(self, lite: LiteFacts) -> None:
        topic = self._facts.topics.get(lite.parent)
        if topic is None or topic.route is None:
            return
        topic.bounds = {}  # the group has no offsets in the parent's own queues
        with self._note_failed_check("its lite topics"):
            await gather_lite(self._cluster, self._facts.group, lite)

    async def _stalls(self) -> None:
        """Read the next message of the queues with lag, and find out which queues are stuck."""
        facts = self._facts
        # A topic that no member has ever pulled or popped is reported as that, not as a stall.
        never_asked_for = facts.never_asked_for
        queues = {
            queue: progress
            for queue, progress in facts.offsets.items()
            if facts.waiting(queue)
            and queue.broker_name in self._masters
            and queue.topic not in never_asked_for
        }
        first = sorted(
            queues, key=lambda q: (-(queues[q].stalled_ms or 0), queues[q].last_timestamp)
        )
        with self._note_failed_check("the next messages"):
            for queue in first[:HEADS_MAX]:
                progress = queues[queue]
                # In a popped queue, the next message is the first that was never delivered.
                at = progress.pull_offset if progress.is_popped else progress.consumer_offset
                begin = max(at, facts.first_offset(queue))
                found = await self._find_next_message(queue, begin, progress.broker_offset)
                if isinstance(found, MessageExt):
                    facts.heads[queue] = replace(found, stored_body=b"")  # each may have 4 MiB
                # The search reached the queue's end without a match, and no reservation is open. So
                # the lag consists of messages that the filter rejects, which is no stall.
                elif found == progress.broker_offset and not (
                    progress.in_flight or progress.waiting
                ):
                    facts.only_filtered.add(queue)
                    del queues[queue]
        if doubtful := self._note_stalls(queues):
            await self._observe(doubtful)
        facts.uncommitted = set(filter(self._may_await_checkpoint, facts.stalled_s))
        for queue in facts.uncommitted:
            del facts.stalled_s[queue]

    def _may_await_checkpoint(self, queue: MessageQueue) -> bool:
        """Whether a stalled queue's messages went to an application that commits by itself.

        A Flink job, for example, commits only at its checkpoints. The queue must have been fetched
        beyond its commit, and have stood for less than `CHECKPOINT_FACTOR` times `stuck_s`. And the
        members must either choose their own queues, or be polling consumers whose reports show that
        the application has taken every fetched message of this queue.
        """
        facts = self._facts
        progress = facts.offsets[queue]
        stood_s = facts.stalled_s[queue]
        if progress.stalled_ms is None:  # The broker reports no time, so use the head's age.
            stood_s = facts.age_s(facts.heads[queue])
        is_fetched = progress.pull_offset > progress.consumer_offset
        if not is_fetched or stood_s >= facts.stuck_s * CHECKPOINT_FACTOR:
            return False
        if facts.assigns_queues:
            return True
        reports = facts.reports.values()
        held = [report.mq_table[queue] for report in reports if queue in report.mq_table]
        is_polling = facts.online is not None and facts.online.consume_type == CONSUME_ACTIVELY
        return is_polling and bool(held) and not any(one.cached_msg_count for one in held)

    async def _find_damage(self) -> None:
        facts = self._facts
        behind = {queue.broker_name for queue in facts.offsets if facts.waiting(queue)}
        masters = {name: address for name, address in self._masters.items() if name in behind}
        asked = await ask_each(masters, self._admin.stores.report)
        facts.damage = {name: report.damaged for name, report in asked.answers.items()}
        for name, problem in asked.problems.items():
            if facts.stalled_s and not is_foreign(problem):  # Apache's never waits for a repair.
                facts.unchecked.append(f"damage at {name}: {problem}")

    def _note_stalls(self, queues: dict[MessageQueue, OffsetWrapper]) -> list[MessageQueue]:
        """Note the queues that are stuck, and return those that only a second reading can judge."""
        facts = self._facts
        holders = facts.holders
        advancing = facts.advancing_topics
        # Members that pop visit all queues in rotation, so one queue may wait while they are busy.
        is_busy = bool(advancing) or any(
            facts.is_recent(balance.delivered_ago_ms) for balance in facts.balances.values()
        )
        doubtful = []
        for queue, progress in queues.items():
            if progress.is_popped and (is_busy or progress.in_flight or progress.waiting):
                continue  # its offset stands at its oldest reservation, which need not be a stall
            held = None  # what the member that holds the queue says about it
            if queue in holders:
                held = facts.reports[holders[queue]].mq_table[queue]
            if held is not None and held.commit_offset > progress.consumer_offset:
                # The member is ahead of the committed offset, so no stall is noted. Within what the
                # group has fetched, that is progress since its last commit. Beyond it, the group
                # was reset backwards, and the member has not followed yet.
                if held.commit_offset <= progress.pull_offset:
                    facts.seen_advancing.add(queue.topic)
            elif progress.stalled_ms is not None:  # The broker has timed the stall itself.
                if progress.stalled_ms >= facts.stuck_s * 1_000:
                    facts.stalled_s[queue] = progress.stalled_ms / 1_000
            elif progress.lag is not None and queue.topic in advancing:
                # The broker is ours, and will report a time within seconds. The topic advances, so
                # a second reading is not worth the wait.
                continue
            elif queue in facts.heads and facts.age_s(facts.heads[queue]) >= facts.stuck_s:
                # The broker reports no time, and the head is old: the queue is stuck or only slow.
                doubtful.append(queue)
        return doubtful

    async def _reservations(self) -> None:
        facts = self._facts
        queues = self._facts.offsets
        reserved = [
            queue
            for queue, progress in queues.items()
            if (progress.in_flight or progress.waiting) and queue.broker_name in self._masters
        ]
        with self._note_failed_check("the reservations"):
            for queue in sorted(reserved, key=lambda q: -(queues[q].stalled_ms or 0))[:HEADS_MAX]:
                address = self._masters[queue.broker_name]
                if (found := await self._admin.offsets.leases(facts.group, queue, address)).leases:
                    facts.reservations[queue] = found

    async def _observe(self, queues: list[MessageQueue]) -> None:
        """Read the offsets again after `observe_s`, and note the queues that have not moved."""
        facts = self._facts
        if not self._observe_s:
            facts.unchecked.append("stuck members: the broker does not report how long they stand")
            return
        await anyio.sleep(self._observe_s)
        with self._note_failed_check("stuck members"):
            later = (await self._admin.offsets.lag(facts.group)).queues
            for queue in later.keys() & queues:
                if later[queue].consumer_offset == facts.offsets[queue].consumer_offset:
                    facts.stalled_s[queue] = self._observe_s
                else:
                    facts.seen_advancing.add(queue.topic)

    async def _retries(self) -> None:
        """Note whether many deliveries fail, by the brokers' counters of send-backs and reads."""
        facts = self._facts
        retries = retry_topic(self._facts.group)
        with self._note_failed_check("retries"):
            sent_back = await self._sum_counter("SNDBCK_PUT_NUMS")
            if not any(sent_back.values()):
                return
            delivered = await self._sum_counter("GROUP_GET_NUMS")
            spans = (Failures(span, count, delivered[span]) for span, count in sent_back.items())
            failing = (one for one in spans if one.sent_back > one.delivered * RETRIED_SHARE)
            facts.failures = next(failing, None)
            if facts.failures is None:
                return
            facts.delayed_retries = await self._count_delayed_retries()
            for message in await self._admin.messages.newest(retries, 1):
                facts.last_failure = message.properties.get(OUR_DLQ_CAUSE, "")

    async def _count_delayed_retries(self) -> int | None:
        """Count the retries that wait for their delay, or return None for Apache's brokers."""
        facts = self._facts
        if any(progress.lag is None for progress in facts.offsets.values()):
            return None
        due = sum(one.lag for topic, one in facts.balances.items() if is_retry(topic))
        return max(sum(one.retry_copies for one in facts.topic_balances) - due, 0)

    async def _sample_dead_letters(self) -> None:
        facts = self._facts
        dead_letters = self._admin.dead_letters
        waiting = sum(
            one.dead - one.dead_deleted - one.dead_dismissed for one in facts.topic_balances
        )
        # If a broker reports no balances, count in the dead-letter queues instead.
        if any(progress.lag is None for progress in facts.offsets.values()):
            with self._note_failed_check("dead letters"):
                waiting = (await dead_letters.of(facts.group)).waiting
        if not waiting:
            return
        newest = []
        with self._note_failed_check("the causes of dead letters"):
            newest = await dead_letters.peek(facts.group, DEAD_READ_MAX)
        attempts_max = next(iter(facts.configs.values())).retry_max_times
        causes = Counter(cause_of(message, attempts_max) for message in newest)
        facts.dead = DeadSample(waiting, newest[-1].store_timestamp_ms if newest else None, causes)

    async def _sum_counter(self, name: str) -> dict[str, int]:
        """Return one of the group's counters for the last minute and hour, over all masters."""
        group = self._facts.group
        topics = (*self._facts.topics, retry_topic(group))
        keys = [(address, f"{t}@{group}") for address in self._masters.values() for t in topics]
        asked = await ask_each(
            {key: key for key in keys},
            lambda key: self._admin.statistics.counter(key[0], name, key[1]),
        )
        found = asked.all().values()
        return {
            "minute": sum(each.stats_minute.sum for each in found),
            "hour": sum(each.stats_hour.sum for each in found),
        }

    # -- refusals --------------------------------------------------------------------------------

    async def _refusals(self) -> None:
        """Collect the recent requests to consume that access control has refused.

        Each server lists the requests that lacked an account or a right (`gaps`), but only in the
        mode `enforcing` did it refuse them. A request counts if it needed the right `Sub`, and was
        for this group or its topics, or came from a consumer that has reached only a nameserver.
        """
        facts = self._facts
        resources = {f"Group:{facts.group}", *(f"Topic:{topic}" for topic in facts.topics)}
        asked = await self._admin.accounts.reports()
        if not asked.answers and any(isinstance(p, AccessRefused) for p in asked.problems.values()):
            facts.unchecked.append("refused accounts: that needs an administrator")
        facts.refusals = [
            gap
            for report in asked.answers.values()
            for gap in report.gaps
            if report.mode == "enforcing"
            and facts.now_ms - gap.last_ms < REFUSED_MS
            and "Sub" in gap.action.split("|")
            and (gap.resource in resources or gap.address in facts.unseen)
        ]

    async def _bars(self) -> None:
        """Find the topics with stuck queues that the group is forbidden to read."""
        facts = self._facts
        if facts.stalled_s:
            with self._note_failed_check("barred topics"):
                tables = (await self._admin.groups.tables()).partial().values()
                barred = {topic for one in tables for topic in one.barred.get(facts.group, ())}
                facts.barred = sorted(barred & {queue.topic for queue in facts.stalled_s})

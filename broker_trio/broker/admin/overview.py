"""Handles OVERVIEW: one short row for each topic, group or consumer that the sender may inspect.

The web console builds its lists from these rows.

Apache's requests give these figures for one name at a time, or queue by queue for all groups, which
is too much for a list of thousands. An account without rights on the cluster gets only the topics
and groups on which it has rights.
"""

from collections import defaultdict
from collections.abc import Callable, Iterator
from typing import Any, Final, final

import msgspec

from broker_trio.broker.admin.connections import language_name
from broker_trio.broker.admin.offsets import MINUTE_S
from broker_trio.broker.balance.balances import Balances
from broker_trio.broker.consume.sessions import Sessions
from broker_trio.broker.counters import BrokerStats
from broker_trio.broker.groups.offsets import ConsumerOffsets
from broker_trio.broker.tables.groups import BrokerGroups
from broker_trio.broker.tables.topics import BrokerTopics
from broker_trio.model import names
from broker_trio.model.access.policy import Need
from broker_trio.model.codes import RequestCode, ResponseCode
from broker_trio.model.errors import Refused
from broker_trio.model.group import is_paused
from broker_trio.remoting.dispatch import Later, Request, Response, Route
from broker_trio.runtime.slices import Slices, for_each, in_slices
from broker_trio.store.store import Store
from broker_trio.wire.access.rights import GET, READ, by_handler, on_cluster, on_group, on_topic
from broker_trio.wire.overview import (
    TOPICS_NAMED_MAX,
    ConsumerRow,
    GroupRow,
    OverviewRequestHeader,
    TopicRow,
)

NAMES_A_SLICE: Final = 100
KEYS_A_SLICE: Final = 2_000

May = Callable[[Need], bool]


@final
class OverviewAdmin:
    """Lists the topics, groups and consumers of one broker."""

    def __init__(
        self,
        store: Store,
        topics: BrokerTopics,
        groups: BrokerGroups,
        offsets: ConsumerOffsets,
        sessions: Sessions,
        stats: BrokerStats,
        balances: Balances,
        cluster: str,
    ) -> None:
        self._store = store
        self._topics = topics
        self._groups = groups
        self._offsets = offsets
        self._sessions = sessions
        self._stats = stats
        self._balances = balances
        self._on_cluster = on_cluster(GET, cluster)

    def routes(self) -> tuple[Route[Any], ...]:
        note = "ours: the lists of the console"
        return (
            Route(RequestCode.OVERVIEW, OverviewRequestHeader, self.overview,
                  by_handler("any account; it lists what the account may inspect"),
                  "reads", note=note),
        )  # fmt: skip

    def overview(self, request: Request, header: OverviewRequestHeader) -> Later:
        """OVERVIEW (26102, ours): the rows of one kind."""
        kinds = {
            "topics": self._topic_rows,
            "groups": self._group_rows,
            "consumers": self._consumer_rows,
        }
        if header.kind not in kinds:
            text = f"no overview of {header.kind[:40]!r}; there are: {', '.join(kinds)}"
            raise Refused(ResponseCode.INVALID_PARAMETER, text)
        may: May = request.caller.may if request.caller else lambda _need: True

        async def later() -> Response:
            await self._balances.dismissals.catch_up()  # a new master may lack the latest
            return Response(body=await in_slices(kinds[header.kind](may)))

        return later

    def _topic_rows(self, may: May) -> Slices[bytes]:
        sees_all = may(self._on_cluster)

        def rows(name: str) -> Iterator[TopicRow]:
            config = self._topics.get(name)
            if config is not None and (sees_all or may(on_topic(GET, name))):
                count = max(config.read_queue_nums, config.write_queue_nums)
                queues = [one for one in self._store.queues.queues_of(name) if one.queue_id < count]
                messages = sum(one.max_offset - one.min_offset for one in queues)
                rate = self._stats.span("TOPIC_PUT_NUMS", name, MINUTE_S).rate
                yield TopicRow(name, count, messages, rate)

        return _encode_rows(list(self._topics.table), rows)

    def _group_rows(self, may: May) -> Slices[bytes]:
        sees_all = may(self._on_cluster)
        with_offsets = defaultdict[str, list[str]](list)

        def note(key: str) -> None:
            topic, _, group = key.rpartition("@")
            with_offsets[group].append(topic)

        def rows(name: str) -> Iterator[GroupRow]:
            if sees_all or may(on_group(GET, name)):
                yield self._group_row(name, sorted(with_offsets[name]))

        yield from for_each(self._offsets.table, note, KEYS_A_SLICE)
        return (yield from _encode_rows(list(self._groups.table), rows))

    def _group_row(self, group: str, with_offsets: list[str]) -> GroupRow:
        online = self._sessions.consumer_group(group)
        queues_of = self._store.queues.queues_of
        wanted = self._balances.wanted.list_topics(group, with_offsets)
        named = {
            one for one in (*wanted, *(online.topics if online else ())) if not names.is_retry(one)
        }
        row = GroupRow(group, tuple(sorted(named)[:TOPICS_NAMED_MAX]))
        row.has_topic = any(self._topics.get(topic) is not None for topic in named)
        settings = self._groups.get(group)
        row.is_paused = settings is not None and is_paused(settings)
        if online is not None:
            row.members = len(online.channels)
            row.disagrees = online.disagrees or online.waited_s is not None
        for topic in wanted:
            row.out_per_s += self._stats.span("GROUP_GET_NUMS", f"{topic}@{group}", MINUTE_S).rate
            counted = self._balances.count_lag(group, topic)
            row.lag += counted.lag
            row.retrying += counted.retry_leases
        for queue in queues_of(names.dlq_topic(group)):
            row.dead_total += queue.max_offset - queue.min_offset
        if row.dead_total:
            row.dead_waiting = self._balances.dead_waiting(group)
        return row

    def _consumer_rows(self, may: May) -> Slices[bytes]:
        def rows(name: str) -> Iterator[ConsumerRow]:
            online = self._sessions.consumer_group(name)
            if online is not None and may(on_group(READ, name)):
                for one in online.channels.values():
                    address = one.address
                    language = language_name(one.language)
                    yield ConsumerRow(name, one.client_id, address, language or "", one.version)

        return _encode_rows(list(self._sessions.consumers), rows)


def _encode_rows(
    every: list[str], rows: Callable[[str], Iterator[msgspec.Struct]]
) -> Slices[bytes]:
    """The rows of all these names, as one JSON array."""
    parts = []
    for at in range(0, len(every), NAMES_A_SLICE):
        if found := [row for name in every[at : at + NAMES_A_SLICE] for row in rows(name)]:
            parts.append(msgspec.json.encode(found)[1:-1])
        yield
    return b"[" + b",".join(parts) + b"]"

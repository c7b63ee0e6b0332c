"""Finds the topics that hold lite topics (parents), their groups, and a group's progress.

The admin requests of this package read their figures through `LiteLookup`.

The store's index of lite topics has a group's offset as of about a second ago. While the group is
consuming a lite topic (the name is in work), the newer offset is in the reservation table
(broker/lite/).
"""

import heapq
from contextlib import suppress
from typing import NamedTuple, final

import trio

from broker_trio.broker.lite.skips import find_end_of_skips
from broker_trio.broker.pop.reservations import QueueReservations, lite_part_of
from broker_trio.broker.pop.table import ReservationTable
from broker_trio.broker.tables.groups import BrokerGroups, no_group
from broker_trio.broker.tables.topics import BrokerTopics
from broker_trio.model.codes import ResponseCode
from broker_trio.model.errors import Refused
from broker_trio.model.group import SubscriptionGroupConfig
from broker_trio.model.lite import bound_parent, check_lite_topic, is_lite_parent, is_wildcard_group
from broker_trio.model.topic import TopicConfig
from broker_trio.store.lite.state import LiteTopic
from broker_trio.store.store import Store


class WorstBacklogs(NamedTuple):
    """The lite topics in which a group is furthest behind.

    `largest` is sorted. `oldest` are candidates, which the caller sorts by their store times.
    """

    largest: list[LiteTopic]
    oldest: list[LiteTopic]


def invalid(remark: str) -> Refused:
    return Refused(ResponseCode.INVALID_PARAMETER, remark)


@final
class LiteLookup:
    """Read access to the lite topics of one broker. Its methods raise `Refused`."""

    def __init__(
        self,
        store: Store,
        topics: BrokerTopics,
        groups: BrokerGroups,
        reservations: ReservationTable,
    ) -> None:
        self.index = store.lite
        self.reader = store.lite_reader
        self.reservations = reservations
        self._topics = topics
        self._groups = groups

    def parents(self) -> list[TopicConfig]:
        return [config for config in self._topics.table.values() if is_lite_parent(config)]

    def require_parent(self, topic: str) -> TopicConfig:
        config = self._topics.require(topic)
        if not is_lite_parent(config):
            raise invalid(
                f"topic {topic} is no parent of lite topics: its message.type is not LITE"
            )
        return config

    def require_group(
        self, group: str, parent: str | None = None
    ) -> tuple[SubscriptionGroupConfig, str]:
        """A lite group and its parent, which must be `parent` if that is given."""
        config = self._groups.get(group)
        if config is None:
            raise no_group(group)
        bound = bound_parent(config)
        if bound is None:
            raise invalid(f"group {group} consumes no lite topics: it has no lite.bind.topic")
        if parent not in {None, bound}:
            raise invalid(f"group {group} is bound to {bound}, not to {parent}")
        return config, bound

    def groups_by_parent(self) -> dict[str, list[str]]:
        found: dict[str, list[str]] = {}
        for config in self._groups.table.values():
            if parent := bound_parent(config):
                found.setdefault(parent, []).append(config.group_name)
        return {parent: sorted(groups) for parent, groups in found.items()}

    async def count(self, parent: str) -> int:
        await self.index.catch_up()
        totals = self.index.totals(parent)
        return 0 if totals is None else totals.count

    def count_unclaimed(self, parent: str) -> int:
        """Count the stored messages that no lite group of the parent has consumed or waits for.

        The totals do not tell which lite topics two groups share, so only the group with the most
        messages counts. Groups that divide a parent among them make the result too high.
        """
        totals = self.index.totals(parent)
        groups = [one for one in self._groups.table.values() if bound_parent(one) == parent]
        if totals is None or not groups or any(map(is_wildcard_group, groups)):
            return 0
        claimed = 0
        for config in groups:
            if own := totals.of_group(config.group_name):
                claimed = max(claimed, own.waiting + own.passed_live)
        return totals.live - claimed

    async def find(self, parent: str, name: str) -> LiteTopic | None:
        try:
            check_lite_topic(name)
        except ValueError as error:
            raise invalid(str(error)) from error
        return await self.index.find(parent, name)

    def in_work(self, parent: str, group: str) -> dict[str, QueueReservations]:
        reservations = self.reservations.lite.get((parent, group))
        return {} if reservations is None else reservations.queues

    def offset_of(self, parent: str, topic: LiteTopic, group: str) -> int | None:
        """The group's first unacknowledged message; None if it has never started here."""
        queue = self.in_work(parent, group).get(topic.name)
        return topic.cursor_of(group) if queue is None else queue.lowest

    def find_skipped_to(self, parent: str, topic: LiteTopic, group: str) -> int:
        """The offset from which the group has skipped no message that is still stored."""
        queue = self.in_work(parent, group).get(topic.name)
        skipped = None if queue is None else lite_part_of(queue).skipped
        offset = self.offset_of(parent, topic, group) or 0
        return find_end_of_skips(topic.skipped_of(group) if skipped is None else skipped, offset)

    def backlog_of(self, parent: str, topic: LiteTopic, group: str) -> int:
        offset = self.offset_of(parent, topic, group) or 0
        return max(topic.end - max(offset, topic.first), 0)

    async def find_worst(
        self, parent: str, group: str, count: int, *, started_only: bool
    ) -> WorstBacklogs:
        """Find the lite topics with the group's largest and oldest backlogs, by a full scan.

        Some of them may have no backlog any more.
        """
        indexed = await self.reader.backlog(parent, group, count, with_cursor=started_only)
        # A name that is stuck at its first message has no offset in the index yet.
        in_work = []
        for name, queue in self.in_work(parent, group).items():
            with suppress(trio.WouldBlock):  # it has left the cache, which holds the recent names
                if queue.count and (topic := self.index.find_nowait(parent, name)) is not None:
                    in_work.append(topic)
        largest = {topic.name: topic for topic in (*indexed.largest, *in_work)}.values()
        oldest = heapq.nsmallest(count, in_work, lambda topic: topic.first_position)
        return WorstBacklogs(
            heapq.nlargest(count, largest, lambda topic: self.backlog_of(parent, topic, group)),
            list({topic.name: topic for topic in (*indexed.oldest, *oldest)}.values()),
        )

    async def read_unread_ms(self, parent: str, topic: LiteTopic, group: str) -> int:
        """The store time of the group's first unacknowledged message; -1 without one."""
        backlog = self.backlog_of(parent, topic, group)
        if not backlog:
            return -1
        return await self.reader.store_time_at(parent, topic.name, topic.end - backlog)

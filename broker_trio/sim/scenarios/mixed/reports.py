"""Compares what the product reports about a group with the model (I48).

A figure of the balance must be within the model's bounds, unless the product calls it an estimate.
While nothing has disturbed a group, no figure may be one.
"""

from collections import Counter
from typing import Final, NamedTuple, final

from broker_trio.client.admin.admin import Admin
from broker_trio.model.names import dlq_topic, pop_retry_topic_v2, retry_topic
from broker_trio.sim.scenarios.mixed.cluster import MixedCluster
from broker_trio.sim.scenarios.mixed.model import DeliveryModel, ModelGroup, StoredCopy
from broker_trio.sim.scenarios.mixed.steps import EVERY_TAG, TOPIC

OPEN_STATES: Final = ("waiting", "in_flight", "retrying")


class GroupReport(NamedTuple):
    """The product's figures by name, and the names of those that it calls estimates."""

    figures: Counter[str]
    estimates: set[str]


class FigureBounds(NamedTuple):
    """What the model allows for a figure. The two differ only by what no client can know."""

    least: int
    most: int

    def __str__(self) -> str:
        return str(self.least) if self.least == self.most else f"{self.least} to {self.most}"


async def ask_for_report(admin: Admin, group: str) -> GroupReport:
    """Raises `ClientError`."""
    lag = await admin.offsets.lag(group)
    dead = await admin.dead_letters.of(group)
    figures = Counter({"lag": lag.messages, "listed dead letters": dead.waiting})
    balance = lag.balances.get(TOPIC)
    if balance is None:
        return GroupReport(figures, set())
    for state, count in balance.counts().items():
        figures["open" if state in OPEN_STATES else state] += count
    for cause, count in balance.skipped.items():
        figures[f"skipped by {cause}"] = count
    figures["stored"] = balance.stored
    figures["dead"] -= balance.dead_deleted
    return GroupReport(figures, set(balance.estimates()))


@final
class ExpectedReport:
    """The model's bounds for one group, from the records that the queues have now."""

    def __init__(self, model: DeliveryModel, group: ModelGroup, *, is_running: bool) -> None:
        self._model = model
        self._group = group
        self._is_running = is_running
        self._stored: list[StoredCopy] = []
        self._retries: list[StoredCopy] = []
        self._dead: list[StoredCopy] = []

    async def read(self, cluster: MixedCluster) -> None:
        self._stored = await cluster.read(TOPIC)
        self._retries = await cluster.read(retry_topic(self._group.name))
        if self._group.was_interrupted:  # a crash can repeat the move of retries to this topic
            self._retries += await cluster.read(pop_retry_topic_v2(self._group.name, TOPIC))
        self._dead = await cluster.read(dlq_topic(self._group.name))

    def find_difference(self, report: GroupReport) -> str:
        """Return the first figure that differs as a sentence, or else nothing."""
        unexplained = set(report.estimates) - ({"done"} if self._group.may_estimate_done else set())
        if unexplained and not self._group.may_repeat:
            return f"the product only estimates {sorted(unexplained)}, without any fault"
        for name, bounds in self._list_bounds().items():
            figure = report.figures[name]
            if name not in report.estimates and not bounds.least <= figure <= bounds.most:
                return f"the product reports {name} = {figure}, the model has {bounds}"
        return ""

    def _list_bounds(self) -> dict[str, FigureBounds]:
        group = self._group
        deleted = self._model.deleted_for_space
        stored = len(self._stored) + deleted
        return {
            "lag": self._bound_open(),
            "listed dead letters": self._bound_dead(),
            "stored": FigureBounds(len(self._stored), stored),
            "open": self._bound_open_in_balance(),
            "dead": self._bound_dead(),
            "done": self._bound_done(),
            "filtered": FigureBounds(0, self._count_rejected() + deleted),
            "skipped by reset": FigureBounds(0, stored if group.was_reset else 0),
            "skipped by retention": FigureBounds(0, deleted),
            "skipped by expired": FigureBounds(0, self._count_expired()),
            "skipped by damaged": FigureBounds(0, 0),
            "unknown": FigureBounds(0, stored if group.may_repeat else 0),
        }

    def _list_finished(self) -> set[str]:
        """The messages that the group has acknowledged for certain, with all their copies."""
        group = self._group
        if group.may_repeat:
            return set()
        copies = Counter(copy.name for copy in self._stored)
        return {name for name in group.handled - group.debts.keys() if copies[name] == 1}

    def _bound_open(self) -> FigureBounds:
        group = self._group
        if self._is_running:  # lite topics that an earlier member has named stay in the lag
            left = [
                one for one in self._stored if not group.selects(self._model.messages[one.name])
            ]
            return FigureBounds(0, len(left) if group.kind.names_lite_topics else 0)
        finished = self._list_finished()
        unfinished = [one for one in self._stored + self._retries if one.name not in finished]
        unpaid = [name for name in group.list_unpaid(self._dead) if not self._may_be_unnamed(name)]
        return FigureBounds(len(unpaid), len(unfinished))

    def _bound_open_in_balance(self) -> FigureBounds:
        """Dead letters that outlive their topic or group may displace open messages in the sum."""
        bounds = self._bound_open()
        orphans = 0
        if self._model.was_topic_recreated:
            orphans += sum(self._model.messages[copy.name].is_deleted for copy in self._dead)
        orphans += self._group.dead_before_deletion
        return FigureBounds(max(bounds.least - orphans, 0), bounds.most)

    def _may_be_unnamed(self, name: str) -> bool:
        """Whether a message may be in a lite topic that the group has no offset in."""
        group = self._group
        if self._is_running or not group.kind.names_lite_topics:
            return False
        return self._model.messages[name].lite_topic not in group.started_lite_topics

    def _count_expired(self) -> int:
        if not self._group.kind.is_lite:
            return 0
        expired = sum(self._model.messages[copy.name].has_expired for copy in self._stored)
        return expired + self._model.deleted_for_space

    def _bound_dead(self) -> FigureBounds:
        group = self._group
        waiting = len([copy for copy in self._dead if copy not in group.returned])
        most = len(self._dead) if group.was_interrupted else waiting
        return FigureBounds(max(waiting - group.maybe_returned, 0), most)

    def _bound_done(self) -> FigureBounds:
        """A message that counts as done without a handler's success was skipped uncounted."""
        handled = sum(copy.name in self._group.handled for copy in self._stored)
        return FigureBounds(len(self._list_finished()), handled + self._model.deleted_for_space)

    def _count_rejected(self) -> int:
        filters = {self._group.tag, *self._group.filters_until_s} - {EVERY_TAG}
        count = 0
        for copy in self._stored:
            message = self._model.messages[copy.name]
            is_gone = (
                message.has_expired and self._group.kind.is_lite
            )  # perhaps before it was named
            count += bool(filters - {message.tag}) or is_gone or self._may_be_unnamed(copy.name)
        return count

"""Compares what the product reports about a group with the model (I48).

The simulation `mixed` checks the figures that an operator would see: a group's lag, its dead
letters, and its balance. The *open count* is the sum of the balance's unfinished states. I48 is the
invariant that these figures are right.

A figure must be within the model's bounds. An estimate (broker/balance/balances.py) may miss the
bounds by as many messages as disturbances could affect, and without such messages no figure may be
an estimate. The range that the product gives for an estimate must overlap the model's.

The model's group has sets of message names:

    debts         it must still get these
    handled       a handler has succeeded
    exposed       these may come again after a disturbance; `doubtful`: they were ever exposed
    interrupted   these may have used up attempts without a handler failing

Each stored record of a message counts as a copy, and `returned` has the dead letters that were sent
back. A lite group's members name a lite topic to subscribe to it.
"""

from collections import Counter
from typing import Final, NamedTuple, final

from broker_trio.client.admin.admin import Admin
from broker_trio.model.names import dlq_topic, pop_retry_topic_v2, retry_topic
from broker_trio.wire.balance import CountBounds
from tests.simulator.scenarios.mixed.cluster import MixedCluster
from tests.simulator.scenarios.mixed.group import ModelGroup, StoredCopy
from tests.simulator.scenarios.mixed.model import DeliveryModel
from tests.simulator.scenarios.mixed.steps import EVERY_TAG, TOPIC

OPEN_STATES: Final = ("waiting", "in_flight", "retrying")


class GroupReport(NamedTuple):
    """The product's figures by name, and the range that it gives for each estimate."""

    figures: Counter[str]
    estimates: dict[str, CountBounds]


class FigureBounds(NamedTuple):
    """What the model allows for a figure. The two differ only by what no client can know."""

    least: int
    most: int

    def __str__(self) -> str:
        return str(self.least) if self.least == self.most else f"{self.least} to {self.most}"


async def ask_for_report(admin: Admin, group: str) -> GroupReport:
    """Ask the brokers for their figures of a group. Raises `ClientError`."""
    lag = await admin.offsets.lag(group)
    dead = await admin.dead_letters.of(group)
    figures = Counter({"lag": lag.messages, "listed dead letters": dead.waiting})
    balance = lag.balances.get(TOPIC)
    if balance is None:
        return GroupReport(figures, {})
    for state, count in balance.counts().items():
        figures["open" if state in OPEN_STATES else state] += count
    for cause, count in balance.skipped.items():
        figures[f"skipped by {cause}"] = count
    figures["stored"] = balance.stored
    # The model knows only the stored letters. The state may have dropped the others as a surplus.
    figures["stored dead letters"] = balance.dead - balance.dead_deleted
    figures["dead"] = min(figures["dead"], figures["stored dead letters"])
    ranges = balance.bounds()
    return GroupReport(figures, {state: ranges[state] for state in balance.estimates()})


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
        moved = await cluster.read(pop_retry_topic_v2(self._group.name, TOPIC))
        # A crash can repeat the move of retries to that topic.
        self._retries += [copy for copy in moved if copy.name in self._group.interrupted]
        self._dead = await cluster.read(dlq_topic(self._group.name))

    def find_difference(self, report: GroupReport) -> str:
        """Return the first figure that differs as a sentence, or else nothing."""
        margin = self._count_doubtful()
        estimated = set(report.estimates)
        # After the topic was deleted and created again, these three may be estimates without any
        # disturbance: a retry or dead letter does not say which of the two topics it is from.
        if self._model.was_topic_recreated:
            estimated -= {"retrying", "dead", "done"}
        if estimated and not margin:
            return f"the product only estimates {sorted(estimated)}, without a disturbance"
        for name, bounds in self._list_bounds().items():
            figure = report.figures[name]
            if name in report.estimates:
                claimed = FigureBounds(*report.estimates[name])
                if claimed.most < bounds.least or claimed.least > bounds.most:
                    return f"the product bounds {name} by {claimed}, the model has {bounds}"
                if not bounds.least - margin <= figure <= bounds.most + margin:
                    allowed = f"{bounds} ± {margin}"
                    return f"the product estimates {name} = {figure}, the model has {allowed}"
            elif not bounds.least <= figure <= bounds.most:
                return f"the product reports {name} = {figure}, the model has {bounds}"
        return ""

    def _count_doubtful(self) -> int:
        """The records whose fate a broker may not have seen, or may count twice."""
        copies = Counter(copy.name for copy in self._stored + self._retries + self._dead)
        exposed = sum(max(copies[name], 1) for name in self._group.doubtful)
        return exposed + self._model.deleted_for_space

    def _list_bounds(self) -> dict[str, FigureBounds]:
        deleted = self._model.deleted_for_space
        stored = len(self._stored) + deleted
        passed = sum(copy.name in self._group.maybe_skipped for copy in self._stored)
        return {
            "lag": self._bound_open(),
            "listed dead letters": self._bound_listed_dead(),
            "stored": FigureBounds(len(self._stored), stored),
            "open": self._bound_open_in_balance(),
            "stored dead letters": self._bound_dead_in_balance(),
            "dead": self._bound_dead_in_balance(),
            "done": self._bound_done(),
            "filtered": FigureBounds(0, self._count_rejected() + deleted),
            "skipped by reset": FigureBounds(0, passed + deleted),
            "skipped by retention": FigureBounds(0, deleted),
            "skipped by expired": FigureBounds(0, self._count_expired()),
            "skipped by damaged": FigureBounds(0, 0),
            "unknown": FigureBounds(0, self._count_doubtful()),
        }

    def _list_finished(self) -> set[str]:
        """The messages that the group has acknowledged for certain, with all their copies."""
        group = self._group
        copies = Counter(copy.name for copy in self._stored)
        certain = group.handled - group.debts.keys() - group.exposed
        return {name for name in certain if copies[name] == 1}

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
        """Bound the balance's open messages. Orphaned dead letters may displace some of them."""
        bounds = self._bound_open()
        return FigureBounds(max(bounds.least - self._count_orphans(), 0), bounds.most)

    def _count_orphans(self) -> int:
        """Count the dead letters from before a deletion of the group's offsets or of the topic."""
        names = set(self._group.before_deletion)
        if self._model.was_topic_recreated:
            names.update(one.name for one in self._model.messages.values() if one.is_deleted)
        return sum(copy.name in names for copy in self._dead)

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
        waiting = sum(copy not in group.returned for copy in self._dead)
        # A fault can lose the note that a letter was sent back, as it can lose a commit.
        again = sum(
            copy in group.returned and copy.name in group.interrupted for copy in self._dead
        )
        return FigureBounds(max(waiting - group.maybe_returned, 0), waiting + again)

    def _bound_dead_in_balance(self) -> FigureBounds:
        """Bound the balance's dead letters, which may omit duplicates and orphaned ones."""
        bounds = self._bound_dead()
        names = [copy.name for copy in self._dead if copy not in self._group.returned]
        surplus = len(names) - len(set(names)) + self._count_orphans()
        return FigureBounds(max(bounds.least - surplus, 0), bounds.most)

    def _bound_listed_dead(self) -> FigureBounds:
        group = self._group
        dead = self._bound_dead()
        letters = {(copy.broker, copy.offset) for copy in self._dead if copy not in group.returned}
        return FigureBounds(
            max(dead.least - len(letters & group.maybe_dismissed), 0),
            dead.most - len(letters & group.dismissed),
        )

    def _bound_done(self) -> FigureBounds:
        """Bound the figure `done`. A higher one would hide messages that were skipped."""
        handled = sum(copy.name in self._group.handled for copy in self._stored)
        # The surplus retries and dead letters of a repeated message are taken from this figure.
        surplus = sum(copy.name in self._group.doubtful for copy in self._dead + self._retries)
        least = len(self._list_finished() - self._group.doubtful) - surplus
        return FigureBounds(max(least, 0), handled + self._model.deleted_for_space)

    def _count_rejected(self) -> int:
        """Count the stored records that the product may report as filtered out."""
        filters = {self._group.tag, *self._group.filters_until_s} - {EVERY_TAG}
        count = 0
        for copy in self._stored:
            message = self._model.messages[copy.name]
            is_gone = (
                message.has_expired and self._group.kind.is_lite
            )  # perhaps before it was named
            count += bool(filters - {message.tag}) or is_gone or self._may_be_unnamed(copy.name)
        return count

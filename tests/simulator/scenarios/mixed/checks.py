"""Checks a simulated cluster, once its faults have ended, against what each group must get.

A mixed run calls these checks at each check step and at its end. An owed message that the group has
neither handled nor made a dead letter is *unpaid*. A message's body is its name.

The invariants, with the constants that name them here, are:

    I46  ACCOUNTED   every acknowledged message is stored; each group handles or dead-letters it
    I47  MOVING      no group stands still for longer than the documented time
    I48  REPORTED    what the product reports about a group agrees with the model
    I49              a lite group handles the messages of a lite topic in their order
    I53  CONFIRMED   an operator's change that has succeeded stays in effect
    I54  REPLICATED  a master and its slave agree while the slave is in sync
    I62  STORED_ONCE a broker does not store the repeat of a send again
    I68              an ordering key does not move while it has unread messages (key_order.py)

A wrong figure (I48) is only noted, so that the run goes on and delivery is judged to its end.
"""

from collections import Counter
from math import inf
from typing import Final, final

import trio

from broker_trio.client.admin.admin import Admin
from broker_trio.client.errors import ClientError
from broker_trio.model.names import dlq_topic, retry_topic
from tests.simulator.checkers.verdict import Violation, WrongFigure
from tests.simulator.scenarios.mixed.cluster import MixedCluster
from tests.simulator.scenarios.mixed.group import ModelGroup
from tests.simulator.scenarios.mixed.members import MixedMembers
from tests.simulator.scenarios.mixed.model import (
    ACCOUNTED,
    CONFIRMED,
    MOVING,
    REPLICATED,
    REPORTED,
    STORED_ONCE,
    DeliveryModel,
)
from tests.simulator.scenarios.mixed.replica_checks import find_replica_difference
from tests.simulator.scenarios.mixed.report_checks import (
    ExpectedReport,
    GroupReport,
    ask_for_report,
)
from tests.simulator.scenarios.mixed.steps import RETRIES, TOPIC, ConsumerKind, Handling

POLL_S: Final = 1.0
STORED_S: Final = 40.0  # for delays, timers and the checks of transactions
STILL_S: Final = 10.0  # how long a group may finish no message; a retry takes 5 s
BUSY_S: Final = 900.0  # a group that takes longer repeats messages without end
REPORT_S: Final = 25.0  # a pull is held for 15 s, and offsets are committed every 5 s
REPLICATED_S: Final = 15.0  # without a delivery
GUILTY: Final = (Handling.FAILS, Handling.REJECTS, Handling.KILLS)  # these may end as dead letters
SHOWN_MAX: Final = 6


def _show(names: list[str]) -> str:
    more = len(names) - SHOWN_MAX
    return ", ".join(names[:SHOWN_MAX]) + (f" and {more} more" if more > 0 else "")


@final
class MixedChecks:
    """The checks, which raise `Violation`. `wrong_figure` is the first one that was seen."""

    def __init__(
        self, admin: Admin, cluster: MixedCluster, model: DeliveryModel, members: MixedMembers
    ) -> None:
        self._admin = admin
        self._cluster = cluster
        self._model = model
        self._members = members
        self.wrong_figure: WrongFigure | None = None

    def check_tables(self) -> None:
        """Check that each master has the topic and the groups as they were last confirmed."""
        for broker in self._cluster.in_service:
            parts = self._cluster.parts(self._cluster.order_hosts(broker)[0])
            topic = parts.topics.get(TOPIC)
            if topic is None or topic.read_queue_nums != self._model.queues:
                text = f"{broker} should have {self._model.queues} queues, and has {topic}"
                raise Violation(CONFIRMED, text)
            for group in self._model.groups.values():
                config = parts.groups.get(group.name)
                if config is None or config.retry_max_times != RETRIES:
                    raise Violation(CONFIRMED, f"{broker} has lost the settings of {group.name}")
                if config.consume_enable == group.is_paused:
                    change = "pause" if group.is_paused else "end of the pause"
                    raise Violation(CONFIRMED, f"{broker} has lost the {change} of {group.name}")
                # If the group's offsets were deleted and nothing has made new ones, none may exist.
                if group.is_forgotten and parts.offsets.queues(group.name, TOPIC):
                    raise Violation(CONFIRMED, f"{broker} has deleted offsets of {group.name}")

    async def check_delivery(self) -> None:
        """Check that all messages are stored, and that each running group finishes its own."""
        await self._check_stored()
        await self._check_stored_once()
        for group in self._model.groups.values():
            if self._members.of_group[group.name]:
                await self._check_consumed(group)
                group.knows_new_broker = self._model.before_new_broker is not None

    async def check_all(self) -> None:
        await self.check_delivery()
        for group in self._model.groups.values():
            if group.has_started and group.kind is not ConsumerKind.BROADCAST:
                await self._check_dead_letters(group)
                await self._check_report(group)
            await self._check_unwanted(group)
        if self._model.violations:
            raise self._model.violations[0]
        if self._cluster.has_pairs:
            for broker in self._cluster.in_service:
                await self._check_replicas(broker)

    async def _check_replicas(self, broker: str) -> None:
        model = self._model
        topics = [TOPIC, *map(retry_topic, model.groups), *map(dlq_topic, model.groups)]
        deliveries = model.deliveries
        moved_s = trio.current_time()
        while difference := await find_replica_difference(self._cluster, broker, topics):
            if deliveries != model.deliveries:
                deliveries = model.deliveries
                moved_s = trio.current_time()
            if trio.current_time() > moved_s + REPLICATED_S:
                raise Violation(REPLICATED, f"the replicas of {broker} differ in {difference}")
            await trio.sleep(POLL_S / 2)

    async def _check_unwanted(self, group: ModelGroup) -> None:
        """Check that a group got no message that a reset had skipped, and no needless repeat.

        A repeat is needless long after its commit. A message that is stored twice is exempt.
        """
        if not group.unskipped and not group.repeated:
            return
        copies = Counter(copy.name for copy in await self._cluster.read(TOPIC))
        single = {one.name for one in self._model.list_kept() if copies[one.name] == 1}
        who = f"{group.name} ({group.kind})"
        if names := sorted(group.unskipped & single):
            raise Violation(CONFIRMED, f"{who} got {_show(names)}, which a reset had skipped")
        if names := sorted(group.repeated & single):
            raise Violation(ACCOUNTED, f"{who} got {_show(names)} again, long after the commit")

    async def _check_stored(self) -> None:
        deadline = trio.current_time() + STORED_S
        while missing := await self._list_missing():
            if trio.current_time() > deadline:
                raise Violation(ACCOUNTED, f"no queue has the acknowledged {_show(missing)}")
            await trio.sleep(POLL_S)

    async def _check_stored_once(self) -> None:
        copies = Counter((copy.broker, copy.name) for copy in await self._cluster.read(TOPIC))
        for (broker, name), count in copies.items():
            if count > 1 and self._model.messages[name].is_stored_once:
                raise Violation(STORED_ONCE, f"{broker} has stored {name} {count} times")

    async def _list_missing(self) -> list[str]:
        stored = {copy.name for copy in await self._cluster.read(TOPIC)}
        if undeleted := sorted(name for name in stored if self._model.messages[name].must_be_gone):
            raise Violation(CONFIRMED, f"{_show(undeleted)} outlived the deletion of the topic")
        absent = [one for one in self._model.messages.values() if one.name not in stored]
        for message in absent:
            if message.may_be_lost:
                message.is_acknowledged = False
        return [one.name for one in absent if one.is_acknowledged and not one.is_deleted]

    async def _list_unpaid(self, group: ModelGroup) -> list[str]:
        dead_letters = await self._cluster.read(dlq_topic(group.name))
        group.dead_copies = Counter(copy.name for copy in dead_letters)
        return group.list_unpaid(dead_letters)

    async def _check_consumed(self, group: ModelGroup) -> None:
        """Wait until the group has finished all that it is owed; raise if it stops progressing.

        Any handled message counts as progress, since it may be queued before an owed one.
        """
        began_s = trio.current_time()
        moved_s = began_s
        finished = None
        while unpaid := await self._list_unpaid(group):
            now = trio.current_time()
            progress = group.successes + len(await self._cluster.read(dlq_topic(group.name)))
            if progress != finished and now < began_s + BUSY_S:
                finished = progress
                moved_s = now
            if now > max(moved_s, group.may_wait_until_s) + STILL_S:
                raise await self._blame(group, unpaid)
            await trio.sleep(POLL_S)

    async def _blame(self, group: ModelGroup, unpaid: list[str]) -> Violation:
        """Return the violation for unfinished messages: a stall if there is lag, else a loss."""
        who = f"{group.name} ({group.kind})"
        try:
            report = await ask_for_report(self._admin, group.name)
        except ClientError as error:
            return Violation(ACCOUNTED, f"{who} never finished {_show(unpaid)}; no lag: {error}")
        if report.figures["lag"]:
            return Violation(MOVING, f"{who} stands still before {_show(unpaid)}")
        return Violation(ACCOUNTED, f"{who} has no lag, and never finished {_show(unpaid)}")

    async def _check_dead_letters(self, group: ModelGroup) -> None:
        """Check that each dead letter has a cause: a failing handler, or a fault or crash."""
        dead = await self._cluster.read(dlq_topic(group.name))
        messages = self._model.messages
        undisturbed = [copy.name for copy in dead if copy.name not in group.interrupted]
        innocent = [name for name in undisturbed if messages[name].handling not in GUILTY]
        if innocent:
            text = f"{_show(innocent)} became dead letters of {group.name} without failing"
            raise Violation(ACCOUNTED, text)

    async def _check_report(self, group: ModelGroup) -> None:
        """Wait until the product's figures match the model, or else set `wrong_figure`.

        The wait continues while the lag falls: the group may be handling messages that it is not
        owed.
        """
        moved_s = trio.current_time()
        lowest_lag = inf
        while True:
            try:
                report = await ask_for_report(self._admin, group.name)
            except ClientError as error:
                difference = f"no report: {error}"
            else:
                difference = await self._find_difference(group, report)
                if report.figures["lag"] < lowest_lag:
                    lowest_lag = report.figures["lag"]
                    moved_s = trio.current_time()
            if not difference:
                # If the group has members, matching figures show that it has committed everything.
                if self._members.of_group[group.name]:
                    group.note_caught_up()
                return
            if self.wrong_figure is not None:
                return  # Only the run's first wrong figure is reported, so waiting gains nothing.
            if trio.current_time() > max(moved_s, group.may_wait_until_s) + REPORT_S:
                text = f"{group.name} ({group.kind}): {difference}"
                self.wrong_figure = WrongFigure(REPORTED, text)
                return
            await trio.sleep(2 * POLL_S)

    async def _find_difference(self, group: ModelGroup, report: GroupReport) -> str:
        is_running = bool(self._members.of_group[group.name])
        expected = ExpectedReport(self._model, group, is_running=is_running)
        await expected.read(self._cluster)
        return expected.find_difference(report)

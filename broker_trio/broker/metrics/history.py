"""Records each minute the rates and the lag of every topic and group, for the console's charts.

The request HISTORY returns the last hour of one topic, one group or the cluster, which is its
`subject`.

    in         how far the ends of the queues have moved
    lag        the messages that the group has not consumed
    consumed   what came in, less the growth of the lag, and what retention deleted unread

All three follow from offsets, which a slave has too, so the hour outlasts a failover. It is kept
only in memory: 720 bytes for each topic and group that had messages or lag in that time. Deleted
ones are dropped each minute, so the limits of those tables also limit this one.
"""

from array import array
from collections import defaultdict
from collections.abc import Callable
from typing import Any, Final, final

import msgspec
import trio

from broker_trio.broker.balance.balances import Balances
from broker_trio.broker.groups.offsets import ConsumerOffsets
from broker_trio.broker.tables.groups import TOOL_GROUPS, BrokerGroups
from broker_trio.broker.tables.topics import BrokerTopics
from broker_trio.model import names
from broker_trio.model.codes import RequestCode, ResponseCode
from broker_trio.model.errors import Refused
from broker_trio.remoting.dispatch import Request, Response, Route
from broker_trio.runtime.seams import Clock
from broker_trio.runtime.slices import Slices, for_each, in_slices
from broker_trio.store.store import Store
from broker_trio.wire.access.rights import GET, by_handler, on_cluster, on_group, on_topic
from broker_trio.wire.history import MINUTES, BrokerHistory, HistoryRequestHeader, MinuteFigures

MINUTE_S: Final = 60.0
NAMES_A_SLICE: Final = 100
KEYS_A_SLICE: Final = 2_000
FIGURES: Final = len(MinuteFigures.__struct_fields__)
IDLE: Final = MinuteFigures()

SubjectKey = tuple[str, str]  # a `Subject` and its name
CLUSTER: Final[SubjectKey] = ("cluster", "")


class OffsetReading(msgspec.Struct):
    """The state of all queues at the end of one minute."""

    minute: int
    at_s: float
    ends: dict[str, int] = {}  # by topic: the sum of its queues' end offsets
    lags: dict[tuple[str, str], int] = {}  # by group and topic
    deleted: dict[tuple[str, str], int] = {}  # the same, where retention deleted unread messages


@final
class LastHour:
    """The figures of the last `MINUTES` minutes, in a ring for each subject. Does no I/O."""

    def __init__(self) -> None:
        self._rings: dict[SubjectKey, array[float]] = {}
        self._recorded: list[int | None] = [None] * MINUTES  # the minute that each slot holds
        self._newest = 0

    def record(self, minute: int, figures: dict[SubjectKey, MinuteFigures]) -> Slices[None]:
        """Store one minute. A subject that is not in `figures` was idle."""
        slot = minute % MINUTES

        def write(key: SubjectKey) -> None:
            found = figures.get(key, IDLE)
            if key not in self._rings:
                self._rings[key] = array("f", [0.0]) * (MINUTES * FIGURES)
            ring = self._rings[key]
            ring[slot * FIGURES : (slot + 1) * FIGURES] = array("f", msgspec.structs.astuple(found))
            if found == IDLE and not any(ring):
                del self._rings[key]

        self._recorded[slot] = None
        active = [key for key, found in figures.items() if found != IDLE]
        yield from for_each(dict.fromkeys([*self._rings, *active]), write, NAMES_A_SLICE)
        self._recorded[slot] = minute
        self._newest = minute

    def drop_deleted(self, exists: Callable[[SubjectKey], bool]) -> Slices[None]:
        def drop_if_deleted(key: SubjectKey) -> None:
            if not exists(key):
                del self._rings[key]

        yield from for_each(self._rings, drop_if_deleted, KEYS_A_SLICE)

    def read(self, key: SubjectKey) -> list[MinuteFigures | None]:
        """Return a subject's figures, newest minute first, with None for unrecorded minutes."""
        ring = self._rings.get(key)
        found: list[MinuteFigures | None] = []
        for minute in range(self._newest, self._newest - MINUTES, -1):
            slot = minute % MINUTES
            if self._recorded[slot] != minute:
                found.append(None)
            elif ring is None:
                found.append(IDLE)
            else:
                found.append(MinuteFigures(*ring[slot * FIGURES : (slot + 1) * FIGURES]))
        return found

    def __len__(self) -> int:
        return len(self._rings)


def figures_between(
    before: OffsetReading, after: OffsetReading
) -> Slices[dict[SubjectKey, MinuteFigures]]:
    """The figures of each subject. Those of a topic and of the cluster add up all their groups."""
    elapsed_s = after.at_s - before.at_s
    totals = defaultdict[SubjectKey, MinuteFigures](MinuteFigures)

    def count_arrivals(topic: str) -> int:
        # The ends move back when a topic is created again, or a replica cuts off its log.
        return max(after.ends.get(topic, 0) - before.ends.get(topic, 0), 0)

    def add(key: SubjectKey, figures: MinuteFigures) -> None:
        if figures != IDLE:
            totals[key] = totals[key].plus(figures)

    def add_topic(topic: str) -> None:
        figures = MinuteFigures(in_per_s=count_arrivals(topic) / elapsed_s)
        add(("topic", topic), figures)
        if not names.is_system_topic(topic) and names.group_of(topic) is None:
            add(CLUSTER, figures)

    def add_group(key: tuple[str, str]) -> None:
        group, topic = key
        arrived = count_arrivals(topic)
        lag = after.lags[key]
        # A group that is new in a topic has not consumed the older messages that it skipped.
        deleted = after.deleted.get(key, 0) - before.deleted.get(key, 0)
        consumed = max(arrived + before.lags.get(key, 0) - lag - deleted, 0)
        add(("group", group), MinuteFigures(arrived / elapsed_s, consumed / elapsed_s, lag))
        for whole in (("topic", topic), CLUSTER):
            add(whole, MinuteFigures(0.0, consumed / elapsed_s, lag))

    yield from for_each(after.ends, add_topic, NAMES_A_SLICE)
    yield from for_each(after.lags, add_group, NAMES_A_SLICE)
    return totals


@final
class HistoryRecorder:
    """Reads the offsets of one broker each minute."""

    def __init__(
        self,
        store: Store,
        topics: BrokerTopics,
        groups: BrokerGroups,
        offsets: ConsumerOffsets,
        balances: Balances,
        clock: Clock,
        cluster: str,
    ) -> None:
        self._store = store
        self._topics = topics
        self._groups = groups
        self._offsets = offsets
        self._balances = balances
        self._clock = clock
        self._cluster = cluster
        self.hour = LastHour()

    def routes(self) -> tuple[Route[Any], ...]:
        rule = by_handler("`Get` on the cluster, topic or group that it names")
        note = "ours: the charts of the console"
        code = RequestCode.HISTORY
        return (Route(code, HistoryRequestHeader, self._respond, rule, "reads", note=note),)

    def _respond(self, request: Request, header: HistoryRequestHeader) -> Response:
        key = (header.kind, header.name)
        if header.kind == "topic":
            request.require(on_topic(GET, header.name))
        elif header.kind == "group":
            request.require(on_group(GET, header.name))
        elif key == CLUSTER:
            request.require(on_cluster(GET, self._cluster))
        else:
            text = f"no history of {header.kind[:40]!r}; there are: cluster, topic, group"
            raise Refused(ResponseCode.INVALID_PARAMETER, text)
        is_known = self._exists(key)
        history = BrokerHistory(is_known, self.hour.read(key) if is_known else [])
        return Response(body=msgspec.json.encode(history))

    def _exists(self, key: SubjectKey) -> bool:
        kind, name = key
        if kind == "topic":
            return self._topics.get(name) is not None
        if kind == "group":
            return self._groups.get(name) is not None
        return key == CLUSTER

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Record until cancelled. The minutes in which the process did not run stay empty."""
        task_status.started()
        began_s = self._clock.monotonic()
        before = await in_slices(self._read_offsets(0))
        while True:
            due_s = began_s + (before.minute + 1) * MINUTE_S
            await trio.sleep(max(due_s - self._clock.monotonic(), 0))
            minute = round((self._clock.monotonic() - began_s) / MINUTE_S)
            if minute > before.minute:
                after = await in_slices(self._read_offsets(minute))
                figures = await in_slices(figures_between(before, after))
                await in_slices(self.hour.record(minute, figures))
                await in_slices(self.hour.drop_deleted(self._exists))
                before = after

    def _read_offsets(self, minute: int) -> Slices[OffsetReading]:
        reading = OffsetReading(minute, self._clock.monotonic())
        with_offsets = defaultdict[str, list[str]](list)

        def read_end(topic: str) -> None:
            reading.ends[topic] = sum(one.max_offset for one in self._store.queues.queues_of(topic))

        def note_offsets(key: str) -> None:
            topic, _, group = key.rpartition("@")
            if group not in TOOL_GROUPS and not names.is_system_group(group):
                with_offsets[group].append(topic)

        def read_lags(group: str) -> None:
            for topic in self._balances.wanted.list_topics(group, with_offsets[group]):
                balance = self._balances.of_topic(group, topic).total
                reading.lags[group, topic] = balance.lag
                if deleted := balance.skipped.get("retention"):
                    reading.deleted[group, topic] = deleted

        yield from for_each(self._topics.table, read_end, NAMES_A_SLICE)
        yield from for_each(self._offsets.table, note_offsets, KEYS_A_SLICE)
        yield from for_each(filter(self._groups.get, with_offsets), read_lags, NAMES_A_SLICE)
        return reading

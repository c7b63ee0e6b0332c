"""Measures how close a broker is to its limit, and finds its heaviest clients and topics.

The scheduler, the connections and the topics only keep totals. Each tick of the broker's counters
takes a reading of them, and a report compares the present with a reading that is 5 to 15 s old.
"""

import re
from collections import Counter, deque
from collections.abc import Callable, Iterator
from typing import Final, final

import msgspec

from broker_trio.broker.counters import TICK_S, BrokerStats
from broker_trio.broker.produce.congestion import Congestion
from broker_trio.metrics.collector import PAUSE, Sample, sample
from broker_trio.model.addresses import host_of
from broker_trio.remoting.connection import Connection
from broker_trio.remoting.dispatch import Session
from broker_trio.remoting.server import RemotingServer
from broker_trio.runtime.seams import Clock
from broker_trio.runtime.slices import Slices, for_each
from broker_trio.wire.bodies.facts import BrokerLoad

HEAVIEST_MAX: Final = 5
WINDOW_S_MIN: Final = TICK_S / 2
READ_A_SLICE: Final = 500
NAME_CHARS_MAX: Final = 100
_UNUSUAL: Final = re.compile(r"[^\w.@#:-]", re.ASCII)


class LoadReading(msgspec.Struct):
    """The totals at one moment."""

    at_s: float
    saturated_s: float = 0.0
    refused: int = 0
    work: dict[int, float] = {}  # The key is the id of a connection.
    messages: dict[str, int] = {}  # messages stored or read, by topic


def name_client(client_id: str, account: str, address: str) -> str:
    """Return `ID as ACCOUNT from HOST`, without the parts that are not known.

    A client chooses its own id, and the name reaches terminals and the text of alerts.
    """
    words = [_UNUSUAL.sub("?", client_id[:NAME_CHARS_MAX]) or "unnamed"]
    if account:
        words += ["as", account]
    return " ".join([*words, "from", host_of(address)])


@final
class LoadMeter:
    """Reports the load of one broker's remoting server."""

    def __init__(
        self,
        server: RemotingServer,
        stats: BrokerStats,
        congestion: Congestion,
        client_id_of: Callable[[Session], str],
        clock: Clock,
    ) -> None:
        self._server = server
        self._stats = stats
        self._congestion = congestion
        self._client_id_of = client_id_of
        self._clock = clock
        self._readings = deque([LoadReading(clock.monotonic())], maxlen=2)

    def take_reading(self) -> Slices[None]:
        reading = self._read_server()

        def read_work(connection: Connection) -> None:
            reading.work[connection.id] = connection.share.work

        yield from for_each(self._server.connections.values(), read_work, READ_A_SLICE)
        reading.messages = yield from self._count_messages()
        self._readings.append(reading)

    def report(self) -> Slices[BrokerLoad]:
        now = self._read_server()
        before = self._readings[-1]
        if now.at_s - before.at_s < WINDOW_S_MIN:
            before = self._readings[0]
        elapsed_s = max(now.at_s - before.at_s, WINDOW_S_MIN)
        load = BrokerLoad(
            saturation=min((now.saturated_s - before.saturated_s) / elapsed_s, 1.0),
            refused_per_s=(now.refused - before.refused) / elapsed_s,
        )
        if not load.is_busy:  # Each name would become a time series that nobody needs.
            return load
        clients = yield from self._find_heaviest_clients(before)
        topics = yield from self._find_heaviest_topics(before, elapsed_s)
        return msgspec.structs.replace(load, clients=clients, topics=topics)

    def samples(self) -> Iterator[Sample]:
        reports: list[BrokerLoad] = []

        def make_report() -> Slices[None]:
            reports.append((yield from self.report()))

        for _ in make_report():
            yield PAUSE
        (load,) = reports
        yield sample("brokertrio_saturation_ratio", load.saturation)
        yield sample("brokertrio_queued_request_bytes", self._server.stats.queued_bytes)
        yield sample("brokertrio_store_refused_total", self._congestion.count_refused(), "overload")
        for client, share in load.clients.items():
            yield sample("brokertrio_heaviest_client_work_ratio", share, client)
        for topic, rate in load.topics.items():
            yield sample("brokertrio_heaviest_topic_messages_per_second", rate, topic)

    def _read_server(self) -> LoadReading:
        saturated_s = self._server.dispatcher.scheduler.saturated_s
        return LoadReading(self._clock.monotonic(), saturated_s, self._congestion.count_refused())

    def _count_messages(self) -> Slices[Counter[str]]:
        messages = Counter[str]()

        def add_stored(topic: str) -> None:
            if counted := self._stats.topics.get(topic):
                messages[topic] += counted.puts

        def add_read(key: str) -> None:
            if counted := self._stats.groups.get(key):
                messages[key.rpartition("@")[0]] += counted.gets

        yield from for_each(self._stats.topics, add_stored, READ_A_SLICE)
        yield from for_each(self._stats.groups, add_read, READ_A_SLICE)
        return messages

    def _find_heaviest_clients(self, before: LoadReading) -> Slices[dict[str, float]]:
        """Return the heaviest clients, with their shares of the work of all open connections."""
        work = Counter[str]()

        def add(connection: Connection) -> None:
            if done := round(connection.share.work - before.work.get(connection.id, 0.0)):
                client_id = self._client_id_of(connection)
                work[name_client(client_id, connection.user, connection.peer_address)] += done

        yield from for_each(self._server.connections.values(), add, READ_A_SLICE)
        total = work.total()
        return {client: done / total for client, done in work.most_common(HEAVIEST_MAX)}

    def _find_heaviest_topics(
        self, before: LoadReading, elapsed_s: float
    ) -> Slices[dict[str, float]]:
        messages = yield from self._count_messages()

        def subtract(topic: str) -> None:
            messages[topic] -= before.messages.get(topic, 0)

        yield from for_each(messages, subtract, READ_A_SLICE)
        heaviest = messages.most_common(HEAVIEST_MAX)
        return {topic: count / elapsed_s for topic, count in heaviest if count > 0}

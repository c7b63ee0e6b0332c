"""Measures transactions, timer sends and SQL-filtered consumption beside Apache, in turns.

Each broker has one Java client for the whole run, so both virtual machines are warm when it counts.
"""

from contextlib import ExitStack
from functools import partial
from pathlib import Path

import trio

from broker_trio import TopicConfig, connect
from tests.bench import peers
from tests.bench.java_load import JavaClient
from tests.bench.turns import APACHE, OURS, Effort, Row, Run, in_turns, timed
from tests.interop import cache
from tests.interop.clusters import is_routed

COUNTS = {"transactions": 30_000, "sql": 400_000, "timers": 40_000}
TITLES = {
    "transactions": "transactions, 64 threads",
    "sql": "SQL filter, 4 threads",
    "timers": "timer sends, 64 threads",
}
WARM_ROUNDS = 3


class Loaded:
    """A broker with its Java client."""

    def __init__(self, broker: peers.Contender, stack: ExitStack, effort: Effort) -> None:
        stack.callback(broker.stop)
        trio.run(create_topics, broker.nameserver)
        program = ("-cp", cache.java_class_path(), "FeatureLoad", broker.nameserver)
        self.broker, self.client = broker, JavaClient(stack, broker.data, *program)
        self.run("transactions", 1)  # One thread connects, since 64 would time out on its lock.
        self.run("fill", effort.count(COUNTS["sql"]))

    def run(self, kind: str, count: int, _turn: int = 0) -> Run:
        def rate() -> float:
            return count / float(self.client.ask(f"{kind} {count}")[-1].removeprefix("@"))

        return timed(self.broker, count, rate, self.client.cpu_s)


async def create_topics(nameserver: str) -> None:
    with trio.fail_after(120):
        while not is_routed(nameserver, "127.0.0.1"):  # noqa: ASYNC110 -- another process
            await trio.sleep(0.2)
    async with connect(nameserver, call_timeout_s=30) as mq:
        for topic in COUNTS:
            await mq.admin.topics.put(TopicConfig(topic, 4, 4))


def rows(directory: Path, effort: Effort) -> list[Row]:
    with ExitStack() as stack:
        sides = {OURS: Loaded(peers.start_ours(directory / "ours"), stack, effort)}
        apache = peers.start_apache(
            directory / "apache", enablePropertyFilter="true", **peers.PATIENT
        )
        sides[APACHE] = Loaded(apache, stack, effort)
        loads = {
            TITLES[kind]: {
                name: partial(side.run, kind, effort.count(count)) for name, side in sides.items()
            }
            for kind, count in COUNTS.items()
        }
        runs = in_turns(loads, effort.rounds, WARM_ROUNDS)
    return [Row(what, APACHE, *runs[what].values()) for what in runs]

"""Measures transactions, timer sends and SQL-filtered consumption beside Apache, in turns.

Each broker has one Java client for the whole run, so both virtual machines are warm when it counts.
"""

from contextlib import ExitStack
from functools import partial
from pathlib import Path

import trio

from broker_trio.model.codes import RequestCode
from broker_trio.remoting.client import RemotingClient, connect_tcp
from broker_trio.wire.frames.command import Command
from tests.bench import peers, secured
from tests.bench.java_load import SECURED, JavaClient
from tests.bench.turns import APACHE, OURS, Effort, Row, Run, in_turns, timed
from tests.interop import cache

COUNTS = {"transactions": 30_000, "sql": 400_000, "timers": 40_000}
TITLES = {
    "transactions": "transactions, 64 threads",
    "sql": "SQL filter, 4 threads",
    "timers": "timer sends, 64 threads",
}
WARM_ROUNDS = 5


class Loaded:
    """A broker with its Java client."""

    def __init__(
        self,
        broker: peers.Contender,
        stack: ExitStack,
        effort: Effort,
        access: secured.Access | None = None,
    ) -> None:
        trio.run(create_topics, broker, access)
        options = secured.JAVA_OPTIONS if access else ()
        program = (*options, "-cp", cache.java_class_path(), "FeatureLoad", broker.nameserver)
        self.broker, self.client = broker, JavaClient(stack, broker.data, *program)
        self.run("transactions", 1)  # One thread connects, since 64 would time out on its lock.
        self.run("fill", effort.count(COUNTS["sql"]))

    def run(self, kind: str, count: int, _turn: int = 0) -> Run:
        def rate() -> float:
            return count / float(self.client.ask(f"{kind} {count}")[-1].removeprefix("@"))

        return timed(self.broker, count, rate, self.client.cpu_s)


async def create_topics(broker: peers.Contender, access: secured.Access | None) -> None:
    """The load retries nothing, so this waits until the nameserver has their routes."""
    header = {"defaultTopic": "TBW102", "readQueueNums": "4", "writeQueueNums": "4", "perm": "6"}
    header |= {"topicFilterType": "SINGLE_TAG", "order": "false"}
    async with access.client("admin") if access else RemotingClient(connect_tcp) as client:
        for topic in COUNTS:
            create = Command(RequestCode.UPDATE_AND_CREATE_TOPIC, ext=header | {"topic": topic})
            find = Command(RequestCode.GET_ROUTEINFO_BY_TOPIC, ext={"topic": topic})
            with trio.fail_after(120):
                response = await client.call(broker.broker, create)
                assert response.code == 0, f"{broker.name}: {response.remark}"
                while (await client.call(broker.nameserver, find)).code:  # noqa: ASYNC110
                    await trio.sleep(0.2)


def rows_of(directory: Path, effort: Effort, *, is_secured: bool) -> list[Row]:
    both = secured.both if is_secured else peers.both
    with both(directory, enablePropertyFilter="true") as (ours, apache), ExitStack() as stack:
        access = secured.Access(ours) if is_secured else None
        sides = {
            OURS: Loaded(ours, stack, effort, access),
            APACHE: Loaded(apache, stack, effort, access),
        }
        loads = {
            TITLES[kind] + SECURED * is_secured: {
                name: partial(side.run, kind, effort.count(count)) for name, side in sides.items()
            }
            for kind, count in COUNTS.items()
        }
        runs = in_turns(loads, effort.rounds, WARM_ROUNDS)
    return [Row(what, APACHE, *runs[what].values()) for what in runs]


def rows(directory: Path, effort: Effort) -> list[Row]:
    return [
        *rows_of(directory / "open", effort, is_secured=False),
        *rows_of(directory / "secured", effort, is_secured=True),
    ]

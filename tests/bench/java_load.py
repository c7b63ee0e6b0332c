"""Measures sends and catch-up consuming beside Apache with its Java client, open and secured.

One JVM loads the brokers of a kind in all rounds, because a new one spends a short run on compiling
itself. Each secured run follows its open one at once, so that both meet the same machine.
"""

import json
import subprocess
from contextlib import ExitStack
from functools import partial
from pathlib import Path

from tests.bench import peers, secured
from tests.bench.turns import APACHE, OURS, Effort, Row, Run, in_turns, timed

CATCH_UP = 600_000
# The messages of a run, and the arguments of the load generator.
LOADS = {
    "64 threads, 128 B": (80_000, "produce topic=Small threads=64"),
    "64 threads, 1 KiB": (60_000, "produce topic=Large threads=64 size=1024"),
    "batches of 32, 4 threads": (320_000, "produce topic=Batches threads=4 batch=32"),
    "one thread": (8_000, "produce topic=Single threads=1"),
    "catch-up, sent in batches": (CATCH_UP, "consume topic=Catch"),
    "catch-up, sent singly": (CATCH_UP, "consume topic=CatchSingles"),
}
FILLS = ("produce topic=Catch threads=4 batch=32", "produce topic=CatchSingles threads=64")
SECURED = ", TLS and accounts"
WARM_ROUNDS = 3


class JavaClient:
    """A JVM that runs one load for each line that it reads, and ends its response with "@…"."""

    def __init__(self, stack: ExitStack, home: Path, *arguments: str) -> None:
        command = [
            "java", "-Xms512m", "-Xmx512m", "-XX:+UseG1GC", f"-Duser.home={home}",
            peers.SLOW_CONNECT, "-Drocketmq.serialize.type=ROCKETMQ", *arguments,
        ]  # fmt: skip
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True}
        self.process = stack.enter_context(subprocess.Popen(command, **pipes))
        stack.callback(self.process.kill)
        self.ended = False

    def ask(self, request: str) -> list[str]:
        lines = []
        if not self.ended:
            print(request, file=self.process.stdin, flush=True)
            for line in self.process.stdout:
                lines.append(line)
                if line.startswith("@"):
                    return lines
        self.ended = True
        raise peers.LoadError(f"the Java client ended without an answer to '{request}'")

    def cpu_s(self) -> float:
        return peers.cpu_s(self.process.pid)


def start_client(stack: ExitStack, directory: Path, environment: dict[str, str]) -> JavaClient:
    """The load generator that `peers.load` would run in that environment."""
    home = environment.get("PEERS_HOME", peers.HOME)
    path = f"{directory}:{home}/classes:{home}/lib/*"
    source = Path(__file__).with_name("WarmLoad.java")
    subprocess.run(["javac", "-cp", path, "-d", directory, source], check=True, timeout=300)
    options = environment.get("JDK_JAVA_OPTIONS", "").split()
    return JavaClient(stack, directory, *options, "-cp", path, "WarmLoad")


def run(client: JavaClient, broker: peers.Contender, load: str, count: int, _turn: int = 0) -> Run:
    def rate() -> float:
        # The generator's own warm-up is off, because it forgets the sends that fail there.
        lines = client.ask(f"{load} namesrv={broker.nameserver} count={count} warmup=0")
        figures = json.loads(next(line for line in lines if line.startswith("{")))
        return peers.checked(figures)["per_second"]

    return timed(broker, count, rate, client.cpu_s)


def sides_of(client: JavaClient, brokers: dict[str, peers.Contender], effort: Effort) -> dict:
    """Fill the topics that are consumed; returns the run of each load at each broker."""
    for broker in brokers.values():
        # A cold JVM may time out on its first connection, so these sends are not checked.
        client.ask(f"produce topic=Warm threads=1 namesrv={broker.nameserver} count=9 warmup=0")
        for fill in FILLS:
            run(client, broker, fill, effort.count(CATCH_UP))
    return {
        what: {
            side: partial(run, client, broker, load, effort.count(count))
            for side, broker in brokers.items()
        }
        for what, (count, load) in LOADS.items()
    }


def rows(directory: Path, effort: Effort) -> list[Row]:
    with ExitStack() as stack:
        kinds = {}
        for suffix, both in (("", peers.both), (SECURED, secured.both)):
            (home := directory / str(len(kinds))).mkdir()
            ours, apache = stack.enter_context(both(home))
            brokers = {OURS: ours, APACHE: apache}
            if not suffix:
                measured = ours, apache
            client = start_client(stack, home, ours.load_environment)
            kinds[suffix] = sides_of(client, brokers, effort)
        loads = {what + suffix: sides[what] for what in LOADS for suffix, sides in kinds.items()}
        runs = in_turns(loads, effort.rounds, WARM_ROUNDS)
        memory = [[Run(round(broker.memory() / 1e6, 1))] for broker in measured]

    def row(what: str) -> Row:
        return Row(what, APACHE, runs[what][OURS], runs[what][APACHE])

    return [
        *map(row, LOADS),
        Row("anonymous memory after these loads", APACHE, *memory, unit=" MB"),
        *(row(what + SECURED) for what in LOADS),
    ]

"""Measures the time to the first accepted send: with an empty store, and after kill −9.

Both are the broker's own: its nameserver runs already, and a probe of a few bytes asks the broker's
port until a message is accepted.
"""

import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from functools import partial
from pathlib import Path

from tests.bench import peers
from tests.bench.probe import wait_accepts
from tests.bench.turns import APACHE, OURS, Effort, Row, Run, in_turns

RECORD_BYTES = 1_200  # about what a body of 1 KiB takes in the log


@contextmanager
def serving(name: str, nameserver: str, directory: Path) -> Iterator[peers.Contender]:
    """A broker that has accepted a message. It ends by kill −9."""
    began = time.monotonic()
    address, process = peers.start_broker(name, nameserver, directory)
    with process:
        try:
            wait_accepts(address)
            yield peers.Contender(name, nameserver, process.pid, started_s=time.monotonic() - began)
        finally:
            process.kill()


def start(name: str, nameserver: str, directory: Path, turn: int) -> Run:
    with serving(name, nameserver, directory / str(turn)) as broker:
        return Run(round(broker.started_s, 3))


def recover(name: str, nameserver: str, directory: Path, count: int, turn: int) -> Run:
    with serving(name, nameserver, directory / str(turn)) as broker:
        peers.wait_route(broker)
        # In a cold JVM, further threads would time out while the first one connects.
        options = {"threads": 1, "batch": 200, "size": 1024, "count": count, "warmup": 0}
        peers.checked(peers.load(broker, "produce", topic="Big", **options))
    return start(name, nameserver, directory, turn)


def rows(directory: Path, effort: Effort) -> list[Row]:
    empty = "start with an empty store"
    killed = f"start after `kill -9` with {effort.scale:g} GiB of log, one round"
    count = effort.count((1 << 30) // RECORD_BYTES)
    starts, recoveries = {}, {}
    with ExitStack() as stack:
        for side, name in ((OURS, "ours"), (APACHE, "apache")):
            nameserver, process = peers.start_nameserver(name, directory / name)
            stack.enter_context(process)
            stack.callback(process.kill)
            starts[side] = partial(start, name, nameserver, directory / name / "empty")
            recoveries[side] = partial(
                recover, name, nameserver, directory / name / "killed", count
            )
        # The recovery also reads both servers from the disk, so the starts need no warm-up.
        runs = in_turns({killed: recoveries}, 1, warm=0)
        runs |= in_turns({empty: starts}, effort.rounds, warm=0)
    return [
        Row(empty, APACHE, *runs[empty].values(), unit=" s"),
        Row(killed, APACHE, *runs[killed].values(), unit=" s"),
    ]

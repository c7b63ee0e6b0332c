"""Writes two ledgers at once, by our client and by Apache's Java producer, and judges them.

Both clients have their default settings. The same `LedgerWriter` paces and times them: the Java
producer gets its messages through a pipe.
"""

import os
import secrets
import subprocess
from collections import Counter
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, closing
from pathlib import Path
from typing import Any, Final

import trio

from broker_trio.client.connect import Client
from broker_trio.ops.drill.timeline import acknowledged_late, longest_gap_s
from broker_trio.ops.lab.machines import Lab
from broker_trio.ops.ledger.evidence import Evidence
from broker_trio.ops.ledger.file import load_paths, open_path
from broker_trio.ops.ledger.judge import judge
from broker_trio.ops.ledger.through_client import open_writer
from broker_trio.ops.ledger.write import LedgerWriter, SendResult, WritingPlan
from broker_trio.runtime.clock import RealClock
from tests.bench.failover_apache import peers_home
from tests.bench.failover_page import CLIENTS

RATE, TASKS = 100, 16
QUIET_S: Final = 3.5  # longer than an attempt of either client, so that none can still time out
STEADY_S: Final = 2.0
POLL_S: Final = 0.5
SOURCE: Final = Path(__file__).with_name("FailoverSender.java")


def java_command(lab: Lab, directory: Path) -> list[str]:
    """Compile the sender, and return the command that starts it in the lab's network."""
    path = f"{directory}:{peers_home()}/lib/*"
    compiler = ["javac", "-proc:none", "-cp", path, "-d", str(directory), str(SOURCE)]
    subprocess.run(compiler, check=True, timeout=300)
    frugal = ["-Xmx128m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1"]
    return lab.network_command(
        ["java", *frugal, f"-Duser.home={directory}", "-cp", path, SOURCE.stem]
    )


class JavaSender:
    """Sends by a running FailoverSender."""

    def __init__(self, process: trio.Process) -> None:
        assert isinstance(process.stdin, trio.lowlevel.FdStream)
        assert process.stdout is not None
        self._requests, self._responses = process.stdin, process.stdout
        self._waiting: dict[str, trio.MemorySendChannel[list[str]]] = {}

    async def run(self, *, task_status: trio.TaskStatus[None]) -> None:
        """Hand each response to its send, until cancelled."""
        rest = b""
        async for chunk in self._responses:
            *lines, rest = (rest + chunk).split(b"\n")
            for key, *words in (line.decode().split() for line in lines):
                if key == "ready":
                    task_status.started()
                else:
                    self._waiting.pop(key).send_nowait(words)
        raise AssertionError("the Java producer ended: run with --keep, and read java.log")

    async def send(self, body: bytes, key: str) -> SendResult:
        """Send one message. The producer does not tell how often it tried."""
        self._waiting[key], response = trio.open_memory_channel[list[str]](1)
        # The pipe has room for the lines of all tasks. Taking turns would lower the rate.
        os.write(self._requests.fileno(), f"{key} {body.hex()}\n".encode())
        status, *position = await response.receive()
        if status != "SEND_OK":
            return SendResult("unknown", tries=0, cause=status)
        return SendResult("ok", position[0], int(position[1]), int(position[2]), tries=0)


@asynccontextmanager
async def writing(
    mq: Client, java: list[str], topic: str, directory: Path
) -> AsyncIterator[list[LedgerWriter]]:
    """Both clients write while the block runs. At its end, wait for the sends in flight."""
    plan = WritingPlan(topic=topic, rate=RATE, tasks=TASKS, resend=True)
    with (directory / "java.log").open("wb") as log:
        process = await trio.lowlevel.open_process(
            [*java, topic], stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=log
        )
    sender = JavaSender(process)
    try:
        with closing(await open_path(directory / "java.cbor")) as file:
            theirs = LedgerWriter(file, sender.send, RealClock(), secrets.token_hex(8), plan)
            async with (
                open_writer(mq, directory / "python.cbor", plan) as ours,
                trio.open_nursery() as answering,
            ):
                await answering.start(sender.run)
                async with trio.open_nursery() as sending:
                    sending.start_soon(ours.run)
                    sending.start_soon(theirs.run)
                    yield [ours, theirs]
                    ours.stop("done")
                    theirs.stop("done")
                answering.cancel_scope.cancel()
    finally:
        process.kill()
        with trio.CancelScope(shield=True):
            await process.wait()


async def served(writers: list[LedgerWriter], seconds: float = QUIET_S) -> None:
    """Wait until every writer has had acknowledgements, and nothing else, for so long."""
    tallies, since = [writer.tally for writer in writers], trio.current_time()
    while trio.current_time() - since < seconds:
        before = [(tally, tally.ok, tally.causes.total()) for tally in tallies]
        await trio.sleep(POLL_S)
        if any(now.ok == ok or now.causes.total() > failed for now, ok, failed in before):
            since = trio.current_time()


def judged(directory: Path, fault_ms: int) -> dict[str, Any]:
    """Return what the ledgers of a run prove together, and what each client felt."""
    evidence = load_paths(tuple(directory / f"{name}.cbor" for name in (*CLIENTS, "read")))
    report = judge(evidence)
    return {
        "verdict": report.verdict,
        "reasons": report.reasons,
        "acknowledged": report.acknowledged,
        "lost": report.lost.count,
        "out_of_order": report.out_of_order.count,
        "two_writers": report.conflicts.count + bool(acknowledged_late(evidence)),
        **{name: felt(load_paths((directory / f"{name}.cbor",)), fault_ms) for name in CLIENTS},
    }


def felt(evidence: Evidence, fault_ms: int) -> dict[str, Any]:
    """Return the longest pause, the slowest send and the failures of one writer since the fault.

    `rate` is what it reached just before: a starved client stays below RATE.
    """
    (writer,) = evidence.writers.values()
    ended = [one for one in writer.outcomes.values() if one.t >= writer.at(fault_ms)]
    steady = sum(0 < writer.at(fault_ms) - one.t <= STEADY_S for one in writer.outcomes.values())
    causes = Counter(one.cause for one in ended if one.how != "ok")
    return {
        "rate": round(steady / STEADY_S),
        "pause_s": round(longest_gap_s(evidence, fault_ms), 2),
        "slowest_s": round(max(one.t - writer.attempts[one.n].t for one in ended), 2),
        "failed": causes.total(),
        "causes": dict(causes),
    }

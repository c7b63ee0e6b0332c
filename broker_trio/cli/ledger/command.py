"""`broker-trio ledger`: sends numbered messages, reads them back, and judges what was lost.

An operator uses it to prove that a cluster loses no acknowledged message under a fault. The three
subcommands work together like this:

    ledger write TOPIC ──▶ TOPIC.written.cbor ┐
    ledger read TOPIC  ──▶ TOPIC.read.cbor    ┴──▶ ledger check FILE … ──▶ pass, fail, inconclusive

Write while the cluster is being broken, read when it has recovered, then judge, on any machine that
has the files. The files of several writers are judged together, and survive a killed writer.
"""

import shlex
import signal
from pathlib import Path
from typing import Final

import click
import trio

from broker_trio.cli.common.amounts import Amount, Size
from broker_trio.cli.common.cluster_options import cluster_command
from broker_trio.cli.common.ending import signals_heeded
from broker_trio.cli.common.names import TopicName
from broker_trio.cli.common.output import print_result
from broker_trio.cli.ledger.check import check
from broker_trio.cli.ledger.watch import watch_reader, watch_writer
from broker_trio.client.connect import Client
from broker_trio.model.names import LEDGER_GROUP
from broker_trio.model.parse.quantities import Quantity
from broker_trio.ops.connection.advice import nameserver_option
from broker_trio.ops.connection.application_client import run_connected
from broker_trio.ops.connection.run import ClusterTarget
from broker_trio.ops.errors import Failure, NobodyReached
from broker_trio.ops.ledger.read import LedgerReader
from broker_trio.ops.ledger.through_client import open_reader, open_writer, options_of
from broker_trio.ops.ledger.write import LedgerWriter, WritingPlan

SIZE_MIN: Final = 64
SIZE_MAX: Final = 4 << 20
CAUSES_SHOWN: Final = 5
RATE_REACHED: Final = 0.95  # of the rate asked for


@click.group()
def ledger() -> None:
    """Send numbered messages, read them back, and find lost, duplicated or reordered ones."""


ledger.add_command(check)

file_option = click.option(
    "-o",
    "--file",
    "path",
    type=click.Path(dir_okay=False, path_type=Path),
    help="The ledger file; an existing ledger is continued.",
)


@ledger.command()
@click.argument("topic", type=TopicName())
@file_option
@click.option(
    "--rate",
    type=Amount(Quantity.PER_SECOND, 0),
    default=100.0,
    show_default=True,
    help="Messages per second; 0: unlimited.",
)
@click.option(
    "--tasks",
    type=click.IntRange(1, 1024),
    default=8,
    show_default=True,
    help="Number of concurrent senders.",
)
@click.option(
    "--size",
    type=Size(SIZE_MIN, SIZE_MAX),
    default=256,
    show_default=True,
    help="Bytes of each body.",
)
@click.option("--count", type=click.IntRange(1), help="Stop after this many messages.")
@click.option("--seconds", type=Amount(Quantity.SECONDS, 0.001), help="Stop after this time.")
@click.option(
    "--attempts",
    type=click.IntRange(1, 100),
    default=1,
    show_default=True,
    help="Attempts per message. A send is retried only if it was certainly not stored.",
)
@click.option(
    "--resend-unknown",
    is_flag=True,
    help="Also retry when no response came; duplicates are then allowed.",
)
@click.option(
    "--proxy",
    "proxies",
    metavar="HOST:PORT",
    multiple=True,
    help="Send by gRPC through this proxy, one attempt per message. Repeat the option to use "
    "several proxies in rotation.",
)
@cluster_command
def write(
    *,
    topic: str,
    path: Path | None,
    rate: float,
    tasks: int,
    size: int,
    count: int | None,
    seconds: float | None,
    attempts: int,
    resend_unknown: bool,
    proxies: tuple[str, ...],
    as_json: bool,
    target: ClusterTarget,
) -> None:
    """Send numbered messages and record the outcome of each.

    Runs until --count, --seconds, Ctrl-C or SIGTERM, then waits for sends in flight. --timeout
    applies to one send. Failures are recorded and do not stop it.
    """
    path = path or Path(f"{topic}.written.cbor")
    plan = WritingPlan(
        topic=topic, rate=rate, tasks=tasks, size=size, count=count, seconds=seconds,
        attempts=attempts, resend=resend_unknown, proxies=proxies,
    )  # fmt: skip

    async def work(mq: Client) -> LedgerWriter:
        async with open_writer(mq, path, plan) as writer:
            await run_until_signal(writer)
        return writer

    writer = run_connected(target, work, options_of(plan, target.timeout_s), sends=True)
    print_written(writer, plan, path, as_json=as_json)
    if not writer.tally.ok and writer.tally.attempts:
        raise Failure(
            f"nothing was acknowledged; last cause: {writer.tally.last_why}",
            f"broker-trio topic route{nameserver_option(target)} {shlex.quote(topic)}",
        )
    if not as_json:
        click.echo(
            f" next: broker-trio ledger read{nameserver_option(target)} {shlex.quote(topic)}",
            err=True,
        )


@ledger.command()
@click.argument("topic", type=TopicName())
@file_option
@click.option(
    "--patience",
    "patience_s",
    type=Amount(Quantity.SECONDS, 0.1, 3600),
    default=30.0,
    show_default=True,
    help="Seconds to wait for a broker before its queue is reported as incomplete.",
)
@cluster_command
def read(
    *,
    topic: str,
    path: Path | None,
    patience_s: float,
    as_json: bool,
    target: ClusterTarget,
) -> None:
    """Read every queue of TOPIC and record what is there.

    Reads each queue from its first message to its end. The account needs the right Sub on TOPIC and
    on the group broker-trio-ledger.
    """
    path = path or Path(f"{topic}.read.cbor")

    async def work(mq: Client) -> LedgerReader:
        async with (
            open_reader(mq, path, topic, patience_s) as reader,
            trio.open_nursery() as nursery,
        ):
            nursery.start_soon(watch_reader, reader.progress)
            await reader.run()
            nursery.cancel_scope.cancel()
        if reader.progress.refusal is not None:
            raise reader.progress.refusal
        return reader

    reader = run_connected(
        target, work, {"group": LEDGER_GROUP, "call_timeout_s": target.timeout_s}
    )
    print_read(reader, path, as_json=as_json)
    if reader.progress.incomplete:
        raise NobodyReached(
            f"{reader.progress.incomplete} of {reader.progress.queues} queues were not read to "
            "their end; read again when their brokers are back: the last reading counts",
            f"broker-trio cluster list{nameserver_option(target)}",
        )
    if not as_json:
        click.echo(
            f" next: broker-trio ledger check {shlex.quote(topic)}.written.cbor "
            + shlex.quote(str(path)),
            err=True,
        )


async def run_until_signal(writer: LedgerWriter) -> None:
    """Run the writer. The first signal stops it gracefully, the second at once."""
    with signals_heeded() as signals:
        async with trio.open_nursery() as nursery:

            async def listen() -> None:
                writer.stop(signal.Signals(await anext(signals)).name)
                await anext(signals)
                nursery.cancel_scope.cancel()

            nursery.start_soon(listen)
            nursery.start_soon(watch_writer, writer)
            await writer.run()
            nursery.cancel_scope.cancel()


def print_written(writer: LedgerWriter, plan: WritingPlan, path: Path, *, as_json: bool) -> None:
    """The counts of a writer, and the causes of its failures.

    `failed` sends were certainly not stored, and `unknown` ones may have been.
    """
    tally = writer.tally
    tree = {
        "writer": writer.writer,
        "file": str(path),
        "topic": plan.topic,
        "attempts": tally.attempts,
        "acknowledged": tally.ok,
        "failed": tally.fail,
        "unknown": tally.unknown,
        "causes": dict(tally.causes),
        "longest_gap_s": round(tally.longest_gap_s, 6),
    }
    lines = [
        f"{path}: {tally.attempts:,} attempts, {tally.ok:,} acknowledged, {tally.fail:,} failed, "
        f"{tally.unknown:,} unknown; longest gap {tally.longest_gap_s:.3f} s"
    ]
    reached = tally.attempts / tally.seconds if tally.seconds else plan.rate
    if reached < plan.rate * RATE_REACHED:
        lines.append(f"  rate not reached: {reached:.0f}/s of {plan.rate:.0f}/s")
    lines += [f"  {number:>8,}  {why}" for why, number in tally.causes.most_common(CAUSES_SHOWN)]
    print_result(tree, *lines, as_json=as_json)


def print_read(reader: LedgerReader, path: Path, *, as_json: bool) -> None:
    """The counts of a reader."""
    found = reader.progress
    tree = {
        "file": str(path),
        "queues": found.queues,
        "incomplete": found.incomplete,
        "messages": found.messages,
        "numbered": found.found,
        "damaged": found.damaged,
    }
    text = (
        f"{path}: {found.queues} queues, {found.messages:,} messages, {found.found:,} of ledgers, "
        f"{found.damaged:,} damaged"
    )
    print_result(tree, text, as_json=as_json)

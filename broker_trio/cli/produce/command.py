"""`broker-trio produce`: sends each line of stdin as a message, and prints a receipt for each.

    stdin ──lines──▶ a bounded channel ──▶ N senders ──▶ receipts on stdout
                                              │
                 not stored ──▶ stderr with its line number, --rejected FILE

One sender sends the lines in their order, to one queue after the other; several are faster and
guarantee no order. A line is read only when a sender is free, so that a slow cluster slows down the
program that writes into the pipe. Each line is tried until its deadline, so that a failover costs
time and no line. That includes a line that was stored without the broker's durability, which counts
as unknown if no attempt does better. So does a line whose send got no response, which is sent again
only with --resend-unknown.
"""

import os
import shlex
import sys
from collections.abc import AsyncIterator, Callable
from dataclasses import dataclass
from datetime import UTC, datetime
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any, BinaryIO, Final

import click
import trio

from broker_trio.cli.common.amounts import Amount
from broker_trio.cli.common.cluster_options import cluster_command
from broker_trio.cli.common.names import GroupName, TopicName
from broker_trio.cli.common.output import print_result
from broker_trio.cli.common.times import Delay, When
from broker_trio.cli.produce.stdin_lines import (
    LINE_BYTES_MAX,
    InputLine,
    LongLine,
    lines_of,
    stdin_reader,
)
from broker_trio.client.admin.cluster import Cluster
from broker_trio.client.errors import NotDurable
from broker_trio.client.produce.message import SendNames
from broker_trio.model.errors import BrokerTrioError
from broker_trio.model.lite import check_lite_topic
from broker_trio.model.parse.quantities import Quantity
from broker_trio.ops.actions.send import receipt_text, receipt_to_json
from broker_trio.ops.connection.advice import failure_of, no_broker
from broker_trio.ops.connection.application_client import client_of
from broker_trio.ops.connection.run import ClusterTarget, run
from broker_trio.ops.errors import Failure, NobodyReached, OutcomeUnknown
from broker_trio.ops.text import now_ms, time_text

if TYPE_CHECKING:
    from broker_trio.client.connect import Client
    from broker_trio.client.produce.receipt import Receipt

FAILURES_SHOWN_MAX: Final = 10
ATTEMPTS_MAX: Final = 10_000  # of one line; its deadline ends them
INTERRUPTED: Final = 130  # the exit code of a shell's command that Ctrl-C ended


@dataclass(slots=True)
class SendTally:
    """Counts how the sends ended. `rejected`: a new file for lines that were surely not stored."""

    rejected: Path | None = None
    begun: int = 0
    stored: int = 0
    failed: int = 0
    unknown: int = 0
    unreachable: int = 0
    shown: int = 0
    empty: int = 0
    _file: BinaryIO | None = None
    _waiting: list[bytes] | None = None
    """Rejected lines that wait until a long line before them is complete: one a sender at most."""

    @property
    def problems(self) -> int:
        return self.failed + self.unknown + self.unreachable

    def note(self, line: InputLine, error: BrokerTrioError, failure: BaseException) -> None:
        """Count one line that has no receipt, and say why for the first few.

        `failure` classifies the error. A line of unknown outcome may be stored, so it stays out of
        the file of rejected lines. Any other line goes there: at once, or after the overlong line
        that is being written there in parts (`_waiting`).
        """
        what = "not stored"
        if isinstance(failure, OutcomeUnknown):
            self.unknown += 1
            what = "unknown"
        elif isinstance(failure, NobodyReached):
            self.unreachable += 1
        elif isinstance(failure, Failure):
            self.failed += 1
        else:
            raise failure
        if what != "unknown" and self._waiting is not None:
            self._waiting.append(line.body + b"\n")
        elif what != "unknown":
            self._keep(line.body + b"\n")
        self._report(f"{what}: line {line.number}: {error}")

    def refuse(self, line: LongLine) -> None:
        """Keep a part of a line that is too long for a message; count the line at its end."""
        self._keep(line.part)
        if not line.ended:
            self._waiting = self._waiting or []
            return
        self._end_long_line()
        self.begun += 1
        self.failed += 1
        self._report(
            f"not stored: line {line.number}: {line.size} bytes, a message has at most "
            f"{LINE_BYTES_MAX}"
        )

    def _end_long_line(self) -> None:
        waiting = self._waiting or []
        self._waiting = None
        self._keep(b"".join([b"\n", *waiting]))

    def _report(self, text: str) -> None:
        if self.shown < FAILURES_SHOWN_MAX:
            self.shown += 1
            click.echo(text, err=True)

    def _keep(self, data: bytes) -> None:
        if self.rejected is None:
            return
        try:
            if self._file is None:
                flags = os.O_WRONLY | os.O_CREAT | os.O_EXCL
                self._file = os.fdopen(os.open(self.rejected, flags, 0o600), "wb")
            self._file.write(data)
            self._file.flush()
        except OSError as error:
            raise Failure(f"--rejected {self.rejected}: {error.strerror}") from error

    def close(self) -> None:
        """Close the file of rejected lines, and print the counts that were not printed yet."""
        if self._waiting is not None:  # interrupted in the middle of a long line
            self._end_long_line()
        if self.empty:
            click.echo(f"empty lines, which make no message: {self.empty}", err=True)
        if self._file is not None:
            self._file.close()
            click.echo(f"lines that were not stored: {self.rejected}", err=True)
        if self.problems > self.shown:
            click.echo(f"{self.problems - self.shown} more errors are not shown", err=True)

    def text(self) -> str:
        """All counts in one line."""
        under_way = self.begun - self.stored - self.problems
        return (
            f"{self.stored} stored, {self.failed} refused, {self.unreachable} not sent, "
            f"{self.unknown + under_way} of unknown outcome"
        )

    def verdict(self) -> Failure | None:
        """The failure that the command ends with; unknown outcomes weigh most."""
        if self.unknown:
            return OutcomeUnknown(self.text())
        if self.failed or (self.unreachable and self.stored):
            return Failure(self.text())
        return NobodyReached(self.text()) if self.unreachable else None


def refuse_more(ctx: click.Context, _param: click.Parameter, words: tuple[str, ...]) -> None:
    """Raise `click.UsageError` for arguments after the topic, and say how to send them."""
    if words:
        topic = ctx.params.get("topic", "TOPIC")
        word = shlex.quote(words[0])
        raise click.UsageError(
            f"messages are read from stdin: broker-trio produce {shlex.quote(topic)} < {word}, "
            f"or for one text broker-trio message send {shlex.quote(topic)} {word}"
        )


@click.command()
@click.argument("topic", type=TopicName())
@click.argument("more", nargs=-1, metavar="", expose_value=False, callback=refuse_more)
@click.option("--tag", "tags", default="", help="Tag of every message.")
@click.option("--key", "keys", default="", help="Keys of every message, separated by spaces.")
@click.option("--lite-topic", metavar="NAME", help="Send to this lite topic of the parent TOPIC.")
@click.option(
    "--group",
    type=GroupName(),
    default="broker-trio-produce",
    show_default=True,
    help="The producer group.",
)
@click.option("--delay", type=Delay(), help="Deliver after this delay: 45s, 90m, 3d.")
@click.option(
    "--at", "at_ms", type=When(is_planned=True), help="Deliver at this time: 2027-01-31T09:00."
)
@click.option(
    "--senders",
    type=click.IntRange(1, 256),
    default=1,
    show_default=True,
    help="Number of concurrent sends. With more than one, lines may be stored out of order.",
)
@click.option(
    "--deadline",
    "deadline_s",
    type=Amount(Quantity.SECONDS, 0.01, 3_600),
    default=30.0,
    show_default=True,
    help="Seconds to keep retrying each line.",
)
@click.option(
    "--rejected",
    type=click.Path(path_type=Path, dir_okay=False),
    help="A new file for lines that were not stored, which only you can read.",
)
@click.option(
    "--resend-unknown",
    is_flag=True,
    help="Also retry a line when no response came; it is stored once while its pair has a master.",
)
@click.option("--quiet", is_flag=True, help="Print only the summary, no receipts.")
@cluster_command
def produce(
    *,
    topic: str,
    tags: str,
    keys: str,
    lite_topic: str | None,
    group: str,
    delay: float | None,
    at_ms: int | None,
    senders: int,
    deadline_s: float,
    rejected: Path | None,
    resend_unknown: bool,
    quiet: bool,
    as_json: bool,
    target: ClusterTarget,
) -> None:
    """Send each line of stdin to TOPIC and print a receipt for each.

    A line ends with LF or CRLF, and neither is in the message. Empty lines are
    counted and not sent.

    A receipt says how durable the message is: memory, disk, replicated or replicated_disk. A line
    is retried during an outage, until its deadline. So is one that was stored without the broker's
    durability; if no attempt reaches that, its outcome is unknown.
    """
    if rejected is not None and rejected.exists():
        raise click.BadParameter(f"{rejected} exists already", param_hint="--rejected")
    later = later_of(delay, at_ms)
    if lite_topic is not None:
        check_lite_options(lite_topic, later)
    tally = SendTally(rejected)
    options: SendNames = {"lite_topic": lite_topic, **later}
    sending = Sending(topic, tags, keys.split(), options, target, tally, quiet, as_json)

    async def work(cluster: Cluster) -> None:
        if not await cluster.admin.brokers.replicas():
            raise no_broker(target)
        if sys.stdin.isatty():
            click.echo("one message per line, Ctrl-D ends the input", err=True)
        client = client_of(
            target,
            group,
            send_timeout_s=deadline_s,
            attempts_max=ATTEMPTS_MAX,
            resend_unknown=resend_unknown,
        )
        async with client as mq:
            await send_all(lines_of(stdin_reader()), partial(sending.one, mq), senders, tally)

    try:
        run(target, work, changes=True)
    except KeyboardInterrupt:
        click.echo(f"interrupted: {tally.text()}", err=True)
        raise SystemExit(INTERRUPTED) from None
    finally:
        tally.close()
    if quiet:
        print_sum(tally, as_json=as_json)
    verdict = tally.verdict()
    if verdict is not None:
        raise verdict


def later_of(delay: float | None, at_ms: int | None) -> SendNames:
    """The arguments of `send` for --delay and --at."""
    if at_ms is None:
        return {"delay": delay or None}
    if delay:
        raise click.UsageError("give either --delay or --at, not both")
    if at_ms < now_ms():
        text = f"{time_text(at_ms) or 'that time'} has passed; --delay takes a time from now"
        raise click.BadParameter(text, param_hint="--at")
    return {"at": datetime.fromtimestamp(at_ms / 1_000, UTC)}


def check_lite_options(lite_topic: str, later: SendNames) -> None:
    """Check --lite-topic at the start, or every line would fail. Raises `click.UsageError`."""
    if any(later.values()):
        raise click.UsageError("a message for a lite topic takes no --delay and no --at")
    try:
        check_lite_topic(lite_topic)
    except ValueError as error:
        raise click.BadParameter(str(error), param_hint="--lite-topic") from error


@dataclass(frozen=True, slots=True)
class Sending:
    """Sends lines as messages, and prints and counts the results."""

    topic: str
    tag: str
    keys: list[str]
    options: SendNames
    target: ClusterTarget
    tally: SendTally
    quiet: bool
    as_json: bool

    async def one(self, mq: "Client", line: InputLine) -> None:
        """Send one line until it is stored or its deadline is over. Cancelled: unknown."""
        named: SendNames = {"tag": self.tag, "keys": self.keys, **self.options}
        self.tally.begun += 1
        try:
            receipt = await mq.send(self.topic, line.body, **named)
        except BrokerTrioError as error:
            self.tally.note(line, error, failure_of(error, self.target, changes=True))
            # As text, its receipt would look like that of a success. JSON has the status.
            if isinstance(error, NotDurable) and self.as_json and not self.quiet:
                print_receipt(error.receipts[0], as_json=True)
            return
        self.tally.stored += 1
        if not self.quiet:
            print_receipt(receipt, as_json=self.as_json)


async def send_all(
    lines: AsyncIterator[InputLine | LongLine],
    send: Callable[[InputLine], Any],
    senders: int,
    tally: SendTally,
) -> None:
    """Send the lines from `senders` tasks. The next line is read when one of them is free."""
    give, take = trio.open_memory_channel[InputLine](0)

    async def sender(mine: "trio.MemoryReceiveChannel[InputLine]") -> None:
        async with mine:
            async for line in mine:
                await send(line)

    async with trio.open_nursery() as nursery, give, take:
        for _ in range(senders):
            nursery.start_soon(sender, take.clone())
        await take.aclose()
        async for line in lines:
            if isinstance(line, LongLine):
                tally.refuse(line)
            elif line.body:
                await give.send(line)
            else:
                tally.empty += 1
        await give.aclose()


def print_receipt(receipt: "Receipt", *, as_json: bool) -> None:
    """One line a message."""
    print_result(receipt_to_json(receipt), receipt_text(receipt), as_json=as_json)


def print_sum(tally: SendTally, *, as_json: bool) -> None:
    """One line for all messages."""
    names = ("stored", "failed", "unreachable", "unknown", "empty")
    tree = {name: getattr(tally, name) for name in names}
    print_result(tree, f"{tally.stored} stored", as_json=as_json)

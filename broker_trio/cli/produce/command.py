"""`broker-trio produce`: sends each line of stdin as a message, and prints a receipt for each.

Each line is tried until its deadline, so that a failover costs time and no line. That includes a
line that was stored without the broker's durability, which counts as unknown if no attempt does
better. So does a line whose send got no response, which is sent again only with --resend-unknown.
"""

import shlex
import sys
from collections.abc import Sequence
from datetime import UTC, datetime
from functools import partial
from pathlib import Path
from typing import Final

import click

from broker_trio.cli.common.amounts import Amount
from broker_trio.cli.common.cluster_options import cluster_command
from broker_trio.cli.common.names import GroupName, TopicName
from broker_trio.cli.common.output import print_json_lines, print_result
from broker_trio.cli.common.times import Delay, When
from broker_trio.cli.produce.sending import LineOptions, LineSender
from broker_trio.cli.produce.stdin_lines import (
    lines_of,
    stdin_reader,
    would_stdin_wait,
)
from broker_trio.cli.produce.tally import SendTally
from broker_trio.client.admin.cluster import Cluster
from broker_trio.client.produce.message import SendNames
from broker_trio.client.produce.receipt import Receipt
from broker_trio.model.lite import check_lite_topic
from broker_trio.model.parse.quantities import Quantity
from broker_trio.ops.actions.send import receipt_text, receipt_to_json
from broker_trio.ops.connection.advice import no_broker
from broker_trio.ops.connection.application_client import client_of
from broker_trio.ops.connection.run import ClusterTarget, run
from broker_trio.ops.text import escape_controls, now_ms, time_text

ATTEMPTS_MAX: Final = 10_000  # of one line; its deadline ends them
INTERRUPTED: Final = 130  # the exit code of a shell's command that Ctrl-C ended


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
    counted and not sent. A long input goes in batches, unless it has a delay.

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
    options = LineOptions(topic, tags, tuple(keys.split()), lite_topic, later, senders)
    show = (lambda _receipts: None) if quiet else partial(print_receipts, as_json=as_json)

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
            await send_stdin(LineSender(mq, options, target, tally, show))

    try:
        run(target, work, changes=True)
    except KeyboardInterrupt:
        click.echo(f"interrupted: {tally.text()}; no later line was sent", err=True)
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


async def send_stdin(sender: LineSender) -> None:
    """Send all lines. None waits for a later one, so a line that is typed leaves at once."""

    async def flush_before_wait() -> None:
        if would_stdin_wait():
            await sender.flush()

    async for line in lines_of(stdin_reader(), flush_before_wait):
        await sender.add(line)
    await sender.flush()


def print_receipts(receipts: Sequence[Receipt], *, as_json: bool) -> None:
    """One line a message, and one write for all.

    As text, an incomplete receipt would look like that of a success. JSON has the status.
    """
    if as_json:
        print_json_lines([receipt_to_json(receipt) for receipt in receipts])
    elif lines := [receipt_text(receipt) for receipt in receipts if receipt.complete]:
        click.echo(escape_controls("\n".join(lines)))


def print_sum(tally: SendTally, *, as_json: bool) -> None:
    """One line for all messages."""
    names = ("stored", "failed", "unreachable", "unknown", "empty")
    tree = {name: getattr(tally, name) for name in names}
    print_result(tree, f"{tally.stored} stored", as_json=as_json)

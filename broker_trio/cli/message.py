"""`broker-trio message`: gets, finds, tracks, sends and resends messages."""

import shlex
import sys
from functools import partial
from typing import Any, Final

import click

from broker_trio.cli.common.cluster_options import cluster_command
from broker_trio.cli.common.confirmation import Confirmation, confirmed_command, was_typed
from broker_trio.cli.common.names import GroupName, TopicName
from broker_trio.cli.common.output import (
    Column,
    Styled,
    console,
    print_facts,
    print_json,
    print_result,
    print_table,
    width,
)
from broker_trio.cli.common.text_arguments import named_values
from broker_trio.cli.common.times import When
from broker_trio.cli.consume.lite_topics import open_lite_topic, report_damaged
from broker_trio.client.admin.cluster import Cluster
from broker_trio.client.admin.messages import COUNT_DEFAULT, LATEST_MS
from broker_trio.client.admin.problems import ForeignMessageId
from broker_trio.client.options import Options
from broker_trio.model.message import MessageExt
from broker_trio.model.parse.files import read_limited
from broker_trio.ops.actions.resend import ResendRequest, apply_resend, plan_resend
from broker_trio.ops.actions.send import receipt_text, receipt_to_json, send_message
from broker_trio.ops.connection.advice import next_command
from broker_trio.ops.connection.run import ClusterTarget, run
from broker_trio.ops.text import escape_controls, time_text
from broker_trio.ops.views.messages import lite_to_json, message_to_json, preview
from broker_trio.ops.views.tracking import VERDICTS, by_any_id, explain_absence, way_of

WIDE: Final = 110  # columns of a terminal that has room for two ids and a body
count_type = click.IntRange(1, 1_000)


@click.group()
def message() -> None:
    """Get, find, peek at, send, resend and follow messages."""


def show_messages(messages: list[MessageExt], *, as_json: bool) -> None:
    """A line of JSON for each message, or a table of all."""
    if as_json:
        for each in messages:
            print_json(message_to_json(each))
        return
    # A narrow terminal has no room for the offset ids. --json and `message get` still show them.
    with_offset_ids = (width() or console().width) >= WIDE
    lite_columns = ["lite_topic", "lite_offset"] if any(map(lite_to_json, messages)) else []
    rows = [
        (
            each.queue_id,
            each.queue_offset,
            *(lite_to_json(each).get(column) for column in lite_columns),
            each.uniq_key or "",
            *([each.offset_message_id] if with_offset_ids else []),
            each.tags or "",
            " ".join(each.keys),
            preview(each),
        )
        for each in messages
    ]
    columns: list[str | Column] = [
        "queue",
        "offset",
        *lite_columns,
        Column("message_id", "whole"),
        *([Column("offset_message_id", "whole")] if with_offset_ids else []),
        "tags",
        "keys",
        Column("body", "cut"),
    ]
    print_table("", columns, rows, empty="no message")


def print_message(found: MessageExt) -> None:
    """All fields of one message, a line each; its properties and its body last."""
    tree = message_to_json(found)
    properties = tree.pop("properties")
    body = {name: tree.pop(name) for name in ("body", "body_base64", "body_error") if name in tree}
    for name in ("born_ms", "stored_ms"):
        tree[name] = f"{tree[name]}  {time_text(tree[name])}"
    rows: list[tuple[str, object]] = [
        (name, "" if value is None else value) for name, value in tree.items()
    ]
    rows += [(f"property {name}", value) for name, value in sorted(properties.items())]
    print_facts(rows)
    for name, value in body.items():
        click.echo(f"{name} = {escape_controls(value)}")


# -- finding -------------------------------------------------------------------------------------


@message.command()
@click.argument("message_id")
@click.option("--topic", type=TopicName(), help="MESSAGE_ID is a unique key in this topic.")
@cluster_command
def get(*, message_id: str, topic: str | None, target: ClusterTarget, as_json: bool) -> None:
    """Print one message, by its id.

    MESSAGE_ID is the message's offset_message_id or, with --topic, its message_id.
    """
    found = run(target, lambda cluster: by_any_id(cluster, target, message_id, topic))
    for each in found:
        print_result(message_to_json(each), partial(print_message, each), as_json=as_json)


@message.command()
@click.argument("topic", type=TopicName())
@click.argument("key", required=False)
@click.option("--since", "begin_ms", type=When(), help="Stored at or after: 10m (ago), ISO time.")
@click.option("--until", "end_ms", type=When(is_end=True), help="Stored at or before.")
@click.option(
    "--max",
    "count_max",
    type=count_type,
    default=COUNT_DEFAULT,
    show_default=True,
    help="Maximum number of messages to show.",
)
@cluster_command
def query(
    *,
    topic: str,
    key: str | None,
    begin_ms: int | None,
    end_ms: int | None,
    count_max: int,
    target: ClusterTarget,
    as_json: bool,
) -> None:
    """Find messages by key or by time.

    \b
    broker-trio message query orders order-4711
    broker-trio message query orders --since 10m --max 20
    """
    if key is None and begin_ms is None:
        raise click.UsageError("give a KEY, or --since TIME")
    begin = begin_ms or 0
    end = LATEST_MS if end_ms is None else end_ms
    chosen = count_max if was_typed("count_max") else None

    async def work(cluster: Cluster) -> list[MessageExt]:
        messages = cluster.admin.messages
        if key is None:
            return await messages.by_time(topic, begin, end, chosen)
        found = await messages.by_key(topic, key, begin_ms=begin, end_ms=end, count_max=chosen)
        if not found:
            await hint_at_offset_id(cluster, key, target)
        return found

    show_messages(run(target, work), as_json=as_json)


async def hint_at_offset_id(cluster: Cluster, key: str, target: ClusterTarget) -> None:
    """Say so on stderr where the key that was not found is the offset id of a message."""
    try:
        await cluster.admin.messages.place_of(key)
    except ForeignMessageId:
        return
    advice = next_command(f"broker-trio message get {shlex.quote(key)}", target)
    click.echo(f"{key} is an offset id, not a key\n next: {advice}", err=True)


@message.command()
@click.argument("topic", type=TopicName())
@click.option("--queue", "queue_id", type=click.IntRange(0), help="Only this queue id.")
@click.option("--offset", type=click.IntRange(0), help="From this queue offset on.")
@click.option(
    "--count",
    type=click.IntRange(1, 32),
    default=5,
    show_default=True,
    help="Number of messages to show per queue.",
)
@click.option(
    "--lite-topic",
    metavar="NAME",
    help="Only this lite topic; --offset is then an offset within it.",
)
@cluster_command
def peek(
    *,
    topic: str,
    queue_id: int | None,
    offset: int | None,
    count: int,
    lite_topic: str | None,
    target: ClusterTarget,
    as_json: bool,
) -> None:
    """Print the newest messages of each queue, or of one lite topic.

    No consumer offset changes.
    """
    if lite_topic is not None and queue_id is not None:
        raise click.UsageError("--queue and --lite-topic exclude each other")

    async def work(cluster: Cluster) -> list[MessageExt]:
        admin = cluster.admin
        if lite_topic is None:
            return await admin.messages.newest(topic, count, queue_id=queue_id, offset=offset)
        reader = await open_lite_topic(cluster, topic, lite_topic)
        found = await reader.peek(count, offset)
        report_damaged(reader)
        return found

    show_messages(run(target, work), as_json=as_json)


# -- following -----------------------------------------------------------------------------------


@message.command()
@click.argument("message_id")
@click.option("--topic", type=TopicName(), help="MESSAGE_ID is a unique key in this topic.")
@cluster_command
def track(*, message_id: str, topic: str | None, target: ClusterTarget, as_json: bool) -> None:
    """Show a message's path from its producer to each group.

    The steps come from the trace messages that clients have sent. Whether a group has consumed the
    message is derived from its offsets, retries and dead letters.
    """
    way = run(target, lambda cluster: way_of(cluster, target, message_id, topic))
    print_result(way, partial(print_way, way), as_json=as_json)


def print_way(way: dict[str, Any]) -> None:
    """Print the result of `message track`: the trace's steps, then the state in each group."""
    names = ("event", "group", "attempt", "took_ms", "client")
    steps = [(time_text(step["at_ms"]), *(step[name] for name in names)) for step in way["steps"]]
    why = way["steps_problem"] or "clients write one with message_traces=True or enableMsgTrace"
    print_table("", (Column("time", "whole"), *names), steps, empty=f"no trace: {why}")
    groups = [
        (
            row["group"],
            Styled(row["verdict"], VERDICTS[row["verdict"]]),
            # `place` is the group's committed offset, and -1 without one.
            row["place"] if row["place"] >= 0 else None,
            row["queue_offset"],
            row["detail"],
        )
        for row in way["groups"]
    ]
    # The text for a table without groups. A message that was not found in its topic (`stored`) has
    # no verdicts; it may be known from its trace alone. `groups_refused` counts the groups that
    # this account may not inspect.
    empty = "no group consumes its topic"
    if not way["stored"]:
        empty = "it is not in its topic now" if way["topic"] else "for verdicts add --topic"
    if way["groups_refused"]:
        empty = "no group that this account may inspect consumes its topic"
    columns = ("group", Column("verdict", "whole"), "group offset", "message offset", "detail")
    click.echo()
    print_table("", columns, groups, empty=empty)
    if absence := explain_absence(way):
        click.echo(absence)
    if way["advice"]:
        click.echo(f" next: {way['advice']}")


# -- sending -------------------------------------------------------------------------------------


@message.command()
@click.argument("topic", type=TopicName())
@click.argument("body")
@click.option("--tag", default="", help="Tag of the message.")
@click.option("--key", "keys", multiple=True, help="A key of the message; may be repeated.")
@click.option(
    "--property",
    "properties",
    multiple=True,
    metavar="NAME=VALUE",
    help="A property of the message; may be repeated.",
)
@click.option("--lite-topic", metavar="NAME", help="Send to this lite topic of the parent TOPIC.")
@cluster_command
def send(
    *,
    topic: str,
    body: str,
    tag: str,
    keys: tuple[str, ...],
    properties: tuple[str, ...],
    lite_topic: str | None,
    target: ClusterTarget,
    as_json: bool,
) -> None:
    """Send one message and print its receipt.

    `-` as BODY reads it from stdin.

    For many lines see `broker-trio produce`.
    """
    bytes_max = Options().body_bytes_max
    data = read_limited(sys.stdin.buffer, bytes_max) if body == "-" else body.encode()
    named = named_values(properties, "--property")
    sending = partial(
        send_message,
        target,
        topic,
        data,
        tag=tag,
        keys=keys,
        properties=named,
        lite_topic=lite_topic,
    )
    receipt = run(target, lambda _cluster: sending(), changes=True)
    print_result(receipt_to_json(receipt), receipt_text(receipt), as_json=as_json)


@message.command()
@click.argument("message_id")
@click.option("--group", type=GroupName(), required=True, help="The consumer group that gets it.")
@click.option("--topic", type=TopicName(), help="MESSAGE_ID is a unique key in this topic.")
@confirmed_command
def resend(*, message_id: str, group: str, topic: str | None, confirmation: Confirmation) -> None:
    """Deliver a stored message to one group again.

    It arrives as a retry. No other group gets it, and no offset moves.
    """
    target = confirmation.target
    request = ResendRequest(message_id, group, topic)
    plan = run(target, lambda cluster: plan_resend(cluster, target, request))
    confirmation.ask(f"nothing done yet: {plan.text}", plan.tree)
    if confirmation.dry_run:
        confirmation.print_result(plan.tree, None, plan.text)
        return
    line = run(target, lambda cluster: apply_resend(cluster, plan), changes=True)
    confirmation.print_result(plan.tree, None, line)

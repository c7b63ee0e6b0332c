"""`broker-trio message`: gets a message by id, finds some by key or time, sends and tracks one."""

import shlex
import sys
from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING, Any, Final

import click

from broker_trio.cli.common.cluster_options import cluster_command
from broker_trio.cli.common.names import TopicName
from broker_trio.cli.common.output import (
    Column,
    Styled,
    answer,
    console,
    print_facts,
    print_json,
    print_table,
    text_or_base64,
    width,
)
from broker_trio.cli.common.text_arguments import named_values
from broker_trio.cli.common.times import When, time_text
from broker_trio.client.admin.cluster import Cluster
from broker_trio.client.errors import NoRoute, NotAllowed
from broker_trio.model.errors import BodyUnreadable, ClientError
from broker_trio.model.message import PROPERTY_REAL_TOPIC
from broker_trio.model.names import SCHEDULE_TOPIC, TIMER_TOPIC, TRANS_HALF_TOPIC, split_namespace
from broker_trio.ops.access.advice import next_command
from broker_trio.ops.access.run import ClusterTarget, client_of, run
from broker_trio.ops.errors import Failure

if TYPE_CHECKING:
    from broker_trio.model.message import MessageExt

LATEST_MS: Final = (1 << 63) - 1
PREVIEW_CHARS: Final = 120
WIDE: Final = 110  # columns of a terminal that has room for two ids and a body
WAITING_TOPICS: Final = frozenset({SCHEDULE_TOPIC, TIMER_TOPIC, TRANS_HALF_TOPIC})
MAY_WAIT: Final = "it may be delayed, a pending timer or an undecided transaction"
count_type = click.IntRange(1, 1_000)


@click.group()
def message() -> None:
    """Get, find, peek at, send and follow messages."""


def message_tree(found: "MessageExt") -> dict[str, Any]:
    """A message as JSON: times in ms, the body as text or base64."""
    return {
        "message_id": found.message_id,
        "offset_message_id": found.offset_message_id,
        "topic": found.topic,
        "queue_id": found.queue_id,
        "queue_offset": found.queue_offset,
        "physical_offset": found.physical_offset,
        "born_ms": found.born_timestamp_ms,
        "born_host": found.born_host,
        "stored_ms": found.store_timestamp_ms,
        "store_host": found.store_host,
        "reconsume_times": found.reconsume_times,
        "flag": found.flag,
        "sys_flag": found.sys_flag,
        "size": found.size,
        "properties": found.properties,
        **body_tree(found),
    }


def show_messages(messages: "list[MessageExt]", *, as_json: bool) -> None:
    """A line of JSON for each message, or a table of all."""
    if as_json:
        for each in messages:
            print_json(message_tree(each))
        return
    with_offset_ids = (width() or console().width) >= WIDE  # else: --json, or `message get`
    rows = [
        (
            each.queue_id,
            each.queue_offset,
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
        Column("message_id", "whole"),
        *([Column("offset_message_id", "whole")] if with_offset_ids else []),
        "tags",
        "keys",
        Column("body", "cut"),
    ]
    print_table("", columns, rows, empty="no message")


def body_tree(found: "MessageExt") -> dict[str, str]:
    """The body as text or base64; one that cannot be unpacked as it is stored, with the reason."""
    try:
        return text_or_base64("body", found.body)
    except BodyUnreadable as error:
        return {**text_or_base64("body", found.stored_body), "body_error": str(error)}


def preview(found: "MessageExt") -> str:
    """The beginning of a body, on one line."""
    try:
        text = found.body[: PREVIEW_CHARS * 4].decode(errors="replace")
    except BodyUnreadable as error:
        text = f"({error})"
    line = "".join(char if char.isprintable() else " " for char in text)
    return line if len(line) <= PREVIEW_CHARS else line[: PREVIEW_CHARS - 1] + "…"


def print_message(found: "MessageExt") -> None:
    """All fields of one message, a line each; its properties and its body last."""
    tree = message_tree(found)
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
        click.echo(f"{name} = {value}")


# -- finding -------------------------------------------------------------------------------------


@message.command()
@click.argument("message_id")
@click.option("--topic", type=TopicName(), help="MESSAGE_ID is a unique key in this topic.")
@cluster_command
def get(*, message_id: str, topic: str | None, target: ClusterTarget, as_json: bool) -> None:
    """Print one message, by its id.

    By its offset_message_id, or by its message_id with --topic.
    """
    found = run(target, lambda cluster: by_any_id(cluster, target, message_id, topic))
    for each in found:
        answer(message_tree(each), partial(print_message, each), as_json=as_json)


async def by_any_id(
    cluster: Cluster,
    target: ClusterTarget,
    message_id: str,
    topic: str | None,
    *,
    trace_problem: ClientError | None = None,
) -> "list[MessageExt]":
    """The messages with that id: one, or several copies of one unique key. Raises `Failure`.

    `trace_problem` says why the trace, which would name the topic, could not be read.
    """
    from broker_trio.client.admin.problems import (  # noqa: PLC0415
        ForeignMessageId,
        NoSuchMessage,
    )

    if topic is not None:
        found = await cluster.admin.messages.by_key(topic, message_id, unique=True)
        if not found:
            by_key = shlex.join(["broker-trio", "message", "query", topic, message_id])
            waiting = waiting_advice(target, topic, message_id)
            raise Failure(
                f"no message with unique key {message_id} in topic {topic}; {MAY_WAIT}",
                f"{waiting}\n   or: {next_command(by_key, target)}",
            )
        return found
    try:
        return [await cluster.admin.messages.by_id(message_id)]
    except ForeignMessageId as error:
        verb = click.get_current_context().info_name
        advice = f"broker-trio message {verb} --topic TOPIC {shlex.quote(message_id)}"
        text = f"{error}; if it is a unique key (message_id): --topic TOPIC"
        if isinstance(trace_problem, NotAllowed):
            text = f"cannot read the trace that names the topic of {message_id}: {trace_problem}"
        raise Failure(text, next_command(advice, target)) from error
    except NoSuchMessage as error:
        raise Failure(str(error)) from error


def waiting_advice(target: ClusterTarget, topic: str, message_id: str) -> str:
    """The commands that list a message which has not reached its topic yet, a line each."""
    timers = shlex.join(["broker-trio", "timer", "list", topic, "--key", message_id])
    commands = (timers, "broker-trio transaction list")
    return "\n   or: ".join(next_command(each, target) for each in commands)


@message.command()
@click.argument("topic", type=TopicName())
@click.argument("key", required=False)
@click.option("--since", "begin_ms", type=When(), help="Stored at or after: 10m (ago), ISO time.")
@click.option("--until", "end_ms", type=When(), help="Stored at or before.")
@click.option("--begin-ms", "begin_ms", type=When(), hidden=True)
@click.option("--end-ms", "end_ms", type=When(), hidden=True)
@click.option("--max", "count_max", type=count_type, default=64, show_default=True)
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
    begin, end = begin_ms or 0, LATEST_MS if end_ms is None else end_ms

    async def work(cluster: Cluster) -> "list[MessageExt]":
        messages = cluster.admin.messages
        if key is None:
            return await messages.by_time(topic, begin, end, count_max)
        found = await messages.by_key(topic, key, begin_ms=begin, end_ms=end, count_max=count_max)
        if not found:
            await hint_at_offset_id(cluster, key, target)
        return found

    show_messages(run(target, work), as_json=as_json)


async def hint_at_offset_id(cluster: Cluster, key: str, target: ClusterTarget) -> None:
    """Say so on stderr where the key that was not found is the offset id of a message."""
    from broker_trio.client.admin.problems import ForeignMessageId  # noqa: PLC0415

    try:
        await cluster.admin.messages.place_of(key)
    except ForeignMessageId:
        return
    advice = next_command(f"broker-trio message get {key}", target)
    click.echo(f"{key} is an offset id, not a key\n next: {advice}", err=True)


@message.command()
@click.argument("topic", type=TopicName())
@click.option("--queue", "queue_id", type=click.IntRange(0), help="Only this queue id.")
@click.option("--offset", type=click.IntRange(0), help="From this queue offset on.")
@click.option(
    "--count", type=click.IntRange(1, 32), default=5, show_default=True, help="Per queue."
)
@cluster_command
def peek(
    *,
    topic: str,
    queue_id: int | None,
    offset: int | None,
    count: int,
    target: ClusterTarget,
    as_json: bool,
) -> None:
    """Print the newest messages of each queue.

    No consumer offset changes.
    """

    async def work(cluster: Cluster) -> "list[MessageExt]":
        return await cluster.admin.messages.newest(topic, count, queue_id=queue_id, offset=offset)

    show_messages(run(target, work), as_json=as_json)


# -- following -----------------------------------------------------------------------------------

WITHDRAWN: Final = frozenset({"recalled", "rolled back"})
VERDICTS: Final = {
    "consumed": "ok",
    "waiting": "warn",
    "retrying": "warn",
    "dead letter": "fail",
    "before the group's start": "dim",
    "not started": "warn",
    "other tags": "dim",
    "filtered out": "dim",
    "not subscribed": "dim",
}


@message.command()
@click.argument("message_id")
@click.option("--topic", type=TopicName(), help="MESSAGE_ID is a unique key in this topic.")
@cluster_command
def track(*, message_id: str, topic: str | None, target: ClusterTarget, as_json: bool) -> None:
    """Show a message's path from its producer to each group.

    The steps are those that clients have traced. The verdicts come from the groups' offsets,
    retries and dead letters.
    """
    way = run(target, lambda cluster: way_of(cluster, target, message_id, topic))
    answer(way, partial(print_way, way), as_json=as_json)


async def way_of(
    cluster: Cluster, target: ClusterTarget, message_id: str, topic: str | None
) -> dict[str, Any]:
    """A trace names the topic, and outlasts a message that is not in it. Raises `Failure`."""
    admin, groups = cluster.admin, []
    found: list[MessageExt] = []
    steps, problem = await steps_of(cluster, message_id)
    unique_key, advice = message_id, None
    if not steps:
        found = await by_any_id(cluster, target, message_id, topic, trace_problem=problem)
        unique_key = found[0].message_id
        if unique_key != message_id:
            steps, problem = await steps_of(cluster, unique_key)
        if found[0].topic in WAITING_TOPICS:  # groups get a copy, which has another offset id
            topic, found = found[0].properties.get(PROPERTY_REAL_TOPIC), []
    if not topic and (traced := next((step["topic"] for step in steps if step["topic"]), None)):
        topic, found = traced, found or await in_any_namespace(cluster, traced, unique_key)
    if topic and not found:
        with suppress(NoRoute):  # the topic may have been deleted since
            found = await admin.messages.by_key(topic, unique_key, unique=True)
            if not found and not any(step["event"] in WITHDRAWN for step in steps):
                advice = waiting_advice(target, topic, unique_key)
    if found and found[0].topic != (origin := found[0].first_topic):  # a retry or a dead letter
        with suppress(NoRoute):
            found = await admin.messages.by_key(origin, unique_key, unique=True) or found
    for first in found[:1]:
        tracks = await admin.connections.tracks(first, await admin.topics.groups_of(first.topic))
        place = {"queue_id": first.queue_id, "queue_offset": first.queue_offset}
        groups = [each._asdict() | place for each in tracks]
    return {
        "message_id": message_id,
        "topic": found[0].topic if found else topic,
        "stored": bool(found),
        "steps": steps,
        "steps_problem": None if problem is None else str(problem),
        "groups": groups,
        "advice": advice,
    }


async def in_any_namespace(cluster: Cluster, traced: str, unique_key: str) -> "list[MessageExt]":
    """The message in the topic that a trace names: Java's clients leave out their namespace."""

    async def look(topic: str) -> "list[MessageExt]":
        with suppress(NoRoute):
            return await cluster.admin.messages.by_key(topic, unique_key, unique=True)
        return []

    if found := await look(traced):
        return found
    with suppress(NotAllowed):  # an account that may not list topics can still name one
        for topic in await cluster.admin.topics.names():
            if topic != traced == split_namespace(topic)[1] and (found := await look(topic)):
                break
    return found


async def steps_of(
    cluster: Cluster, message_id: str
) -> tuple[list[dict[str, Any]], ClientError | None]:
    """The traced steps as JSON, or the reason for which they cannot be read."""
    try:
        steps = await cluster.admin.messages.trace(message_id)
    except ClientError as error:
        return [], error
    return [
        {
            "at_ms": step.at_ms,
            "event": step.event,
            "group": step.group,
            "attempt": step.retries + 1 if step.delivery_id else None,
            "took_ms": step.took_ms if step.kind in {"Pub", "SubAfter"} else None,
            "client": step.client,
            "topic": step.topic or None,
        }
        for step in steps
    ], None


def print_way(way: dict[str, Any]) -> None:
    names = ("event", "group", "attempt", "took_ms", "client")
    steps = [(time_text(step["at_ms"]), *(step[name] for name in names)) for step in way["steps"]]
    why = way["steps_problem"] or "clients write one with message_traces=True or enableMsgTrace"
    print_table("", (Column("time", "whole"), *names), steps, empty=f"no trace: {why}")
    groups = [
        (
            row["group"],
            Styled(row["verdict"], VERDICTS[row["verdict"]]),
            row["place"] if row["place"] >= 0 else None,
            row["queue_offset"],
            row["detail"],
        )
        for row in way["groups"]
    ]
    empty = "no group consumes its topic"
    if not way["stored"]:
        empty = "it is not in its topic now" if way["topic"] else "for verdicts add --topic"
    columns = ("group", Column("verdict", "whole"), "group offset", "message offset", "detail")
    click.echo()
    print_table("", columns, groups, empty=empty)
    if way["advice"]:
        click.echo(f"{MAY_WAIT}\n next: {way['advice']}")


# -- sending -------------------------------------------------------------------------------------


@message.command()
@click.argument("topic", type=TopicName())
@click.argument("body")
@click.option("--tag", default="", help="Tag of the message.")
@click.option("--key", "keys", multiple=True, help="May be repeated.")
@click.option("--property", "properties", multiple=True, metavar="NAME=VALUE", help="Repeatable.")
@cluster_command
def send(
    *,
    topic: str,
    body: str,
    tag: str,
    keys: tuple[str, ...],
    properties: tuple[str, ...],
    target: ClusterTarget,
    as_json: bool,
) -> None:
    """Send one message and print its receipt.

    `-` as BODY reads it from stdin.

    For many lines see `broker-trio produce`.
    """
    from broker_trio.cli.produce.command import print_receipt  # noqa: PLC0415

    data = sys.stdin.buffer.read() if body == "-" else body.encode()
    named = named_values(properties, "--property")

    async def work(_cluster: Cluster) -> Any:
        async with client_of(target, "broker-trio-message") as mq:
            return await mq.send(topic, data, tag=tag, keys=keys, properties=named)

    print_receipt(run(target, work, changes=True), as_json=as_json)

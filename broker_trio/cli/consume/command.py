"""`broker-trio consume`: prints a topic's messages, and commits the group's offsets behind them.

With `--follow`, a queue or a lite topic is read on at its new master after a switchover or a
failover.
"""

import sys
from collections.abc import Iterator
from contextlib import contextmanager, suppress

import click

from broker_trio.cli.common import streams
from broker_trio.cli.common.cluster_options import cluster_command
from broker_trio.cli.common.confirmation import ask_yes, at_terminal, typed_again
from broker_trio.cli.common.names import GroupName, TopicName
from broker_trio.cli.consume.lite_topics import LiteRequests, open_lite_topic, print_lite_topic
from broker_trio.cli.consume.printing import Printing
from broker_trio.cli.consume.queues import QueueAddresses, QueueReader, read_queues
from broker_trio.client.access.refusals import is_denied
from broker_trio.client.admin.cluster import Cluster
from broker_trio.client.consume.group_calls import GroupCalls, readable
from broker_trio.client.consume.sql_filter import sql
from broker_trio.client.consume.tag_filter import Filter, TagFilter
from broker_trio.model.errors import ClientError
from broker_trio.model.names import CONSUME_GROUP
from broker_trio.model.plurals import counted
from broker_trio.ops.connection.advice import next_command
from broker_trio.ops.connection.run import ClusterTarget, run
from broker_trio.ops.errors import Failure, SafetyRefusal, after_partial_work, sole_error


@click.command()
@click.argument("topic", type=TopicName())
@click.option(
    "--group",
    type=GroupName(),
    default=CONSUME_GROUP,
    show_default=True,
    help="The consumer group whose offsets are used.",
)
@click.option(
    "--tag",
    "--tags",
    "tags",
    default="*",
    show_default=True,
    help="Only messages with this tag, or with one of several: 'TagA || TagB'.",
)
@click.option("--sql", "expression", help="Select by properties, as in 'price > 10'.")
@click.option("--lite-topic", metavar="NAME", help="Only this lite topic; commits nothing.")
@click.option("--from-first", is_flag=True, help="A new group starts at the oldest message.")
@click.option("--follow", is_flag=True, help="Keep waiting for new messages at the end.")
@click.option("--count", type=click.IntRange(1), help="Stop after this many messages.")
@click.option("--no-commit", is_flag=True, help="Do not commit the group's offsets.")
@click.option(
    "--yes", is_flag=True, help="Do not ask for confirmation if the group has members online."
)
@cluster_command
def consume(
    *,
    topic: str,
    group: str,
    tags: str,
    expression: str | None,
    lite_topic: str | None,
    from_first: bool,
    follow: bool,
    count: int | None,
    no_commit: bool,
    yes: bool,
    as_json: bool,
    target: ClusterTarget,
) -> None:
    """Print the messages of TOPIC that GROUP has not consumed yet, one body per line.

    A new group starts at the end unless --from-first is given. The command does not join the group,
    so two commands that run at once both get all messages, in order within each queue. If the group
    has members online, it asks for confirmation on a terminal and warns otherwise.

    A lite topic is printed from its first message, or from the offset of the lite group GROUP.
    """
    if expression is not None and tags != "*":
        raise click.UsageError("give --tag or --sql; in SQL the tag is the property TAGS")
    streams.end_with_reader()
    printing = Printing(as_json, count)
    # `CONSUME_GROUP` is this command's own default. Any other group may belong to an application,
    # whose members would miss the messages that are printed here.
    if group != CONSUME_GROUP and lite_topic is None and not no_commit and not yes:
        confirm_beside_members(target, topic, group)

    async def work(cluster: Cluster) -> None:
        calls = GroupCalls(cluster.calls, group)
        wanted = parse_filter(tags, expression)
        if lite_topic is not None:
            reader = await open_lite_topic(cluster, topic, lite_topic)
            starts = {} if group == CONSUME_GROUP else await reader.find_group_offsets(group)
            requests = LiteRequests(cluster.nameservers, topic, reader, follow=follow)
            await print_lite_topic(reader, requests, starts, wanted, printing, follow=follow)
            return
        queues = await cluster.admin.brokers.readable_queues(topic)
        addresses = QueueAddresses(cluster.nameservers, topic)
        readers = [
            QueueReader(calls, addresses, queue, address, wanted)
            for queue, address in queues.items()
        ]
        await read_queues(readers, printing, from_first, follow=follow, commit=not no_commit)

    try:
        with advising_a_group(target.identity.user):
            run(target, work)
    except KeyboardInterrupt:  # the normal end of --follow; without it, the rest was not read
        click.echo(f"{printing.printed} messages", err=True)
        if not follow:
            raise
        return
    except Failure as failure:
        if printing.printed:
            raise after_partial_work(
                failure, f"{printing.printed} messages were printed"
            ) from failure
        raise
    if not as_json and sys.stderr.isatty():
        click.echo(f"{printing.printed} messages", err=True)


def parse_filter(tags: str, expression: str | None) -> Filter:
    """The filter of --tag or --sql. Raises `InvalidArgument`."""
    if expression is not None:
        return sql(expression)
    return TagFilter.parse(tags)


def confirm_beside_members(target: ClusterTarget, topic: str, group: str) -> None:
    """Warn if the group has members online, which may miss what this command commits.

    At a terminal, also ask for confirmation. Raises `SafetyRefusal`.
    """

    async def count_members(cluster: Cluster) -> int:
        calls = GroupCalls(cluster.calls, group)
        found = set[str]()
        for address in set(readable(topic, await cluster.nameservers.route(topic)).values()):
            with suppress(ClientError):  # the group is not online there, or reading fails as well
                found.update((await calls.members(address)).client_ids)
        return len(found)

    if not (count := run(target, count_members)):
        return
    advice = next_command(typed_again("--no-commit"), target)
    click.echo(
        f"warning: group {group} has {counted(count, 'member')} online, and this command "
        f"commits its offsets: they may miss what it prints\n   or: {advice}",
        err=True,
    )
    if at_terminal() and not ask_yes("Consume anyway?"):
        raise SafetyRefusal("nothing was consumed", advice)


@contextmanager
def advising_a_group(user: str) -> Iterator[None]:
    """Advise `--group` if the account may not consume as the default group.

    The broker would advise granting that right, but the user has probably forgotten the option.
    """
    try:
        yield
    except Failure as error:
        cause = error.__cause__
        if isinstance(cause, BaseExceptionGroup):
            cause = sole_error(cause)
        if cause is None or not is_denied(cause, group=CONSUME_GROUP):
            raise
        text = f"{user} may not consume as the default group {CONSUME_GROUP}"
        raise Failure(text, "--group GROUP, with a group on which it has the right Sub") from error

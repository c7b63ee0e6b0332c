"""`broker-trio timer`: counts, lists and cancels the messages that wait for their time."""

from typing import TYPE_CHECKING

import click
from msgspec.structs import asdict

from broker_trio.cli.common.cluster_options import cluster_command
from broker_trio.cli.common.names import TopicName
from broker_trio.cli.common.output import Column, answer, one_line, print_table
from broker_trio.cli.common.times import now_ms, span_text, time_text
from broker_trio.client.admin.cluster import Cluster
from broker_trio.ops.access.advice import next_command
from broker_trio.ops.access.run import ClusterTarget, run
from broker_trio.ops.errors import Failure

if TYPE_CHECKING:
    from broker_trio.wire.timers import TimerList


@click.group()
def timer() -> None:
    """Count, list and cancel timer messages."""


def _ask(
    target: ClusterTarget, topic: str | None, key: str | None, count: int
) -> "tuple[dict[str, TimerList], dict[str, str]]":
    """Return the brokers' answers and problems."""

    async def work(cluster: Cluster) -> "tuple[dict[str, TimerList], dict[str, str]]":
        asked = await cluster.admin.timers.pending(topic, key=key, count=count)
        return asked.some(), {name: str(why) for name, why in asked.problems.items()}

    return run(target, work)


def _problem_lines(problems: dict[str, str]) -> list[str]:
    return [one_line(f"not counted: {name}: {why}") for name, why in problems.items()]


@timer.command()
@cluster_command
def status(*, target: ClusterTarget, as_json: bool) -> None:
    """Count the pending timers by topic and broker.

    Also shows where delivery is late.
    """
    lists, problems = _ask(target, None, None, 0)
    rows = sorted((t, name, n) for name, one in lists.items() for t, n in one.pending.items())
    late = [
        one_line(f"{name} delivers {span_text(one.late_ms / 1_000)} late")
        for name, one in lists.items()
        if one.late_ms >= 1_000
    ]
    brokers = {
        name: {"pending": one.pending, "late_ms": one.late_ms} for name, one in lists.items()
    }
    answer(
        {"brokers": brokers, "problems": problems},
        (lambda: print_table("", ("topic", "broker", "pending"), rows)) if rows else "no timers",
        *late,
        *_problem_lines(problems),
        as_json=as_json,
    )


@timer.command("list")
@click.argument("topic", type=TopicName(), required=False)
@click.option("--key", help="Only those with this key or message id.")
@click.option("--count", type=click.IntRange(1, 100_000), default=20, show_default=True)
@cluster_command
def list_timers(
    *, topic: str | None, key: str | None, count: int, target: ClusterTarget, as_json: bool
) -> None:
    """List the pending timers that are due first."""
    lists, problems = _ask(target, topic, key, count)
    every = [one for each in lists.values() for one in each.timers]
    timers = sorted(every, key=lambda one: one.due_ms)[:count]
    total, now = sum(sum(each.pending.values()) for each in lists.values()), now_ms()
    columns = ("due", "in", "topic", Column("message id", "whole"), "tag", "keys", "broker")
    rows = [
        (
            time_text(one.due_ms).removesuffix(".000"),
            span_text((one.due_ms - now) / 1_000) if one.due_ms > now else "due",
            one.topic,
            one.message_id,
            one.tag,
            one.keys,
            one.broker_name,
        )
        for one in timers
    ]
    answer(
        {"timers": list(map(asdict, timers)), "pending": total, "problems": problems},
        *([lambda: print_table("", columns, rows)] if rows else []),
        f"{len(timers)} of {total} pending timers",
        *_problem_lines(problems),
        as_json=as_json,
    )


@timer.command()
@click.argument("topic", type=TopicName())
@click.argument("message_ids", nargs=-1, required=True, metavar="MESSAGE_ID...")
@cluster_command
def cancel(
    *, topic: str, message_ids: tuple[str, ...], target: ClusterTarget, as_json: bool
) -> None:
    """Recall pending timers, so that they are never delivered.

    Prints a line for each. Fails if an id is not pending or a broker does not respond.
    """

    async def work(cluster: Cluster) -> list[str]:
        missing = []
        for message_id in dict.fromkeys(message_ids):
            asked = await cluster.admin.timers.cancel(topic, message_id)
            for timers in asked.answers.values():
                for one in timers:
                    text = (
                        f"cancelled {message_id} at {one.broker_name}, due {time_text(one.due_ms)}"
                    )
                    answer(asdict(one), one_line(text), as_json=as_json)
            if not any(asked.all().values()):
                missing.append(message_id)
        return missing

    if missing := run(target, work, changes=True):
        text = one_line(f"topic {topic} has no pending timer {', '.join(missing)}")
        raise Failure(text, next_command(f"broker-trio timer list {topic}", target))

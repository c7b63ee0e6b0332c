"""`broker-trio topic`: lists, describes, routes and counts topics.

`messages` are those still stored. `in/s` is the rate between two looks with --watch, and the
broker's own rate of the last minute without.
"""

from collections.abc import Mapping
from typing import TYPE_CHECKING, Any

import click

from broker_trio.cli.common.cluster_options import cluster_command
from broker_trio.cli.common.names import TopicName
from broker_trio.cli.common.output import Column, Styled, answer, make_table, print_table
from broker_trio.cli.common.times import age_text, now_ms
from broker_trio.cli.common.watch import Moved, Watch, WatchOptions, show, watch_command
from broker_trio.cli.topic.orders import change, create, delete, perm_text
from broker_trio.client.admin.cluster import Cluster
from broker_trio.ops.access.advice import no_broker
from broker_trio.ops.access.run import ClusterTarget, run

if TYPE_CHECKING:
    from rich.console import RenderableType

    from broker_trio.client.admin.topics import TopicState
    from broker_trio.model.route import TopicRouteData


@click.group()
def topic() -> None:
    """Create, list, describe, route, count and delete topics."""


for order in (create, change, delete):
    topic.add_command(order)


# -- looking -------------------------------------------------------------------------------------


@topic.command("list")
@click.option("--system", is_flag=True, help="Include system, retry and dead-letter topics.")
@click.option("--long", "-l", is_flag=True, help="Also show queues, messages and rates.")
@watch_command
def list_topics(*, system: bool, long: bool, options: WatchOptions) -> None:
    """List the topics that the nameserver knows. With --watch or --long: statistics too."""
    target = options.target
    if long or options.every_s is not None:
        overview = Watch(
            lambda cluster: overview_of(cluster, target, system=system),
            lambda rows: {"topics": rows},
            overview_table,
            lambda rows: {row["topic"]: row["ever"] for row in rows},
        )
        show(options, overview)
        return
    topics = run(target, lambda cluster: names_of(cluster, target, system=system))
    if not topics and not options.as_json:
        click.echo("no topic yet", err=True)
    answer({"topics": topics}, *topics, as_json=options.as_json)


async def names_of(cluster: Cluster, target: ClusterTarget, *, system: bool) -> list[str]:
    """The topics of the nameservers. Raises `NobodyReached` where no broker is registered."""
    names = await cluster.admin.topics.names(system=system)
    if not names and not await cluster.admin.brokers.replicas():
        raise no_broker(target)
    return names


async def overview_of(
    cluster: Cluster, target: ClusterTarget, *, system: bool
) -> list[dict[str, Any]]:
    """One row a topic; `error` says why there are no figures."""
    from broker_trio.client.admin.asking import ask_each  # noqa: PLC0415

    names = await names_of(cluster, target, system=system)
    asked = await ask_each({name: name for name in names}, cluster.admin.topics.state)
    rows = []
    for name in names:
        state = asked.answers.get(name)
        if state is None:
            rows.append({"topic": name, "ever": 0, "error": str(asked.problems[name])})
            continue
        newest = max((each.last_update_timestamp for each in state.queues.values()), default=0)
        rows.append(
            {
                "topic": name,
                "brokers": len({queue.broker_name for queue in state.queues}),
                "queues": len(state.queues),
                "messages": state.messages,
                "ever": state.ever,
                "in_per_s": round(state.puts_per_s, 1),
                "newest_ms": newest,
            }
        )
    return rows


def overview_table(rows: list[dict[str, Any]], moved: Moved) -> "RenderableType":
    """The overview for people."""
    now = now_ms()
    shown: list[tuple[object, ...]] = []
    for row in rows:
        if "error" in row:
            shown.append((row["topic"], None, None, None, None, Styled("no answer", "fail")))
            continue
        rate = moved.per_s(row["topic"])
        newest = Styled(age_text(row["newest_ms"], now), "dim")
        shown.append(
            (
                row["topic"],
                row["brokers"],
                row["queues"],
                row["messages"],
                row["in_per_s"] if rate is None else rate,
                newest,
            )
        )
    columns = ("topic", "brokers", "queues", "messages", "in/s", Column("newest", "whole"))
    return make_table("", columns, shown, empty="no topic")


@topic.command()
@click.argument("name", type=TopicName())
@watch_command
def describe(*, name: str, options: WatchOptions) -> None:
    """Show each queue: bounds, rate, last message."""
    watch = Watch(
        lambda cluster: cluster.admin.topics.state(name),
        lambda state: state_tree(name, state),
        lambda state, moved: state_table(name, state, moved),
        queue_numbers,
    )
    show(options, watch)


def queue_numbers(state: "TopicState") -> Mapping[str, float]:
    """The end offset of each queue, for rates."""
    return {f"{q.broker_name} {q.queue_id}": each.max_offset for q, each in state.queues.items()}


def state_tree(name: str, state: "TopicState") -> dict[str, Any]:
    """A topic's queues as JSON."""
    queues = [
        {
            "broker": queue.broker_name,
            "queue": queue.queue_id,
            "min_offset": each.min_offset,
            "max_offset": each.max_offset,
            "messages": each.max_offset - each.min_offset,
            "last_stored_ms": each.last_update_timestamp,
        }
        for queue, each in state.queues.items()
    ]
    tree = {
        "topic": name,
        "messages": state.messages,
        "in_per_s": round(state.puts_per_s, 3),
        "queues": queues,
    }
    return {**tree, "problems": state.problems} if state.problems else tree


def state_table(name: str, state: "TopicState", moved: Moved) -> "RenderableType":
    """The same for people."""
    from rich.console import Group  # noqa: PLC0415

    now = now_ms()
    rows: list[tuple[object, ...]] = [
        (
            queue.broker_name,
            queue.queue_id,
            each.min_offset,
            each.max_offset,
            each.max_offset - each.min_offset,
            moved.per_s(f"{queue.broker_name} {queue.queue_id}"),
            Styled(age_text(each.last_update_timestamp, now), "dim"),
        )
        for queue, each in state.queues.items()
    ]
    title = f"{name}: {state.messages} messages, {state.puts_per_s:.1f} in/s in the last minute"
    columns: tuple[str, ...] = ("broker", "queue", "min", "max", "messages", "in/s", "last stored")
    if not moved.moving:
        rows = [(*row[:5], row[6]) for row in rows]
        columns = ("broker", "queue", "min", "max", "messages", "last stored")
    return Group(make_table(title, columns, rows), *problem_lines(state.problems))


def problem_lines(problems: Mapping[str, str]) -> list["RenderableType"]:
    """One line for each broker that did not answer."""
    from rich.text import Text  # noqa: PLC0415

    return [
        Text(f"no response from {name}: {problem}", style="red")
        for name, problem in problems.items()
    ]


@topic.command()
@click.argument("name", type=TopicName())
@cluster_command
def route(*, name: str, target: ClusterTarget, as_json: bool) -> None:
    """Show which brokers have the topic, as clients see it."""
    found = run(target, lambda cluster: cluster.nameservers.route(name))
    addresses = {data.broker_name: data for data in found.broker_datas}
    rows = [
        (
            queue.broker_name,
            queue.read_queue_nums,
            queue.write_queue_nums,
            perm_text(queue.perm),
            addresses_text(addresses[queue.broker_name].broker_addrs)
            if queue.broker_name in addresses
            else Styled("not registered", "fail"),
        )
        for queue in found.queue_datas
    ]
    columns = (Column("broker", "whole"), "read queues", "write queues", "perm", "addresses")
    answer(route_tree(name, found), lambda: print_table(name, columns, rows), as_json=as_json)


def addresses_text(addresses: dict[int, str]) -> str:
    """Broker ids with their addresses; id 0 is the master."""
    return ", ".join(f"{broker_id}={address}" for broker_id, address in sorted(addresses.items()))


def route_tree(name: str, found: "TopicRouteData") -> dict[str, Any]:
    """A route as JSON."""
    addresses = {data.broker_name: data.broker_addrs for data in found.broker_datas}
    return {
        "topic": name,
        "brokers": [
            {
                "name": queue.broker_name,
                "read_queues": queue.read_queue_nums,
                "write_queues": queue.write_queue_nums,
                "perm": perm_text(queue.perm),
                "addresses": {
                    str(key): value for key, value in addresses.get(queue.broker_name, {}).items()
                },
            }
            for queue in found.queue_datas
        ],
    }


@topic.command()
@click.argument("name", type=TopicName())
@watch_command
def stats(*, name: str, options: WatchOptions) -> None:
    """Count the messages that were recently stored and consumed.

    Covers the last minute, hour and day. Consumption is shown per group.
    """
    columns = ("what", "group", "per s", "minute", "hour", "day")
    keys = ("what", "group", "per_s", "minute", "hour", "day")
    watch = Watch(
        lambda cluster: counters_of(cluster, name),
        lambda rows: {"topic": name, "counters": rows},
        lambda rows, _: make_table(name, columns, [[row[key] for key in keys] for row in rows]),
    )
    show(options, watch)


async def counters_of(cluster: Cluster, name: str) -> list[dict[str, Any]]:
    """The topic's counters, summed over its masters. A broker's day and hour are as old as it."""
    admin = cluster.admin
    groups = await admin.topics.groups_of(name)
    wanted = [("stored", "", "TOPIC_PUT_NUMS", name), ("stored bytes", "", "TOPIC_PUT_SIZE", name)]
    wanted += [("consumed", group, "GROUP_GET_NUMS", f"{name}@{group}") for group in groups]
    wanted += [("given back", group, "SNDBCK_PUT_NUMS", f"{name}@{group}") for group in groups]
    masters = await admin.brokers.masters_of_topic(name)
    rows = []
    for what, group, counter, key in wanted:
        found = [await admin.statistics.counter(each, counter, key) for each in masters.values()]
        rows.append(
            {
                "what": what,
                "group": group,
                "per_s": round(sum(each.stats_minute.tps for each in found), 3),
                "minute": sum(each.stats_minute.sum for each in found),
                "hour": sum(each.stats_hour.sum for each in found),
                "day": sum(each.stats_day.sum for each in found),
            }
        )
    return rows


@topic.command()
@click.argument("name", type=TopicName())
@cluster_command
def groups(*, name: str, target: ClusterTarget, as_json: bool) -> None:
    """List the groups that consume the topic.

    Those that subscribe to it now, and those that have offsets in it.
    """
    found = run(target, lambda cluster: cluster.admin.topics.groups_of(name))
    answer({"topic": name, "groups": found}, *found, as_json=as_json)

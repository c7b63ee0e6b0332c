"""`broker-trio client`: lists producers and consumers, and asks a consumer for its running info."""

from collections.abc import Mapping
from typing import TYPE_CHECKING, Any

import click

from broker_trio.cli.common.cluster_options import cluster_command
from broker_trio.cli.common.names import GroupName
from broker_trio.cli.common.output import (
    Column,
    Styled,
    answer,
    draw,
    make_table,
    print_facts,
    print_table,
)
from broker_trio.cli.common.times import age_text, now_ms
from broker_trio.cli.common.watch import Moved, Watch, WatchOptions, show, watch_command
from broker_trio.client.admin.cluster import Cluster
from broker_trio.ops.access.advice import next_command
from broker_trio.ops.access.run import ClusterTarget, run
from broker_trio.ops.errors import Failure

if TYPE_CHECKING:
    from rich.console import RenderableType

    from broker_trio.client.admin.connections import ConsumerGroup, Member
    from broker_trio.wire.bodies.running import RunningInfo


@click.group()
def client() -> None:
    """List producers and consumers, and show a consumer's status."""


def member_tree(member: "Member") -> dict[str, Any]:
    """One client in one group as JSON."""
    return {
        "group": member.group,
        "kind": member.kind,
        "client_id": member.client_id,
        "address": member.address,
        "language": member.language,
        "version": member.version,
        "brokers": list(member.brokers),
    }


def members_table(
    members: "list[Member]", _moved: Moved | None = None, empty: str = "no client is online"
) -> "RenderableType":
    """Clients for people."""
    rows = [
        (
            member.group,
            member.kind,
            member.client_id,
            member.address,
            member.language,
            ", ".join(member.brokers),
        )
        for member in members
    ]
    columns = ("group", Column("kind", "whole"), "client id", "address", "language", "brokers")
    return make_table("", columns, rows, empty=empty)


@client.command("list")
@click.option(
    "--encrypted/--plaintext",
    default=None,
    help="List the connections with or without TLS at all brokers and nameservers.",
)
@watch_command
def list_clients(*, encrypted: bool | None, options: WatchOptions) -> None:
    """List the connected clients and their brokers."""
    if encrypted is not None:
        from broker_trio.cli.account.reports import connections_watch  # noqa: PLC0415

        show(options, connections_watch(tls=encrypted))
        return
    watch = Watch(
        members_of,
        lambda members: {"clients": [member_tree(member) for member in members]},
        members_table,
    )
    show(options, watch)


async def members_of(cluster: Cluster) -> "list[Member]":
    """All producers and consumers that are online, by group."""
    from broker_trio.client.admin.asking import ask_each  # noqa: PLC0415

    connections = cluster.admin.connections
    groups = await cluster.admin.groups.names(system=True)
    asked = await ask_each({name: name for name in groups}, connections.consumers)
    consumers = [member for found in asked.some().values() if found for member in found.members]
    return sorted([*await connections.producers(), *consumers])


@client.command()
@click.argument("group", required=False)
@cluster_command
def producers(*, group: str | None, target: ClusterTarget, as_json: bool) -> None:
    """List the producers of GROUP, or all."""
    members = run(target, lambda cluster: cluster.admin.connections.producers(group or ""))
    empty = f"no producer of {group} is online" if group else "no producer is online"
    answer(
        {"clients": [member_tree(member) for member in members]},
        lambda: draw(members_table(members, empty=empty)),
        as_json=as_json,
    )


@client.command()
@click.argument("group", type=GroupName())
@cluster_command
def consumers(*, group: str, target: ClusterTarget, as_json: bool) -> None:
    """List the members of GROUP and what they subscribe to."""
    found = run(target, lambda cluster: online_of(cluster, group, target))
    answer(group_tree(found), lambda: print_group(found), as_json=as_json)


def print_group(found: "ConsumerGroup") -> None:
    """The same for people."""
    print_facts(
        [
            ("group", found.group),
            ("model", found.message_model),
            ("kind", found.consume_type),
            ("starts from", found.consume_from),
            *([("members disagree", found.disagreement)] if found.disagreement else []),
        ]
    )
    rows = [
        (topic, data.expression_type, data.sub_string)
        for topic, data in found.subscriptions.items()
    ]
    print_table("", ("topic", "filter", "expression"), rows, empty="subscribes to nothing")
    draw(members_table(found.members))


async def online_of(cluster: Cluster, group: str, target: ClusterTarget) -> "ConsumerGroup":
    """A group with members online. Raises `NoSuchGroup`, and `Failure` where none is."""
    found = await cluster.admin.connections.consumers(group)
    if found is None:
        await cluster.admin.groups.configs(group)
        raise Failure(
            f"no member of consumer group {group} is online",
            next_command(f"broker-trio group lag {group}", target),
        )
    return found


def group_tree(found: "ConsumerGroup") -> dict[str, Any]:
    """A group with its members and subscriptions as JSON."""
    return {
        "group": found.group,
        "message_model": found.message_model,
        "consume_type": found.consume_type,
        "consume_from": found.consume_from,
        "subscriptions": [
            {"topic": topic, "type": data.expression_type, "expression": data.sub_string}
            for topic, data in found.subscriptions.items()
        ],
        "disagreement": found.disagreement,
        "clients": [member_tree(member) for member in found.members],
    }


@client.command()
@click.argument("group", type=GroupName())
@click.argument("client_id", required=False)
@click.option("--stacks", is_flag=True, help="Also show the client's threads or tasks.")
@cluster_command
def info(
    *, group: str, client_id: str | None, stacks: bool, target: ClusterTarget, as_json: bool
) -> None:
    """Show the status of a consumer of GROUP.

    Shows its queues, its fetched but unacknowledged messages, and its rates.

    CLIENT_ID may be omitted if the group has only one member.
    """

    async def work(cluster: Cluster) -> "tuple[str, RunningInfo | None]":
        found = await online_of(cluster, group, target)
        ids = [member.client_id for member in found.members]
        if client_id is None and len(ids) > 1:
            raise Failure(
                f"group {group} has {len(ids)} members; name one: {', '.join(ids)}",
                next_command(f"broker-trio client info {group} {ids[0]}", target),
            )
        wanted = client_id or ids[0]
        if wanted not in ids:
            raise Failure(f"{wanted} is not online in group {group}; online: {', '.join(ids)}")
        connections = cluster.admin.connections
        return wanted, await connections.running_info(group, wanted, stacks=stacks)

    wanted, found = run(target, work)
    if found is None:
        raise Failure(f"{wanted} has just disconnected")
    answer(info_tree(wanted, found), lambda: print_info(wanted, found), as_json=as_json)


def info_tree(client_id: str, found: "RunningInfo") -> dict[str, Any]:
    """A consumer's running info as JSON."""
    return {
        "client_id": client_id,
        "properties": found.properties,
        "queues": [
            {
                "topic": queue.topic,
                "broker": queue.broker_name,
                "queue": queue.queue_id,
                "committed": each.commit_offset,
                "cached": each.cached_msg_count,
                "cached_mib": each.cached_msg_size_in_mi_b,
                "locked": each.locked,
                "last_pull_ms": each.last_pull_timestamp,
                "last_consume_ms": each.last_consume_timestamp,
            }
            for queue, each in sorted(found.mq_table.items())
        ],
        "topics": {
            topic: {
                "pull_ms": each.pull_rt,
                "pulled_per_s": each.pull_tps,
                "consume_ms": each.consume_rt,
                "ok_per_s": each.consume_ok_tps,
                "failed_per_s": each.consume_failed_tps,
            }
            for topic, each in sorted(found.status_table.items())
        },
        "stacks": found.jstack,
    }


def print_info(client_id: str, found: "RunningInfo") -> None:
    """The same for people."""
    now = now_ms()
    print_facts([("client id", client_id), *sorted(found.properties.items())])
    rows = [
        (
            queue.topic,
            queue.broker_name,
            queue.queue_id,
            each.commit_offset,
            each.cached_msg_count,
            "locked" if each.locked else "",
            Styled(age_text(each.last_pull_timestamp, now), "dim"),
            Styled(age_text(each.last_consume_timestamp, now), "dim"),
        )
        for queue, each in sorted(found.mq_table.items())
    ]
    columns = ("topic", "broker", "queue", "committed", "fetched", "lock", "pulled", "consumed")
    print_table("", columns, rows, empty="no queue is assigned")
    print_rates(found.status_table)
    if found.jstack:
        click.echo(found.jstack)


def print_rates(table: Mapping[str, Any]) -> None:
    """Rates and times of consumption, by topic."""
    rows = [
        (topic, each.pull_tps, each.consume_ok_tps, each.consume_failed_tps, each.consume_rt)
        for topic, each in sorted(table.items())
    ]
    if rows:
        columns = ("topic", "pulled/s", "ok/s", "failed/s", "ms each")
        print_table("", columns, rows)

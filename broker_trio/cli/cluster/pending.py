"""`broker-trio cluster pending`: counts messages that brokers will deliver later, or again."""

import click

from broker_trio.cli.common.cluster_options import cluster_command
from broker_trio.cli.common.output import print_result, print_table
from broker_trio.client.admin.asking import Asked, ask_each
from broker_trio.client.admin.brokers import find_headless
from broker_trio.client.admin.cluster import Cluster
from broker_trio.client.admin.loss.pending import PendingCounts
from broker_trio.model.message import PendingCount
from broker_trio.ops.connection.run import ClusterTarget, run
from broker_trio.ops.text import one_line


@click.command()
@cluster_command
def pending(*, target: ClusterTarget, as_json: bool) -> None:
    """Count the messages that masters deliver later.

    Delayed messages and retries, timers, and open transactions. Retention keeps all of them, even
    on a full disk.
    """

    async def work(cluster: Cluster) -> "Asked[str, list[PendingCount]]":
        known = cluster.admin.brokers
        headless = find_headless(await known.replicas())
        asked = await ask_each(await known.masters(), PendingCounts(cluster.calls).at)
        return Asked(asked.answers, {**asked.problems, **headless})

    asked = run(target, work)
    brokers = asked.some()
    problems = {name: str(why) for name, why in asked.problems.items()}
    rows = [(name, one.kind, one.messages) for name, counts in brokers.items() for one in counts]
    columns = ("broker", "kind", "messages")
    print_result(
        {"brokers": brokers, "problems": problems},
        (lambda: print_table("", columns, rows)) if rows else "no pending work",
        *(one_line(f"not counted: {name}: {why}") for name, why in problems.items()),
        as_json=as_json,
    )

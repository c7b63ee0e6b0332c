"""`broker-trio cluster holdings`: counts the messages that would be lost with a broker."""

from typing import Final

import anyio
import click

from broker_trio.cli.common.amounts import Amount
from broker_trio.cli.common.cluster_options import cluster_command
from broker_trio.cli.common.names import BrokerName
from broker_trio.cli.common.output import print_result
from broker_trio.client.admin.cluster import Cluster
from broker_trio.client.admin.loss.holdings import AllHoldings, Holdings
from broker_trio.client.admin.loss.wording import describe_new_groups
from broker_trio.client.admin.partial import report_problems
from broker_trio.model.parse.quantities import Quantity
from broker_trio.model.parse.words import read_list
from broker_trio.ops.connection.run import ClusterTarget, run
from broker_trio.ops.text import now_ms
from broker_trio.ops.views.holdings import (
    Reason,
    holdings_to_json,
    list_abandoned,
    list_remaining,
    list_stranded,
)

POLL_S: Final = 1.0
STATES: Final = {True: "producers write", False: "drained", None: "no answer"}


@click.command()
@click.argument("broker", type=BrokerName())
@click.option(
    "--abandon",
    default="",
    metavar="TOPICS",
    help="Topics whose messages may be lost, separated by commas. They are listed apart.",
)
@click.option(
    "--wait",
    "wait_s",
    type=Amount(Quantity.SECONDS, 0),
    default=0,
    help="Wait this long at most until no message would be lost, and then show what is left.",
)
@cluster_command
def holdings(
    *, broker: str, abandon: str, wait_s: float, target: ClusterTarget, as_json: bool
) -> None:
    """Show what would be lost if BROKER were removed.

    Lists unread messages by group, messages that no group reads, dead letters, delayed messages,
    undecided transactions, and topics whose own retention has not passed. Also shows which
    nameservers still let producers write to BROKER. If nothing is listed, the pair can be removed.
    """
    topics = read_list(abandon)

    async def work(cluster: Cluster) -> tuple[Holdings, list[Reason]]:
        counter = AllHoldings(cluster.calls, cluster.nameservers)
        deadline = anyio.current_time() + wait_s
        found = await counter.of(broker, now_ms())
        while list_remaining(found, topics) and anyio.current_time() < deadline:
            await anyio.sleep(POLL_S)
            found = await counter.of(broker, now_ms())
        return found, await list_stranded(cluster, found, topics)

    found, stranded = run(target, work)
    silent = [address for address, is_writable in found.writable.items() if is_writable is None]
    report_problems({f"nameserver {address}": f"it does not show {broker}" for address in silent})
    losses = list_remaining(found, topics)
    losses += [f"abandoned: {text}" for text in list_abandoned(found, topics)]
    lines = [*(losses or ["nothing that would be lost"]), *describe_new_groups(found.deletion)]
    print_result(
        holdings_to_json(found, stranded, topics, now_ms()),
        *(f"{broker}: {line}" for line in lines),
        *(one.text for one in stranded),
        *(f"{address}: {STATES[is_writable]}" for address, is_writable in found.writable.items()),
        as_json=as_json,
    )

"""`broker-trio cluster holdings`: counts the messages that would be lost with a broker."""

import click
import msgspec

from broker_trio.cli.common.cluster_options import cluster_command
from broker_trio.cli.common.names import BrokerName
from broker_trio.cli.common.output import print_result
from broker_trio.client.admin.cluster import Cluster
from broker_trio.client.admin.loss.holdings import AllHoldings, Holdings
from broker_trio.client.admin.loss.wording import describe_new_groups, describe_topic
from broker_trio.client.admin.partial import report_problems
from broker_trio.ops.connection.run import ClusterTarget, run
from broker_trio.ops.text import escape_controls, now_ms, time_text


@click.command()
@click.argument("broker", type=BrokerName())
@cluster_command
def holdings(*, broker: str, target: ClusterTarget, as_json: bool) -> None:
    """Show what would be lost if BROKER were removed.

    Lists unread messages by group, messages that no group reads, dead letters, delayed messages,
    undecided transactions, and topics whose own retention has not passed. Also shows which
    nameservers still let producers write to BROKER. If nothing is listed, the pair can be removed.
    """

    async def work(cluster: Cluster) -> Holdings:
        return await AllHoldings(cluster.calls, cluster.nameservers).of(broker, now_ms())

    found = run(target, work)
    silent = [address for address, is_writable in found.writable.items() if is_writable is None]
    report_problems({f"nameserver {address}": f"it does not show {broker}" for address in silent})
    tree = {**msgspec.structs.asdict(found), "reasons": list_reasons(found)}
    print_result(tree, lambda: print_holdings(broker, found), as_json=as_json)


class Reason(msgspec.Struct, frozen=True):
    """Why a broker may not be removed. `topic` is "" for delayed messages, of any topic."""

    topic: str
    text: str


def list_reasons(found: Holdings) -> list[Reason]:
    """List why the broker may not be removed yet.

    The playbook `decommission` waits until all remaining reasons concern topics that the operator
    has given up. In `found`, `promised` are topics whose own retention has not passed.
    """
    topics = found.deletion.topics
    reasons = [Reason(one.topic, describe_topic(one)) for one in topics if one.unread]
    for one in found.undecided:
        text = f"group {one.group} has {one.messages} undecided transactions of {one.topic}"
        reasons.append(Reason(one.topic, text))
    for kept in found.promised:
        until = time_text(kept.until_ms, "minutes")
        text = f"{kept.topic} has a retention, so its messages must stay until {until}"
        reasons.append(Reason(kept.topic, text))
    if found.delayed:
        reasons.append(Reason("", f"{found.delayed} messages wait for their delay"))
    return reasons


def print_holdings(broker: str, found: Holdings) -> None:
    """What would be lost, then whether producers may write there."""
    lines = [reason.text for reason in list_reasons(found)] or ["nothing that would be lost"]
    for line in [*lines, *describe_new_groups(found.deletion)]:
        click.echo(f"{broker}: {escape_controls(line)}")
    if found.only_here:
        click.echo(f"no other broker has: {', '.join(found.only_here)}")
    for address, writable in found.writable.items():
        state = {True: "producers write", False: "drained", None: "no answer"}[writable]
        click.echo(f"{address}: {state}")

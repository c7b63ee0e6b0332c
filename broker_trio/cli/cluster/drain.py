"""`broker-trio cluster drain` and `undrain`: take a broker from producers, and give it back."""

import click

from broker_trio.cli.common.amounts import Amount
from broker_trio.cli.common.confirmation import Confirmation, deleting_command
from broker_trio.cli.common.names import BrokerName
from broker_trio.cli.common.output import fact_lines, print_result
from broker_trio.client.admin.admin import Admin
from broker_trio.client.admin.cluster import Cluster
from broker_trio.client.admin.loss.holdings import AllHoldings
from broker_trio.client.admin.partial import allow_partial
from broker_trio.client.admin.problems import NoSuchBroker
from broker_trio.model.parse.quantities import Quantity
from broker_trio.ops.actions.consent import Consent
from broker_trio.ops.actions.drains import wait_until_quiet
from broker_trio.ops.connection.run import run

keep_keys_option = click.option(
    "--keep-keys",
    is_flag=True,
    help="Move no ordering key. Sends with the keys of a drained broker fail.",
)


@click.command()
@click.argument("broker", type=BrokerName())
@keep_keys_option
@click.option(
    "--quiet-for",
    "quiet_s",
    type=Amount(Quantity.SECONDS, 0),
    default=0,
    help="Then wait until BROKER has got no message for this long.",
)
@click.option(
    "--wait",
    "wait_s",
    type=Amount(Quantity.SECONDS, 0),
    default=90,
    show_default=True,
    help="With --quiet-for, fail if messages still arrive after this long.",
)
@deleting_command
def drain(
    *, broker: str, keep_keys: bool, quiet_s: float, wait_s: float, confirmation: Confirmation
) -> None:
    """Stop producers from writing to BROKER.

    Removes its write permission at every nameserver; consumers keep reading. The broker stays
    drained until `undrain`, also over restarts and failovers.

    Its ordering keys go to the other brokers until `undrain`, which is refused while keys have
    unread messages. With --yes this also frees the keys of a broker that is lost for good, and
    other commands then no longer miss that broker.
    """
    _let_write(confirmation, broker, writable=False, moves_keys=not keep_keys)
    if quiet_s and not confirmation.dry_run:
        run(confirmation.target, lambda it: wait_until_quiet(it.admin, broker, quiet_s, wait_s))


@click.command()
@click.argument("broker", type=BrokerName())
@keep_keys_option
@deleting_command
def undrain(*, broker: str, keep_keys: bool, confirmation: Confirmation) -> None:
    """Let producers write to BROKER again.

    Its ordering keys come back, which is refused while keys have unread messages.
    """
    _let_write(confirmation, broker, writable=True, moves_keys=not keep_keys)


def _let_write(
    confirmation: Confirmation, broker: str, *, writable: bool, moves_keys: bool
) -> None:
    async def give(admin: Admin, consent: Consent) -> dict[str, int]:
        await _require_known(admin, broker)
        return await admin.statistics.let_write(
            broker, writable=writable, moves_keys=moves_keys, **consent
        )

    async def read_routes(cluster: Cluster) -> dict[str, bool | None]:
        return await AllHoldings(cluster.calls, cluster.nameservers).writable(broker)

    before = run(confirmation.target, read_routes)
    after = dict.fromkeys(before, writable)
    found, loss = confirmation.carry_out(give, {"broker": broker})
    what = "accepts messages again" if writable else "accepts no new messages"
    rows = [(f"{address}:", f"{count} topics changed") for address, count in found.items()]
    routes = {"before": before, "after": after, "changed": before != after}  # by nameserver
    tree = confirmation.tree(
        {"broker": broker, "writable": writable, "topics": found, **routes}, loss
    )
    mark = "dry run: " if confirmation.dry_run else ""
    print_result(tree, f"{mark}{broker} {what}", *fact_lines(rows), as_json=confirmation.as_json)


async def _require_known(admin: Admin, broker: str) -> None:
    """Raise `NoSuchBroker` unless the broker has a master, or is away and has key queues."""
    try:
        await admin.brokers.masters(broker=broker)
    except NoSuchBroker:
        with allow_partial() as omissions:
            topics = await admin.topics.names()
        if broker in omissions.brokers:
            return
        for topic in topics:
            if broker in ((await admin.topics.route(topic)).key_queues or {}):
                return
        raise

"""`broker-trio cluster forget-proxy`: makes the nameservers drop proxies that are gone for good."""

import click

from broker_trio.cli.common.cluster_options import cluster_command
from broker_trio.cli.common.output import print_result
from broker_trio.model.addresses import PROXY_PORT
from broker_trio.model.parse.addresses import read_addresses
from broker_trio.ops.actions.forget_proxies import forget_proxies
from broker_trio.ops.connection.run import ClusterTarget, run


def read_proxies(
    _context: click.Context, _param: click.Parameter, texts: tuple[str, ...]
) -> tuple[str, ...]:
    try:
        addresses = read_addresses(texts, PROXY_PORT)
    except ValueError as error:
        raise click.BadParameter(str(error)) from error
    if not addresses:
        raise click.BadParameter("no address given")
    return addresses


@click.command("forget-proxy")
@click.argument("addresses", metavar="ADDRESS...", nargs=-1, required=True, callback=read_proxies)
@cluster_command
def forget_proxy(*, addresses: tuple[str, ...], target: ClusterTarget, as_json: bool) -> None:
    """Make the nameservers forget dead proxies.

    A proxy that did not stop cleanly stays listed for an hour, and `status` reports it. ADDRESS is
    its host:port, as `status` shows it. An address that no nameserver lists is no error, and a
    proxy that still sends heartbeats is refused.

    If accounts are enforced, run it with sudo on a server's host: it needs the cluster secret.
    """
    forgotten = run(target, lambda cluster: forget_proxies(cluster, addresses), changes=True)
    lines = [f"{one}: {'forgotten' if one in forgotten else 'unchanged'}" for one in addresses]
    print_result({"forgotten": forgotten}, *lines, as_json=as_json)

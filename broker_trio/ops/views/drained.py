"""Finds drained brokers: those that nameservers show to producers without write permission."""

from collections.abc import Iterable

from broker_trio.client.admin.asking import ask_each
from broker_trio.client.admin.cluster import Cluster
from broker_trio.client.admin.loss.holdings import AllHoldings


async def drained(cluster: Cluster, names: Iterable[str]) -> dict[str, list[str]]:
    """Names of drained brokers, each with the nameservers that show it so."""
    holdings = AllHoldings(cluster.calls, cluster.nameservers)
    asked = await ask_each({name: name for name in sorted(set(names))}, holdings.writable)
    found = {
        name: [address for address, writable in shown.items() if writable is False]
        for name, shown in asked.answers.items()
    }
    return {name: addresses for name, addresses in found.items() if addresses}

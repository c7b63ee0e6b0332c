"""Looks the brokers up once, for a listing that asks them about many names.

Each call of the admin client first asks a nameserver which brokers there are, and which are absent
(brokers.py). For a list of groups, these would be two of every three requests.
"""

from contextlib import suppress
from typing import final

from broker_trio.client.admin.cluster import Cluster
from broker_trio.client.errors import NoRoute, NotAllowed
from broker_trio.client.routes.nameservers import Nameservers
from broker_trio.model.route import TopicRouteData
from broker_trio.wire.bodies.route import ClusterInfo


@final
class _FixedNameservers(Nameservers):
    def __init__(
        self, asked: Nameservers, info: ClusterInfo, routes: dict[str, TopicRouteData]
    ) -> None:
        super().__init__(asked.calls, asked.addresses)
        self._asked = asked
        self._info = info
        self._routes = routes

    async def cluster_info(self) -> ClusterInfo:
        return self._info

    async def route(self, topic: str) -> TopicRouteData:
        return self._routes.get(topic) or await self._asked.route(topic)

    async def topics(self) -> list[str]:
        return await self._asked.topics()


async def with_fixed_brokers(cluster: Cluster) -> Cluster:
    """Return the cluster with the brokers that it has now. It misses failovers, so only read."""
    info = await cluster.nameservers.cluster_info()
    routes = {}
    for name in info.cluster_addr_table:
        with suppress(NoRoute, NotAllowed):  # Whoever needs this route gets the error again.
            routes[name] = await cluster.nameservers.route(name)
    return Cluster(cluster.calls, _FixedNameservers(cluster.nameservers, info, routes))

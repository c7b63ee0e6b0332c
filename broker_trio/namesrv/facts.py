"""Reports this nameserver's clock, disk, open files and route fingerprint to `doctor`.

For `status` it adds the brokers that have left, and the settings that wait for a restart.

Two nameservers whose fingerprints differ do not have the same routes.
"""

from typing import Any, final

from broker_trio.model.codes import RequestCode
from broker_trio.namesrv.config import NameserverConfig
from broker_trio.namesrv.proxies import ProxyList
from broker_trio.namesrv.routes.table import RouteTable
from broker_trio.namesrv.stats import NameserverStats
from broker_trio.remoting.dispatch import Request, Response, Route
from broker_trio.remoting.host_facts import facts_response
from broker_trio.remoting.tls.network import TlsNetwork
from broker_trio.runtime.config_file import FileFollower
from broker_trio.runtime.seams import Clock, Disk
from broker_trio.wire.access.rights import GET_CLUSTER
from broker_trio.wire.bodies.facts import HostFacts


@final
class FactsRequest:
    """Handles HOST_FACTS from local state."""

    def __init__(
        self,
        clock: Clock,
        disk: Disk,
        table: RouteTable,
        stats: NameserverStats,
        proxies: ProxyList,
        config: NameserverConfig,
        tls: TlsNetwork,
        follower: FileFollower[NameserverConfig],
    ) -> None:
        self._follower = follower
        self._tls = tls
        self._clock = clock
        self._disk = disk
        self._table = table
        self._config = config
        self._stats = stats
        self._proxies = proxies
        self._started = clock.monotonic()

    def routes(self) -> tuple[Route[Any], ...]:
        return (Route(RequestCode.HOST_FACTS, None, self.facts, GET_CLUSTER, "reads"),)

    def facts(self, request: Request, _header: None) -> Response:
        """HOST_FACTS (26100, ours): the report on this nameserver's host."""
        facts = HostFacts(
            role="nameserver",
            name=self._config.name or self._config.listen,
            uptime_s=int(self._clock.monotonic() - self._started),
            address=self._config.listen,
            http_address=self._config.http.address,
            insecure=self._config.allow_insecure_listen,
            route_fingerprint=self._table.fingerprint,
            unknown_topics=self._stats.unknown_topics(self._clock.monotonic()),
            proxies=self._proxies.views(),
            tls_expiries_s=self._tls.expiries(),
            departed=self._table.last_addresses.list_departed(self._table.brokers),
        )
        return facts_response(request, facts, self._clock, self._disk, self._follower)

"""Decides from the routes which paths the canary probes. No I/O.

Each broker name has a path to its master's own address, one to its pair's floating or balancer
address if it has one, and one through each gRPC proxy.

A drained broker is not probed, as producers leave it too. A broker that leaves the routes without a
drain has failed, so its paths stay.
"""

from collections.abc import Mapping
from typing import Final, Literal, NamedTuple, final

from broker_trio.model.route import TopicRouteData

PATHS_MAX: Final = 256
MISSING_S: Final = 3_600.0  # A broker that no nameserver lists is forgotten after this time.


class ClientPath(NamedTuple):
    """One way on which clients reach the cluster. The fields are labels of the metrics."""

    kind: Literal["nameservers", "direct", "pair_address", "proxy"]
    broker_name: str = ""
    proxy: str = ""


NAMESERVERS: Final = ClientPath("nameservers")


@final
class PathTable:
    """The paths that the canary probes.

    `addresses` has the address of each path: empty while its broker has no master.
    """

    def __init__(self, proxies: Mapping[str, str]) -> None:
        self.addresses: dict[ClientPath, str] = {}
        self.dropped = 0
        self._proxies = proxies
        self._writable_at: dict[str, float] = {}

    def update(self, direct: TopicRouteData, shared: TopicRouteData, now: float) -> None:
        """Update the paths. The route `direct` has masters' own addresses, `shared` the pairs'."""
        for queues in direct.queue_datas:
            if queues.writable:
                self._writable_at[queues.broker_name] = now
            else:
                self._writable_at.pop(queues.broker_name, None)
        self._writable_at = {
            name: seen_at
            for name, seen_at in self._writable_at.items()
            if now - seen_at < MISSING_S
        }

        masters = {data.broker_name: data.master for data in direct.broker_datas}
        pair_addresses = {data.broker_name: data.master for data in shared.broker_datas}
        replicas = {one for data in direct.broker_datas for one in data.broker_addrs.values()}
        brokers = sorted(self._writable_at)
        found = []
        for name in brokers:
            found.append((ClientPath("direct", name), masters.get(name) or ""))
            pair_address = pair_addresses.get(name)
            if pair_address and pair_address not in replicas:
                found.append((ClientPath("pair_address", name), pair_address))
        for name in brokers:
            for proxy, address in self._proxies.items():
                found.append((ClientPath("proxy", name, proxy), address))
        self.addresses = dict(found[:PATHS_MAX])
        self.dropped = len(found) - len(self.addresses)

"""Finds the addresses of brokers, for all other parts of the admin client.

nameserver ── cluster_info ──▶ replicas            every registered address
                               masters             for changes (broker id 0)
                               readable            for reading: the master, else a slave
"""

from collections.abc import Collection, Iterable
from typing import NamedTuple, final

import anyio

from broker_trio.client.admin.problems import NoSuchBroker
from broker_trio.client.admin.replica_names import find_replica
from broker_trio.client.arguments import with_plain_arguments
from broker_trio.client.errors import NoRoute
from broker_trio.client.routes.nameservers import Nameservers, masters, readable_address
from broker_trio.model.addresses import host_of, port_of
from broker_trio.model.parse.addresses import is_ip
from broker_trio.model.route import MASTER_ID, TopicRouteData


class Replica(NamedTuple):
    """One registered broker process. Id 0 is the master."""

    cluster: str
    broker_name: str
    broker_id: int
    address: str

    @property
    def role(self) -> str:
        """Either "master" or "slave"."""
        return "master" if self.broker_id == MASTER_ID else "slave"


def headless(route: TopicRouteData) -> dict[str, NoRoute]:
    """An error for each broker of a topic that has no master, so that no change can reach it."""
    return _report_no_master(data.broker_name for data in route.broker_datas if not data.master)


def find_headless(replicas: Collection[Replica]) -> dict[str, NoRoute]:
    """As `headless`, for all brokers of these registered replicas."""
    led = {one.broker_name for one in replicas if one.broker_id == MASTER_ID}
    return _report_no_master(sorted({one.broker_name for one in replicas} - led))


def _report_no_master(names: Iterable[str]) -> dict[str, NoRoute]:
    return {name: NoRoute("", f"broker {name} has no master now") for name in names}


async def _resolves_to(address: str, store_host: str) -> bool:
    ip, _, port = store_host.rpartition(":")
    name = host_of(address).strip("[]")
    if port_of(address) != port or is_ip(name):
        return False
    try:
        found = await anyio.getaddrinfo(name, None)
    except (OSError, UnicodeError):  # a name that is unknown here leads to no broker
        return False
    return ip.strip("[]") in {each[4][0] for each in found}


@final
@with_plain_arguments
class Brokers:
    """The brokers that are registered at the nameservers."""

    def __init__(self, nameservers: Nameservers) -> None:
        self._nameservers = nameservers

    async def replicas(self) -> list[Replica]:
        """Every registered replica, by broker name and id."""
        info = await self._nameservers.cluster_info()
        return [
            Replica(data.cluster, name, broker_id, address)
            for name, data in sorted(info.broker_addr_table.items())
            for broker_id, address in sorted(data.broker_addrs.items())
        ]

    async def replica_at(self, store_host: str) -> Replica | None:
        """The replica at the `ip:port` of a message id, which may have registered a host name."""
        replicas = await self.replicas()
        for each in sorted(replicas, key=lambda one: one.address != store_host):
            if each.address == store_host or await _resolves_to(each.address, store_host):
                return each
        return None

    async def masters(self, cluster: str = "", broker: str = "") -> dict[str, str]:
        """The masters' addresses by broker name, of one cluster or broker if given.

        Raises `NoSuchBroker` if there is none.
        """
        info = await self._nameservers.cluster_info()
        names = set(info.broker_addr_table)
        if cluster:
            names &= set(info.cluster_addr_table.get(cluster, ()))
        if broker:
            names &= {broker}
        found = {
            name: address
            for name in sorted(names)
            if (address := info.broker_addr_table[name].master)
        }
        if not found:
            wanted = f"no master matches cluster {cluster or '*'}, broker {broker or '*'}"
            raise NoSuchBroker(wanted, info.broker_addr_table)
        return found

    async def address_of(self, broker: str) -> str:
        """Return the address of `broker`. Raises `NoSuchBroker`.

        A broker name stands for its master or, if there is none, its first slave. `broker-a/2`
        names one replica, and a `host:port` is returned unchanged.
        """
        if ":" in broker:
            return broker
        table = (await self._nameservers.cluster_info()).broker_addr_table
        broker_name = broker.rpartition("/")[0]
        if broker not in table and broker_name in table:
            return await find_replica(self._nameservers.calls, broker, table[broker_name])
        data = table.get(broker)
        address = None if data is None else readable_address(data)
        if address is None:
            raise NoSuchBroker(f"no broker named {broker}", table)
        return address

    async def masters_of_topic(self, topic: str) -> dict[str, str]:
        """The masters that have the topic. Raises `NoRoute`."""
        return masters(await self._nameservers.route(topic))

    async def readable_of_topic(self, topic: str) -> dict[str, str]:
        """The addresses to read the topic from, by broker name. Raises `NoRoute`."""
        route = await self._nameservers.route(topic)
        return {
            data.broker_name: address
            for data in route.broker_datas
            if (address := readable_address(data))
        }

"""Defines and checks the section `[balancer]` of a broker's settings."""

from collections.abc import Sequence
from ipaddress import ip_address, ip_network

import msgspec

from broker_trio.model.addresses import BALANCER_OFFSET, host_of
from broker_trio.model.parse.addresses import is_ip, join_address, split_address
from broker_trio.model.settings.convert import ListenAddress, PeerAddress


class BalancerSection(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """A TCP load balancer in front of the pair, which finds the master by `GET /master`.

    It connects to a port of its own. With `proxy_protocol`, that port accepts only `sources`, and
    each connection must begin with a PROXY header.
    """

    # the balancer's host:port for clients, the same on both replicas
    address: PeerAddress = ""
    sources: tuple[str, ...] = ()  # addresses or networks that the balancer connects from
    # expect the PROXY protocol; false if the balancer keeps each client's source address
    proxy_protocol: bool = True
    # host:port to bind for the balancer's connections; empty = port + 3 of the broker's `listen`
    listen: ListenAddress = ""
    # true if packets arrive with the balancer's address as their destination, as on Google Cloud
    direct_return: bool = False
    # list the balancer in routes only after a test request through it has succeeded
    probe: bool = True

    @property
    def is_on(self) -> bool:
        return bool(self.address)

    @property
    def is_probed(self) -> bool:
        """Whether the balancer is probed. With `direct_return`, no probe would leave the host."""
        return self.probe and not self.direct_return

    def is_source(self, address: str) -> bool:
        """Whether a connection from this host:port is the balancer's."""
        try:
            host = ip_address(host_of(address).strip("[]"))
        except ValueError:  # a name is in no network
            return False
        return any(host in ip_network(network) for network in self.sources)


def source_problems(sources: Sequence[str]) -> list[str]:
    """The mistakes in the list of a balancer's source addresses."""
    if not sources:
        return ["it is empty; list the addresses that the balancer connects from, as 10.20.0.5"]
    problems = []
    for source in sources:
        try:
            network = ip_network(source)
        except ValueError:
            problems.append(
                f"{source!r} is no IP address or network; write it as 10.20.0.5 or 10.20.9.0/28"
            )
            continue
        if network.prefixlen == 0:
            problems.append(
                f"{source} lets every client claim any address; list only the balancer's addresses"
            )
    return problems


def direct_return_problems(address: str, broker_port: int, *, proxy_protocol: bool) -> list[str]:
    """Why a balancer at this host:port cannot pass packets unchanged to a broker."""
    host, port = split_address(address)
    problems = []
    if not is_ip(host):
        problems.append(f"brokers listen on the balancer's IP address; write that, not {host!r}")
    if port != broker_port + BALANCER_OFFSET:
        wanted = join_address(host, broker_port + BALANCER_OFFSET)
        problems.append(f"such a balancer translates no port; write {wanted}, not {address}")
    if proxy_protocol:
        problems.append("such a balancer sends no PROXY header; set its proxy_protocol to false")
    return problems

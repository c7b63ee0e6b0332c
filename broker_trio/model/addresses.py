"""Names the standard ports, takes addresses apart, and checks where a server may listen."""

from functools import lru_cache
from ipaddress import IPv4Address, ip_address
from typing import Final, Protocol

from broker_trio.model.parse.addresses import split_address

NAMESERVER_PORT: Final = 9_876
BROKER_PORT: Final = 10_911
PROXY_PORT: Final = 8_081
CONSOLE_PORT: Final = 9_880
CANARY_PORT: Final = 9_882
VIP_OFFSET: Final = -2  # clients of the "VIP channel" connect two ports below a broker's own
HA_OFFSET: Final = 1  # replication listens on the port above
BALANCER_OFFSET: Final = 3  # a pair's load balancer connects to the port above that of HTTP


def host_of(address: str) -> str:
    """The host of `host:port`, with the brackets of IPv6. `split_address` also checks it."""
    return address.rpartition(":")[0]


def port_of(address: str) -> str:
    """The port of `host:port`, unchecked."""
    return address.rpartition(":")[2]


def neighbour(address: str, by: int) -> str:
    """The address with its port moved by `by`. Port 0 means any port, and stays 0."""
    host, _, port = address.rpartition(":")
    return f"{host}:{int(port) + by}" if int(port) else address


@lru_cache(1_024)
def is_loopback(address: str) -> bool:
    """Whether only this machine can reach `host:port`."""
    try:
        host, _ = split_address(address)
        return host == "localhost" or ip_address(host).is_loopback
    except ValueError:  # no address, or another name
        return False


class HasMode(Protocol):
    @property
    def mode(self) -> str: ...


class ServerConfig(Protocol):
    """The settings that decide whether other machines may reach a server."""

    @property
    def allow_insecure_listen(self) -> bool: ...
    @property
    def auth(self) -> HasMode: ...
    @property
    def tls(self) -> HasMode: ...


def listener_problems(config: ServerConfig, listen: str, http_address: str) -> list[str]:
    """Problems of a server's two listening addresses; an empty `http_address` means no HTTP."""
    listeners = [("listen", listen)] + ([("http.address", http_address)] if http_address else [])
    return [problem for each in listeners if (problem := listen_problem(config, *each))]


def listen_problem(config: ServerConfig, name: str, address: str) -> str | None:
    """Why a server must not listen on the address in the setting `name`; None if it may."""
    try:
        split_address(address)
    except ValueError as error:
        return f"{name}: {error}"
    is_secured = config.auth.mode == config.tls.mode == "enforcing"
    if is_loopback(address) or is_secured or config.allow_insecure_listen:
        return None
    return (
        f"{name} = {address!r} can be reached from other machines: set auth.mode and tls.mode to "
        '"enforcing", or allow_insecure_listen = true to serve without them, or use 127.0.0.1'
    )


def floating_problem(wanted: str, first: str, second: str) -> str | None:
    """Why an address cannot float between the replicas at two host:port; None if it can."""
    try:
        ip = IPv4Address(wanted)
    except ValueError:
        return f"{wanted!r} is not an IPv4 address; write one without port or prefix, as 10.0.0.100"
    if ip.is_loopback or ip.is_multicast or ip.is_unspecified or ip.is_reserved:
        return f"{wanted} cannot be a host's address; choose a free one in the replicas' network"
    (host, _, port), (other_host, _, other_port) = first.rpartition(":"), second.rpartition(":")
    if wanted in (host, other_host):
        return f"{wanted} is a replica's own address; choose a free one in the same network"
    # Only the IP address moves, so both replicas need the same port. A bracket means IPv6.
    if port != other_port or "[" in first + second:
        return f"{wanted} needs replicas on two IPv4 hosts with one port, not {first} and {second}"
    return None

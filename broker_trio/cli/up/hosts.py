"""Chooses the hosts of `up`: the one that its servers bind, and the one that clients connect to.

    client ──▶ advertised:10911 ──▶ (published port) ──▶ listen:10911 ◀── local:10911 ◀── its peer

Routes and statuses name only the advertised host. Inside a container that host may be out of reach,
so `up` and its brokers connect to the *local* host instead. That is the bound host, or loopback if
all addresses are bound.
"""

from dataclasses import dataclass
from ipaddress import ip_address
from typing import Final

import click

from broker_trio.model.addresses import host_of, is_loopback, port_of
from broker_trio.model.parse.addresses import is_ip, join_address, read_host
from broker_trio.ops.connection.default_nameservers import ANY_ADDRESS
from broker_trio.ops.errors import Failure
from broker_trio.runtime.network import check_local, resolve

LOOPBACK: Final = "127.0.0.1"


@dataclass(frozen=True, slots=True)
class UpHosts:
    """Hosts as they stand in an address: IPv6 has brackets."""

    listen: str = LOOPBACK
    advertised: str = LOOPBACK

    @property
    def local(self) -> str:
        """The host at which the processes of `up` reach each other."""
        return ANY_ADDRESS.get(self.listen, self.listen)

    @property
    def is_exposed(self) -> bool:
        """Whether other machines can connect."""
        return not is_loopback(f"{self.listen}:0")

    def to_local(self, address: str) -> str:
        """Where a process of `up` connects to reach an advertised address."""
        return _replace_host(address, self.advertised, self.local)

    def to_advertised(self, address: str) -> str:
        """Where a client connects to reach a bound address."""
        return _replace_host(address, self.listen, self.advertised)

    def check(self) -> None:
        """Raises `Failure` for a host with which no server could start."""
        try:
            check_local(f"{self.listen}:0")
        except OSError as error:
            advice = "give an address of this machine, or --listen 0.0.0.0 --advertise HOST"
            raise Failure(f"--listen {self.listen}: {error.strerror}", advice) from error
        try:
            resolve(f"{self.advertised}:0")
        except OSError as error:
            text = f"--advertise {self.advertised}: {error.strerror}; message ids need its IP"
            raise Failure(text, "give an IP address, or add the name to /etc/hosts") from error


ON_LOOPBACK: Final = UpHosts()


def _replace_host(address: str, old: str, new: str) -> str:
    return f"{new}:{port_of(address)}" if host_of(address) == old else address


def read_hosts(listen: str, advertise: str | None) -> UpHosts:
    """The hosts of --listen and --advertise. Raises `click.UsageError`."""
    bound = _read(listen, "--listen")
    advertised = bound if advertise is None else _read(advertise, "--advertise")
    if advertised in ANY_ADDRESS:
        raise click.UsageError(
            f"clients cannot connect to {advertised}: give --advertise with the name or IP address "
            "at which they reach this machine, such as --advertise 127.0.0.1 in a local container"
        )
    return UpHosts(bound, advertised)


def _read(text: str, option: str) -> str:
    try:
        host = read_host(text)
    except ValueError as error:
        hint = "; ports are set by --nameserver-port and --broker-port" if ":" in text else ""
        raise click.BadParameter(f"{error}{hint}", param_hint=option) from error
    return host_of(join_address(str(ip_address(host)) if is_ip(host) else host, 0))

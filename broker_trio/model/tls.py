"""Defines and checks the section `[tls]` of both servers' settings."""

from ipaddress import ip_address, ip_network
from typing import Literal

import msgspec

from broker_trio.model.addresses import host_of


class TlsSection(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """TLS on every port of this server, and on the connections that it opens.

    `permissive` accepts both TLS and plaintext, `enforcing` only TLS. The two files are read again
    every 10 s.
    """

    mode: Literal["disabled", "permissive", "enforcing"] = "disabled"
    certificate_file: str = ""  # PEM: the private key, the certificate, then its chain
    ca_file: str = ""  # PEM: the CAs of the cluster's certificates, and of those of clients
    client_certificates: Literal["none", "optional", "require"] = "none"
    plaintext_from: tuple[str, ...] = ()  # networks that need no TLS, as "10.30.4.0/24"
    # for each host whose certificate lacks its address, the name to expect in the certificate
    names: dict[str, str] = {}

    @property
    def is_on(self) -> bool:
        return self.mode != "disabled"

    def allows_plaintext(self, address: str) -> bool:
        """Whether a connection from or to this host:port may do without TLS."""
        if self.mode != "enforcing":
            return True
        try:
            host = ip_address(host_of(address).strip("[]"))
        except ValueError:  # a name is in no network
            return False
        return any(host in ip_network(network) for network in self.plaintext_from)

    def problems(self) -> list[str]:
        """The mistakes in this section."""
        problems = [
            f'tls.{name} is missing: tls.mode = "{self.mode}" needs the path of a PEM file'
            for name in ("certificate_file", "ca_file")
            if self.is_on and not getattr(self, name)
        ]
        for network in self.plaintext_from:
            try:
                ip_network(network)
            except ValueError as error:
                problems.append(f"tls.plaintext_from: {error}; write it as 10.30.4.0/24")
        return problems + [
            f"tls.names: {host!r} has an empty name; write the one in its certificate"
            for host, name in self.names.items()
            if not name
        ]

"""Writes the files of `[tls]` for tests: real ones, or those of the simulator's seam."""

import itertools
import sys
from datetime import UTC, datetime, timedelta
from functools import cache
from pathlib import Path

from broker_trio.model.tls import TlsSection
from broker_trio.ops.security.certificates import Authority
from broker_trio.remoting.tls.network import TlsNetwork
from broker_trio.runtime.clock import RealClock
from broker_trio.runtime.tls import openssl
from tests.simulator import tls as sim_tls

LONG_AGO = datetime(2001, 2, 3, 12, tzinfo=UTC)


@cache
def authority(name: str) -> Authority:
    return Authority.make(name, now=LONG_AGO - timedelta(days=2), days=36_500)


class RealFiles:
    """CAs are known by their names; the usual one is "ours"."""

    load = staticmethod(openssl.load)

    def __init__(self, directory: Path) -> None:
        self._paths = (directory / f"{number}.pem" for number in itertools.count())

    def ca(self, name="ours") -> bytes:
        return authority(name).certificate.encode()

    def certificate(self, *names, issuer="ours", expired=False) -> bytes:
        when = {"now": LONG_AGO - timedelta(days=1), "days": 1} if expired else {}
        return authority(issuer).issue(list(names), **when).encode()

    def client(self, ca="ours", certificate=b""):
        """A user's `TlsClient`."""
        shown = self.write(certificate) if certificate else ""
        return openssl.client_context(self.write(self.ca(ca)), shown)

    def write(self, content: bytes) -> str:
        path = next(self._paths)
        path.write_bytes(content)
        return str(path)

    def section(self, *hosts, issuer="ours", expired=False, mode="enforcing", **more) -> TlsSection:
        own = self.write(self.certificate(*hosts, issuer=issuer, expired=expired))
        trusted = self.write(self.ca(issuer))
        return TlsSection(mode=mode, certificate_file=own, ca_file=trusted, **more)

    def network(self, plain, *hosts, **settings) -> TlsNetwork:
        return TlsNetwork(plain, self.section(*hosts, **settings), tls=self.load)


class SimFiles(RealFiles):
    load = staticmethod(sim_tls.load)

    def ca(self, name="ours") -> bytes:
        return sim_tls.authority(name)

    def certificate(self, *names, issuer="ours", expired=False) -> bytes:
        expires_s = int(LONG_AGO.timestamp()) if expired else sim_tls.FAR_S
        return sim_tls.certificate(issuer, names, expires_s)

    def client(self, ca="ours", certificate=b""):
        return sim_tls.SimTlsClient(self.ca(ca), RealClock(), certificate)


def hide_cryptography(monkeypatch):
    """Make the package look as if it were not installed."""
    for name in [name for name in sys.modules if name.partition(".")[0] == "cryptography"]:
        monkeypatch.setitem(sys.modules, name, None)
    monkeypatch.delitem(sys.modules, "broker_trio.runtime.tls.refused_certificates", raising=False)
    monkeypatch.delattr("broker_trio.runtime.tls.refused_certificates", raising=False)


def identity_of(section: TlsSection):
    """The real files of a section, loaded."""
    contents = (Path(path).read_bytes() for path in (section.certificate_file, section.ca_file))
    return openssl.load(section, *contents)


def shake_hands(client, server):
    """Connect two sessions in memory, and return them."""
    client.handshake(b"")
    while not server.handshake(client.output()):
        client.handshake(server.output())
    assert client.handshake(server.output())
    return client, server

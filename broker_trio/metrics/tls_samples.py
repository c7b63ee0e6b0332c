"""Yields the TLS metrics of a broker, a nameserver or a proxy at each scrape."""

from collections.abc import Iterator

from broker_trio.metrics.collector import Sample
from broker_trio.remoting.server import RemotingServer
from broker_trio.remoting.tls.network import TlsNetwork


def tls_samples(network: TlsNetwork, server: RemotingServer | None) -> Iterator[Sample]:
    """Yield the metrics of TLS. `server` is None in a proxy, and while a broker recovers."""
    if not network.settings.is_on:
        return
    for role, each in network.first_to_expire().items():
        yield Sample("brokertrio_tls_certificate_expiry_timestamp_seconds", each.expires_s, (role,))
    yield Sample("brokertrio_tls_reload_success", int(network.is_current))
    for result, count in network.handshakes.items():
        yield Sample("brokertrio_tls_handshakes_total", count, (result,))
    yield Sample("brokertrio_tls_plaintext_networks", len(network.settings.plaintext_from))
    connections = () if server is None else server.connections.values()
    yield Sample("brokertrio_connections_tls", sum(each.is_tls for each in connections))

"""Reports for `doctor` the gRPC proxies that send no heartbeats, or cannot be reached from here.

`broker-trio doctor` checks a running cluster, and judge.py calls `proxies`. Proxies send heartbeats
to the nameservers. For each, `view` is what the nameservers know of it, and `error` why a
connection from this host failed. A `Finding` has a level, the check's name, the subject, a text and
advice.
"""

from collections.abc import Iterator

from broker_trio.ops.doctor.cluster_facts import ClusterSeen
from broker_trio.ops.doctor.findings import Finding


def proxies(seen: ClusterSeen) -> Iterator[Finding]:
    """Yield one finding for each proxy that a nameserver lists."""
    for view, error in seen.proxies:
        if view.is_silent:
            text = f"{view.address} has sent no heartbeat for {view.silent_ms // 1_000} s"
            advice = "on its host: systemctl status broker-trio-proxy"
            yield Finding("warn", "proxy", view.name, text, advice)
        elif error:
            text = f"{view.address}: {error}; gRPC clients cannot connect from here"
            advice = "on its host: systemctl status broker-trio-proxy, then its firewall"
            yield Finding("warn", "proxy", view.name, text, advice)
        else:
            yield Finding("ok", "proxy", view.name, f"{view.address}, version {view.version}")


def http2_library(seen: ClusterSeen, installed: str | None) -> Iterator[Finding]:
    """Name this installation's nghttp2 if the cluster has proxies. No system update reaches it."""
    if seen.proxies and installed is not None:
        yield Finding("ok", "HTTP/2", "this installation", installed)

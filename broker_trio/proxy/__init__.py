"""The gRPC proxy: serves RocketMQ's official gRPC clients, and speaks remoting to the cluster.

    client ──▶ grpc/ HTTP/2, TLS ──▶ calls/ one handler a method ──▶ cluster/ ──▶ masters

It keeps only connections and caches. It needs the packages of the extra `proxy`.

A *proxy worker* is one process of a proxy. A *tenant* is an account, or an address where accounts
are not enforced; each call uses its tenant's share of the limits. A *lost call* is one whose client
no response can reach any more. wire/lite/ defines a client's set of lite topics.
"""

from importlib import metadata
from importlib.util import find_spec
from typing import Final

PROXY_PACKAGES: Final = ("ngh2", "h2", "protobuf", "cryptography")
"""The packages to install for a proxy. `cryptography` only makes its self-signed certificate."""
NGHTTP2_BY_NGH2: Final = {"0.3.0": "1.70.0"}
"""The nghttp2 in each release of ngh2, which only its source archive names (vendor/nghttp2)."""


def has_client_packages() -> bool:
    """Return whether the packages for calling a proxy are installed, without importing them."""
    return all(find_spec(name) for name in ("h2", "google", "google.protobuf"))


def has_packages() -> bool:
    """Return whether the packages for running a proxy are installed, without importing them."""
    return has_client_packages() and find_spec("ngh2") is not None


def describe_http2() -> str | None:
    """Name the installed ngh2 and the nghttp2 that it bundles, or return None without ngh2."""
    try:
        binding = metadata.version("ngh2")
    except metadata.PackageNotFoundError:
        return None
    if binding not in NGHTTP2_BY_NGH2:
        return f"ngh2 {binding}, whose version of nghttp2 this release does not know"
    return f"nghttp2 {NGHTTP2_BY_NGH2[binding]}, bundled in ngh2 {binding}"

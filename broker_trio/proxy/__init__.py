"""The gRPC proxy: serves RocketMQ's official gRPC clients, and speaks remoting to the cluster.

    client ──▶ grpc/ HTTP/2, TLS ──▶ calls/ one handler a method ──▶ cluster/ ──▶ masters

It keeps only connections and caches. It needs the packages of the extra `proxy`.
"""

from importlib.util import find_spec
from typing import Final

PROXY_PACKAGES: Final = ("ngh2", "h2", "protobuf", "cryptography")
"""The packages to install for a proxy. `cryptography` only makes its self-signed certificate."""


def has_client_packages() -> bool:
    """Return whether the packages for calling a proxy are installed, without importing them."""
    return all(find_spec(name) for name in ("h2", "google", "google.protobuf"))


def has_packages() -> bool:
    """Return whether the packages for running a proxy are installed, without importing them."""
    return has_client_packages() and find_spec("ngh2") is not None

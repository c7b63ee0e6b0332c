"""Defines the settings of a proxy: the file of `broker-trio proxy --config FILE`.

A proxy serves RocketMQ's gRPC clients. The limits of `[grpc]` apply to each worker.
"""

from typing import Final, Self

import msgspec

from broker_trio.model.access.config import AuthSection, auth_problems
from broker_trio.model.addresses import NAMESERVER_PORT, PROXY_PORT, listener_problems
from broker_trio.model.settings.convert import ListenAddress, NameserverAddresses
from broker_trio.model.settings.units import Bytes, Seconds
from broker_trio.model.tls import TlsSection

MIB: Final = 1 << 20
WORKERS_MAX: Final = 64
SPARE_DESCRIPTORS: Final = 512  # for HTTP, brokers and nameservers


class ProxyHttp(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """The HTTP listener for /metrics, /livez, /readyz and /configz. Empty address = none."""

    address: ListenAddress = f"127.0.0.1:{PROXY_PORT + 2}"  # host:port to bind
    series_max: int = 50_000  # the limit on time series in one scrape


class GrpcLimits(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """How much memory, time and connections the clients of one worker may use."""

    connections_max: int = 4_096  # open connections; lowered at startup to fit the file limit
    connections_per_address_max: int = 2_048  # from one IP address, such as a load balancer's
    streams_max: int = 1_024  # open calls of one connection
    calls_max: int = 20_000  # open calls of all connections; one account may use 80 %
    # partial requests and unsent responses; one connection may use half
    buffered_bytes_max: Bytes = 256 * MIB
    # requests that wait for a broker; one connection may use half
    working_bytes_max: Bytes = 128 * MIB
    first_frame_s: Seconds = 10.0  # time allowed for the TLS handshake and first HTTP/2 frame
    request_s: Seconds = 30.0  # time allowed from a call's headers to the end of its request
    idle_s: Seconds = 120.0  # a connection is closed after this time without a byte received
    write_stall_s: Seconds = 30.0  # time allowed for a client to read a response or answer a PING

    def within(self, descriptors: int) -> Self:
        """Lower `connections_max` to fit a limit of `descriptors` open files (-1: no limit)."""
        room = max(descriptors - SPARE_DESCRIPTORS, descriptors // 2)
        if descriptors < 0 or room >= self.connections_max:
            return self
        return msgspec.structs.replace(self, connections_max=room)


class ProxyConfig(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """All settings of one proxy. It has no directory and writes no file.

    While `tls.mode` is `disabled`, `listen` still accepts TLS, with a certificate that the proxy
    makes and signs itself: the Java and Go clients use TLS by default, and check no certificate.
    """

    listen: ListenAddress = f"127.0.0.1:{PROXY_PORT}"  # host:port to bind, for gRPC
    nameservers: NameserverAddresses = (f"127.0.0.1:{NAMESERVER_PORT}",)  # host:port of each
    name: str = ""  # the label `node_id` of the proxy's metrics; by default its address
    cluster_name: str = "DefaultCluster"  # the label `cluster` of the proxy's metrics
    workers: int = 1  # processes that share the port; each uses one core at most
    connect_via: dict[str, str] = {}  # maps a host in routes to the host to connect to instead
    allow_insecure_listen: bool = False  # listen beyond loopback without accounts and TLS
    log_json: bool = False  # log JSON instead of key=value
    stop_grace_s: Seconds = 5.0  # how long open calls may continue after the stop signal
    http: ProxyHttp = ProxyHttp()
    grpc: GrpcLimits = GrpcLimits()
    tls: TlsSection = TlsSection()
    auth: AuthSection = AuthSection()


def check(config: ProxyConfig) -> list[str]:
    """Problems of the settings beyond those of a single field; empty if there are none."""
    problems = listener_problems(config, config.listen, config.http.address)
    problems += auth_problems(config.auth)
    problems += config.tls.problems()
    if not config.nameservers:
        problems.append("nameservers is empty: name those of the cluster, as host:port")
    if not 1 <= config.workers <= WORKERS_MAX:
        problems.append(f"workers = {config.workers}, allowed are 1 to {WORKERS_MAX}")
    if config.stop_grace_s <= 0:
        problems.append("stop_grace_s must be above 0")
    limits = msgspec.structs.asdict(config.grpc)
    problems += [f"grpc.{name} must be above 0" for name, value in limits.items() if value <= 0]
    if config.grpc.streams_max >= 1 << 31:
        problems.append(f"grpc.streams_max = {config.grpc.streams_max} does not fit HTTP/2")
    return problems

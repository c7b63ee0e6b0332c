"""Puts one worker of a proxy together and runs it.

    start   listen for gRPC -> listen for HTTP -> started; ready once a nameserver has responded
    stop    not ready -> end waiting receives and Telemetry -> GOAWAY -> finish the other calls

The proxy translates the gRPC calls of RocketMQ 5's clients into remoting requests to the brokers.
Several workers may share the gRPC port. `broker-trio proxy` runs a `ProxyApp` in each. The first
worker also serves HTTP, with the metrics and readiness of all.
"""

import sys
from collections.abc import Iterable, Iterator
from functools import partial
from typing import Final, Protocol, final

import msgspec
import structlog
import trio

from broker_trio import __version__
from broker_trio.access.control import AccessControl
from broker_trio.metrics import http
from broker_trio.metrics.collector import Identity, MetricsCollector, Sample, sample
from broker_trio.metrics.exposition import Exposition
from broker_trio.metrics.tls_samples import tls_samples
from broker_trio.model.errors import ConfigError
from broker_trio.proxy.calls.access import CallAccess
from broker_trio.proxy.calls.context import CallContext
from broker_trio.proxy.calls.service import MessagingService
from broker_trio.proxy.cluster.clients import ClientRoll
from broker_trio.proxy.cluster.facts import ClusterFacts
from broker_trio.proxy.cluster.lite_sets import ClientLiteSets
from broker_trio.proxy.cluster.masters import BrokerMasters
from broker_trio.proxy.cluster.presence import announce, describe_proxy
from broker_trio.proxy.config import ProxyConfig, check
from broker_trio.proxy.grpc.server import GrpcServer
from broker_trio.proxy.stats import ProxyStats, summed
from broker_trio.proxy.tasks import TaskPool
from broker_trio.remoting.bridge import through
from broker_trio.remoting.client import RemotingClient
from broker_trio.remoting.tls.network import TlsNetwork
from broker_trio.runtime import host
from broker_trio.runtime.address_list import AddressList
from broker_trio.runtime.config_file import (
    Addresses,
    ConfigFile,
    FileFollower,
    FileReport,
    FollowedList,
)
from broker_trio.runtime.pauses.loop_lag import LoopLag
from broker_trio.runtime.pauses.steps import longest_steps
from broker_trio.runtime.seams import Clock, Listener, Network, ReadFile
from broker_trio.runtime.tls import openssl
from broker_trio.runtime.tls.seam import Tls
from broker_trio.runtime.tls.self_signed import self_signed, why_unavailable
from broker_trio.wire.frames.command import Command
from broker_trio.wire.headers.route import ProxyHeartbeatRequestHeader

ALPN: Final = "h2"
LAST_WORK_S: Final = 0.02

log = structlog.get_logger("proxy")


class OtherWorkers(Protocol):
    """The other processes on the same port, as the one that serves HTTP knows them."""

    def samples(self) -> Iterable[Sample]: ...

    def problems(self) -> list[str]: ...

    def list_nameservers(self) -> dict[int, Addresses | None]:
        """Each worker's list in force, by its number; None until it has reported."""
        ...


@final
class ProxyApp:
    """One worker. Once started, `address` and `http_address` are those that it listens on.

    Raises `ConfigError` for settings that `check` refuses. `listener` takes the place of `listen`,
    and `tls` that of OpenSSL. `others` lets the first worker report on the rest, which have
    `is_further`. Each worker follows `config_file` by itself.
    """

    def __init__(
        self,
        clock: Clock,
        network: Network,
        config: ProxyConfig,
        *,
        read_file: ReadFile = host.read_file,
        tls: Tls | None = None,
        listener: Listener | None = None,
        others: OtherWorkers | None = None,
        is_further: bool = False,
        config_file: ConfigFile[ProxyConfig] | None = None,
    ) -> None:
        if problems := check(config):
            raise ConfigError("\n".join(problems))
        self.address = self.http_address = ""
        self.stats = ProxyStats()
        self._clock = clock
        self._config = config
        self._listener = listener
        self._others = others
        self._is_further = is_further
        self._nameservers = AddressList(config.nameservers)
        self._follower = FileFollower(
            config_file,
            nameservers=FollowedList(
                lambda wanted: wanted.nameservers, lambda: self.nameservers, self._take_nameservers
            ),
        )
        self._network = TlsNetwork(network, config.tls, read_file, tls or openssl.load)
        # `_network` serves HTTP and the connections to the cluster. The gRPC port gets `_port`,
        # because it alone must offer HTTP/2 in the handshake.
        if config.tls.is_on:
            load = tls or partial(openssl.load, protocol=ALPN)
            self._port = TlsNetwork(network, config.tls, read_file, load)
        else:
            # TLS is not configured, but gRPC clients may use it without verifying the server. So
            # the port accepts both plaintext and TLS, with a self-signed certificate.
            if problem := why_unavailable():
                log.warning("tls.unavailable", problem=problem)
            own = partial(self_signed, protocol=ALPN)
            both = msgspec.structs.replace(config.tls, mode="permissive")
            self._port = TlsNetwork(network, both, lambda _: b"", own)
        self.access = AccessControl(
            clock, None, self._network, read_file, config, config.nameservers, is_nameserver=False
        )
        self._remoting = RemotingClient(
            through(self._network),
            sign=self.access.cluster_identity.sign if config.auth.is_on else None,
            on_request=self._on_request,
            on_connect=self._on_connect,
        )
        self._masters = BrokerMasters(self._remoting, self._nameservers, self.stats)
        self._clients = ClientRoll(self._masters)
        self._tasks = TaskPool()
        self.lag = LoopLag()
        facts = self._facts = ClusterFacts(self._masters, config.nameservers, self._tasks)
        access = CallAccess(self.access, self._port)
        self._lite_sets = ClientLiteSets(self._masters, facts, clock)
        self._masters.on_new_master = self._lite_sets.check_soon
        context = CallContext(
            access, self._masters, facts, self._clients, self._lite_sets, self._tasks, self.stats
        )
        self._service = MessagingService(context, clock, self.problems)
        self.server = GrpcServer(self._port, self._service, config.grpc, self.stats)
        self._is_serving = False

    @property
    def nameservers(self) -> Addresses:
        """The list in force in this worker."""
        return self._nameservers.addresses

    async def run(
        self, stopping: trio.Event, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED
    ) -> None:
        """Serve until `stopping` is set. Raises `OSError` if an address is taken."""
        listener = self._listener or await self._port.listen(self._config.listen)
        self.address = listener.address
        async with listener, self._remoting, trio.open_nursery() as services:
            self._tasks.start(services)
            self._masters.start(services)
            self._follower.start(services)
            services.start_soon(self.access.start, services)
            services.start_soon(self._clients.run)
            services.start_soon(self._lite_sets.run)
            services.start_soon(self._service.telemetry.run)
            for network in (self._network, self._port) if self._config.tls.is_on else ():
                services.start_soon(network.watch, self._clock)
            async with trio.open_nursery() as serving:
                serving.start_soon(self.server.serve, listener)
                await services.start(self.lag.run)
                if self._config.http.address:
                    address = self._config.http.address
                    self.http_address = await services.start(
                        http.serve, self._build_observed_server(), address
                    )
                serving.start_soon(
                    announce, self._masters.calls, self._nameservers, self._describe, stopping
                )
                self._is_serving = True
                log.info("proxy.started", address=self.address, http=self.http_address)
                if self._config.allow_insecure_listen:
                    log.warning("proxy.insecure", address=self.address)
                task_status.started()
                await stopping.wait()
                self._is_serving = False
                end = serving.cancel_scope.deadline = (
                    trio.current_time() + self._config.stop_grace_s
                )
                self.server.stop()
                self._service.stop()
            # All connections have ended, but tasks may still be giving undelivered messages back to
            # the brokers. They get the rest of the grace period.
            while self._tasks.busy and trio.current_time() < end:  # noqa: ASYNC110 -- once
                await trio.sleep(LAST_WORK_S)
            services.cancel_scope.cancel()
        log.info("proxy.stopped", address=self.address)

    def _take_nameservers(self, nameservers: Addresses) -> str:
        """See `FollowedList.take`."""
        self._nameservers.replace(nameservers)
        self._facts.replace_nameservers(nameservers)
        self.access.replace_nameservers(nameservers)
        return ""

    def report_file(self) -> FileReport:
        """The page /configz. A list is in force only once every worker has it."""
        report = self._follower.report()
        lists = {} if self._others is None else self._others.list_nameservers()
        for number, reported in lists.items():
            # A worker that is starting may have read the file before it changed.
            in_force = reported or self._config.nameservers
            if in_force != report.nameservers:
                waiting = report.waiting or f"worker {number} has another list of nameservers"
                return msgspec.structs.replace(report, nameservers=in_force, waiting=waiting)
        return report

    def _describe(self) -> ProxyHeartbeatRequestHeader:
        reports_file = self._follower.file is not None and not self._is_further
        return describe_proxy(
            self._config.name or self.address,
            self.address,
            http_address=self.http_address,
            expiries=self._network.expiries(),
            file=self.report_file() if reports_file else None,
        )

    def _on_connect(self, address: str) -> None:
        """Report clients and lite topics again, which a reconnected master may have lost."""
        self._clients.name_soon()
        self._lite_sets.check_soon(address)

    def _on_request(self, address: str, command: Command) -> Command | None:
        return self._service.telemetry.on_request(address, command)

    def problems(self) -> list[str]:
        """Return the reasons why the proxy is not ready.

        A proxy that loses its nameservers stays ready, and serves from its last routes.
        """
        found = [
            "" if self._is_serving else "the gRPC listener is not open",
            "" if self._masters.has_heard else "no nameserver has responded yet",
            self.access.not_ready,
        ]
        return [*filter(None, found), *(self._others.problems() if self._others else ())]

    def counted(self) -> Iterator[Sample]:
        """The samples that add up over the workers."""
        connections = list(self.server.connections)
        yield from self.stats.samples()
        yield from self._clients.samples()
        yield sample("brokertrio_proxy_workers", 1)
        yield sample("brokertrio_connections", len(connections))
        yield sample("brokertrio_connections_tls", sum(one.is_tls for one in connections))
        yield sample("brokertrio_event_loop_lag_seconds", self.lag.delays)
        yield from (one for one in self._security_samples() if one.name.endswith("_total"))

    def _security_samples(self) -> Iterator[Sample]:
        yield from self.access.samples()
        if self._config.tls.is_on:
            samples = tls_samples(self._port, None)
            yield from (one for one in samples if one.name != "brokertrio_connections_tls")

    def _samples(self) -> Iterator[Sample]:
        python = ".".join(map(str, sys.version_info[:3]))
        yield sample("brokertrio_build_info", 1.0, __version__, python, trio.__version__)
        yield sample("brokertrio_ready", float(not self.problems()))
        yield sample("brokertrio_insecure", float(self._config.allow_insecure_listen))
        yield sample("brokertrio_proxy_nameservers_reachable", float(self._masters.has_nameserver))
        for task, seconds in longest_steps():
            yield sample("brokertrio_event_loop_longest_step_seconds", seconds, task)
        yield from [one for one in self._security_samples() if not one.name.endswith("_total")]
        yield from summed([*self.counted(), *(self._others.samples() if self._others else ())])

    def _build_observed_server(self) -> http.Observed:
        config = self._config
        identity = Identity(config.cluster_name, "proxy", config.name or self.address)
        collector = MetricsCollector(identity, [self._samples], series_max=config.http.series_max)
        return http.Observed(
            Exposition(collector),
            lambda: http.Readiness(not (problems := self.problems()), tuple(problems)),
            self.access.admits,
            tls=self._network,
            hides_reasons=config.auth.mode == "enforcing",
            report_file=self.report_file,
        )

"""Puts the nameserver together and runs it.

    start   lock and read `data` -> listen for requests -> listen for HTTP -> ready
    run     drop silent brokers every `scan_interval_s`, those of a closed connection at once
    stop    accept no connections -> send the last responses -> close HTTP

Nameservers share no routes: brokers register with each of them. The key-value settings, the
epoch records of pairs, drains and key queues are on disk. After a restart the route table is empty,
and complete again within one registration interval.
"""

from collections.abc import Sequence
from typing import Final, final

import structlog
import trio

from broker_trio.access.control import AccessControl
from broker_trio.metrics import http
from broker_trio.metrics.collector import Identity, MetricsCollector, Source
from broker_trio.metrics.exposition import Exposition
from broker_trio.metrics.tls_samples import tls_samples
from broker_trio.model.access.account import Account
from broker_trio.model.errors import ConfigError
from broker_trio.namesrv.admin import AdminRequests
from broker_trio.namesrv.config import NameserverConfig, check
from broker_trio.namesrv.facts import FactsRequest
from broker_trio.namesrv.hot import HotSwitches
from broker_trio.namesrv.kv import KeyValues
from broker_trio.namesrv.metrics import NameserverSource
from broker_trio.namesrv.pairs.epoch_service import EpochService
from broker_trio.namesrv.pairs.probing import ReplicaProbes
from broker_trio.namesrv.proxies import ProxyList
from broker_trio.namesrv.routes.key_queue_copy import KeyQueueCopy
from broker_trio.namesrv.routes.key_queue_file import KeyQueueFile
from broker_trio.namesrv.routes.live import LiveBroker
from broker_trio.namesrv.routes.requests import BrokerRequests, RouteRequests
from broker_trio.namesrv.routes.table import RouteTable
from broker_trio.namesrv.routes.turns import Turns
from broker_trio.namesrv.stats import NameserverStats
from broker_trio.remoting.dispatch import Dispatcher, Session
from broker_trio.remoting.server import RemotingServer
from broker_trio.remoting.tls.network import TlsNetwork
from broker_trio.runtime import host
from broker_trio.runtime.config_file import Addresses, ConfigFile, FileFollower, FollowedList
from broker_trio.runtime.pauses.loop_lag import LoopLag
from broker_trio.runtime.seams import Clock, Disk, Network, ReadFile
from broker_trio.runtime.tls import openssl
from broker_trio.runtime.tls.seam import Tls
from broker_trio.timeline.recorder import EventRecorder, record_event
from broker_trio.wire.events import REGISTERED, ChangedValue

log = structlog.get_logger("namesrv")

NOT_SERVING: Final = "the remoting listener is not open"


@final
class NameserverApp:
    """One nameserver. Once started, `address` and `http_address` are those that it listens on.

    Raises `ConfigError` for settings that `check` refuses, so that no caller can expose an
    unprotected nameserver by mistake. `accounts` are the initial entries of its account table.
    """

    def __init__(
        self,
        clock: Clock,
        disk: Disk,
        network: Network,
        config: NameserverConfig,
        *,
        read_file: ReadFile = host.read_file,
        tls: Tls = openssl.load,
        accounts: Sequence[Account] = (),
        config_file: ConfigFile[NameserverConfig] | None = None,
    ) -> None:
        if problems := check(config):
            raise ConfigError("\n".join(problems))
        self.address = self.http_address = ""
        self.table = RouteTable(config.routes)
        self.kv = KeyValues(disk)
        self._key_queue_file = KeyQueueFile(disk, self.table)
        self.hot = HotSwitches(config.hot)
        self.stats = NameserverStats()
        self._clock = clock
        self._disk = disk
        self._config = config
        self.tls = TlsNetwork(network, config.tls, read_file, tls)
        self.recorder = EventRecorder(clock, disk)
        self.access = AccessControl(
            clock,
            disk,
            self.tls,
            read_file,
            config,
            config.witness.others,
            is_nameserver=True,
            recorder=self.recorder,
            server=self,
        )
        self._accounts = accounts
        self.follower = FileFollower(
            config_file,
            nameservers=FollowedList(
                lambda wanted: wanted.witness.others,
                lambda: self.epoch_service.others.addresses,
                self._take_others,
            ),
        )
        self.turns = Turns()
        brokers = BrokerRequests(clock, self.table, self.kv, self.hot, self.stats, self.turns)
        not_ready_s = config.routes.not_ready_s
        routes = RouteRequests(
            clock, self.table, self.kv, self.hot, self.stats, not_ready_s=not_ready_s
        )
        admin = AdminRequests(
            self.table, self.kv, self.hot, config, self.turns, self._key_queue_file
        )
        proxies = ProxyList(clock)
        facts = FactsRequest(
            clock, disk, self.table, self.stats, proxies, config, self.tls, self.follower
        )
        self._probes = ReplicaProbes(network, clock)
        self.epoch_service = EpochService(clock, disk, config.witness, self.table, self._probes)
        self.epoch_service.on_master.append(self.table.fence)
        self.table.master_of = self._master_of
        self._copy = KeyQueueCopy(self._key_queue_file, self.table, self.epoch_service.others)
        asked = (
            brokers,
            routes,
            admin,
            facts,
            proxies,
            self.epoch_service,
            self._copy,
            self.access,
        )
        self.dispatcher = Dispatcher(
            [route for each in asked for route in each.routes()],
            self.access.gate,
            self.access.changes,
        )
        self.server = RemotingServer(
            self.tls, self.dispatcher, config.remoting, on_close=self._connection_closed
        )
        self.lag = LoopLag()
        self._source = NameserverSource(
            clock,
            self.table,
            self.stats,
            self.server.stats,
            self.lag,
            insecure=config.allow_insecure_listen,
            epoch_service=self.epoch_service,
            access=self.access,
        )

    @property
    def ready(self) -> bool:
        return self._source.ready

    async def run(
        self, stopping: trio.Event, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED
    ) -> None:
        """Serve until `stopping` is set; calls `started` once it listens on all its addresses.

        Raises `OSError` if an address is taken, `BlockingIOError` if another process has the data
        directory, `StoreCorrupt` if the key-value file is damaged. A cancel cuts all connections at
        once and loses only responses.
        """
        with self.recorder.record_run():
            await self._serve(stopping, task_status)

    async def _serve(self, stopping: trio.Event, task_status: trio.TaskStatus[None]) -> None:
        self._disk.lock()
        self.kv.load()
        self._key_queue_file.load(is_new=self._config.witness.new)
        self.access.load(self._accounts, is_new=self._config.witness.new)
        self.epoch_service.load()
        self.recorder.open(self._config.name)
        client = self.access.client()
        async with client, trio.open_nursery() as services:
            await self.access.start(services)
            await services.start(self._copy.run, self.access.client())
            await services.start(self.lag.run)
            services.start_soon(self.epoch_service.run, client)
            services.start_soon(self._probes.run)
            services.start_soon(self._expire)
            services.start_soon(self._key_queue_file.run)
            services.start_soon(self.tls.watch, self._clock)
            self.follower.start(services)
            async with trio.open_nursery() as serving:
                self.address = await serving.start(self.server.serve, self._config.listen)
                if self._config.http.address:
                    observed = http.Observed(
                        self._exposition(),
                        self._readiness,
                        self.access.admits,
                        tls=self.tls,
                        hides_reasons=self._config.auth.mode == "enforcing",
                        report_file=self.follower.report,
                    )
                    address = self._config.http.address
                    self.http_address = await services.start(http.serve, observed, address)
                self._source.ready = True
                log.info("nameserver.started", address=self.address, http=self.http_address)
                if self._config.allow_insecure_listen:
                    log.warning("nameserver.insecure", address=self.address)
                task_status.started()
                await stopping.wait()
                self._source.ready = False
                self.server.stop()
            services.cancel_scope.cancel()
        await self._key_queue_file.save()
        log.info("nameserver.stopped", address=self.address)

    def _take_others(self, others: Addresses) -> str:
        """See `FollowedList.take`."""
        obstacle = self.epoch_service.take_others(others)
        if not obstacle:
            self.access.replace_nameservers(others)
        return obstacle

    def list_clients(self) -> list[tuple[Session, str]]:
        """List the connections for `ReportedServer`. Clients send no id to a nameserver."""
        return [(session, "") for session in self.server.connections.values()]

    def list_pair_keys(self) -> tuple[bytes, ...]:
        return ()

    def _master_of(self, broker_name: str) -> str | None:
        return self.epoch_service.epoch_table.master_of(broker_name)

    async def _expire(self) -> None:
        """Drop silent brokers, and close their connections unless another broker uses them."""
        while True:
            await trio.sleep(self._config.routes.scan_interval_s)
            for live in self.table.expire(self._clock.monotonic()):
                self._report_lost_broker(live, "silent")
                connection = self.server.connections.get(live.session_id)
                if connection is not None and not self.table.live.of_session(live.session_id):
                    connection.scope.cancel()

    def _connection_closed(self, session: Session) -> None:
        self.access.closed(session)
        self.turns.closed(session.id)
        self.epoch_service.heard.closed(session.id, self._clock.monotonic())
        lost = self.table.connection_closed(session.id)
        if self.ready:  # else the nameserver is stopping and closes the connections itself
            for live in lost:
                self._report_lost_broker(live, "connection closed")

    def _report_lost_broker(self, live: LiveBroker, why: str) -> None:
        self.stats.expired(live.broker_name)
        log.warning(
            "broker.lost",
            why=why,
            cluster=live.cluster,
            broker=live.broker_name,
            broker_id=live.broker_id,
            address=live.broker_addr,
        )
        route = ChangedValue(
            subject=f"Broker:{live.broker_name}",
            name=REGISTERED,
            before=live.broker_addr,
            after=None,
        )
        record_event(
            "exit", f"lost {live.broker_name} at {live.broker_addr}: {why}", changes=[route]
        )

    def _exposition(self) -> Exposition:
        config = self._config
        identity = Identity(config.cluster_name, "nameserver", config.name or self.address)
        series_max = config.http.series_max
        sources: list[Source] = [
            self._source,
            self.access.samples,
            lambda: tls_samples(self.tls, self.server),
        ]
        return Exposition(MetricsCollector(identity, sources, series_max=series_max))

    def _readiness(self) -> http.Readiness:
        reason = self.access.not_ready if self.ready else NOT_SERVING
        return http.Readiness(False, (reason,)) if reason else http.Readiness(True)

"""Serves a pair's TCP load balancer: its health checks, and the connections that it forwards.

    client ──▶ balancer ──┬─ GET /master ──────────────▶ HTTP port of both replicas
                          └─ PROXY header, then TLS ───▶ port + 3 of the one that responds with 200

The balancer has a port of its own, so nothing is guessed from a connection's first bytes, and a
replica knows which connections to close when it is no longer the master.

Routes show the balancer's address only while it checks this broker and requests arrive through it
(probe.py). So clients keep the master's own address until the balancer works, and return to it if
the balancer fails.
"""

from collections.abc import Callable, Iterable
from typing import Final, final

import structlog
import trio

from broker_trio.broker.address.probe import NOT_TRIED, BalancerProbe
from broker_trio.broker.config import BrokerConfig
from broker_trio.broker.registrar import Registrar
from broker_trio.model.addresses import is_loopback
from broker_trio.model.errors import RemoteProtocolError
from broker_trio.model.pair import BalancerStatus
from broker_trio.model.settings.balancer import BalancerSection
from broker_trio.remoting.client import RemotingClient
from broker_trio.remoting.connection import PEER_LEFT, Connection
from broker_trio.remoting.proxy_header import receive_header
from broker_trio.remoting.rate_limited_log import LogLimit
from broker_trio.remoting.stats import RemotingStats
from broker_trio.runtime.address_list import AddressList

POLL_S: Final = 0.25
CHECK_VALID_S: Final = 35.0  # some balancers check only every 30 s by default
REACHED_VALID_S: Final = 35.0  # outlasts a failover, and the 30 s between a client's heartbeats
CLOSE_AFTER_S: Final = 3.0  # by then a held send has its response
HEADER_S: Final = 10.0
OPENING_MAX: Final = 1_024  # connections whose header has not arrived yet
NOT_A_SOURCE: Final = (
    "it is not in balancer.sources; add it if it is a balancer, or set "
    "balancer.proxy_protocol = false if the balancer keeps its clients' addresses"
)

log = structlog.get_logger()


@final
class BalancerGate:
    """Admits connections to the balancer's port, and finds out whose they are."""

    def __init__(self, settings: BalancerSection, stats: RemotingStats) -> None:
        self._settings = settings
        self._stats = stats
        self._opening = 0
        self._log_limit = LogLimit()

    async def read_client(self, stream: trio.abc.Stream, peer: str) -> str | None:
        """Return the client's host:port, or None if the connection is to be closed.

        Without `balancer.proxy_protocol`, the `peer` is taken to be the client. With it, the peer
        must be one of `balancer.sources`, and must name the client in a PROXY header.
        """
        if not self._settings.proxy_protocol:
            return peer
        if not self._settings.is_source(peer):
            self._stats.refuse("not_a_balancer")
            self._log_refusal(peer, NOT_A_SOURCE)
            return None
        if self._opening >= OPENING_MAX:
            self._stats.refuse("proxy_headers")
            self._log_refusal(peer, f"{OPENING_MAX} connections still owe their PROXY header")
            return None
        self._opening += 1
        try:
            with trio.fail_after(HEADER_S):
                return await _read_client(stream, peer)
        except RemoteProtocolError as error:
            self._stats.protocol_error(error)
            advice = "let the balancer send one, or set balancer.proxy_protocol = false"
            self._log_refusal(peer, f"{error}; {advice}")
        except trio.TooSlowError:
            self._stats.count_error("first_frame")
            self._log_refusal(peer, f"no PROXY header within {HEADER_S:g} s")
        except PEER_LEFT:
            pass  # A TCP health check connects and closes.
        finally:
            self._opening -= 1
        return None

    def _log_refusal(self, peer: str, cause: str) -> None:
        skipped = self._log_limit.skipped_before(trio.current_time())
        if skipped is not None:
            log.warning("balancer.refused", peer=peer, cause=cause, skipped=skipped)


async def _read_client(stream: trio.abc.Stream, balancer: str) -> str:
    client, _ = await receive_header(stream)
    # The connection counts as the balancer's own if the header names no client, or names a loopback
    # address of a remote balancer. That client must not get the trust of this host's loopback.
    if client is None or (is_loopback(client) and not is_loopback(balancer)):
        return balancer
    return client


@final
class BalancerWatch:
    """Follows the balancer's health checks, the probes through it, and this replica's role."""

    def __init__(
        self, config: BrokerConfig, peers: AddressList, is_master: Callable[[], bool]
    ) -> None:
        self._settings = config.balancer
        self._probe = BalancerProbe(config, peers, is_master)
        self._log_limit = LogLimit(interval_s=60.0)
        self._is_master = is_master
        self._checked_at = float("-inf")
        self._master_at = float("-inf")
        self._is_checking = False

    def note_check(self, peer: str) -> None:
        """Note a request for /master from this host:port."""
        if self._settings.is_source(peer):
            self._checked_at = trio.current_time()

    async def run(
        self,
        client: RemotingClient,
        registrar: Registrar,
        connections: Iterable[Connection],
        report: Callable[[BalancerStatus], None],
    ) -> None:
        """Keep the routes up to date until cancelled. `connections` is a view of the open ones."""
        async with trio.open_nursery() as nursery:
            if self._settings.is_probed:
                nursery.start_soon(self._probe.run, client, lambda: self._is_checking)
            while True:
                now = trio.current_time()
                self._update_checking(now)
                status = self._find_status(connections, now)
                registrar.float_at(status.address if status.is_advertised else "")
                report(status)
                if self._is_master():
                    self._master_at = now
                    self._warn_if_withheld(status, now)
                elif now - self._master_at >= CLOSE_AFTER_S:
                    _close_balanced(connections, opened_before=now - CLOSE_AFTER_S)
                await trio.sleep(POLL_S)

    def _find_status(self, connections: Iterable[Connection], now: float) -> BalancerStatus:
        is_probed = self._settings.is_probed
        if self._probe.is_conclusive:
            is_reached = now - self._probe.reached_at < REACHED_VALID_S
        else:
            is_reached = self._is_master() and any(_is_in_use(one, now) for one in connections)
        return BalancerStatus(
            self._settings.address,
            checking=self._is_checking,
            reached=is_reached,
            withheld=is_probed and not is_reached,
            problem=self._probe.problem if is_probed else "",
        )

    def _warn_if_withheld(self, status: BalancerStatus, now: float) -> None:
        has_failed = status.withheld and status.problem != NOT_TRIED
        if has_failed and self._log_limit.skipped_before(now) is not None:
            log.warning("balancer.withheld", address=status.address, problem=status.problem)

    def _update_checking(self, now: float) -> None:
        was_checking = self._is_checking
        self._is_checking = now - self._checked_at < CHECK_VALID_S
        if self._is_checking and not was_checking:
            log.info("balancer.checking", address=self._settings.address)
        elif was_checking and not self._is_checking:
            log.warning("balancer.silent", address=self._settings.address, seconds=CHECK_VALID_S)


def _is_in_use(connection: Connection, now: float) -> bool:
    """Whether a client works through the balancer. A probe, of any pair, has only one request."""
    is_active = now - connection.last_active < REACHED_VALID_S
    return connection.is_balanced and connection.intake.frames_seen > 1 and is_active


def _close_balanced(connections: Iterable[Connection], opened_before: float) -> None:
    """Close the connections that came through the balancer up to `opened_before`.

    Some balancers keep connections to a former master, and no new route would end them.
    """
    for connection in connections:
        if connection.is_balanced and connection.opened <= opened_before:
            connection.scope.cancel()

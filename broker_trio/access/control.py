"""Puts together what a server needs for accounts, in any mode of [auth].

Each broker, nameserver and proxy has one `AccessControl`, with these parts:

    table, file        the cluster's accounts, in memory and on disk
    gate               checks the signature and the rights of each request
    audit, changes     log refused requests, and administrative ones
    _spreading         merges the table with those of the nameservers
    cluster_identity   signs this server's own requests with the cluster secret (`inner_file`)
"""

from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import partial
from typing import Any, Final, Protocol, final

import trio

from broker_trio.access.audit import AccessAudit
from broker_trio.access.change_audit import ChangeAudit
from broker_trio.access.event_requests import EventRequests
from broker_trio.access.gate import AccessGate
from broker_trio.access.judge import RightsJudge
from broker_trio.access.queries import respond_to_query
from broker_trio.access.secret_file import cluster_identity
from broker_trio.access.spreading import Spreading
from broker_trio.access.table_file import AccountFile
from broker_trio.access.user_requests import UserRequests
from broker_trio.metrics.collector import Sample
from broker_trio.model.access.account import Account
from broker_trio.model.access.config import AuthSection
from broker_trio.model.access.secret import known_as
from broker_trio.model.codes import RequestCode
from broker_trio.remoting.bridge import through
from broker_trio.remoting.client import RemotingClient
from broker_trio.remoting.dispatch import Request, Response, Route, Session
from broker_trio.remoting.tls.network import TlsNetwork
from broker_trio.runtime.seams import Clock, Disk, ReadFile
from broker_trio.timeline.recorder import EventRecorder
from broker_trio.wire.access.reports import AccessConnection, AccessReport
from broker_trio.wire.access.rights import ADMINISTRATORS, OWN_ACCOUNT
from broker_trio.wire.bodies.coding.codec import encode_body

TIDY_S: Final = 5.0


class AccessSettings(Protocol):
    """The settings that access control reads, which brokers and nameservers both have."""

    @property
    def auth(self) -> AuthSection: ...

    @property
    def cluster_name(self) -> str: ...

    @property
    def allow_insecure_listen(self) -> bool: ...


class ReportedServer(Protocol):
    """What ACCESS_REPORT shows of a broker or nameserver besides its accounts."""

    def list_clients(self) -> Iterable[tuple[Session, str]]:
        """Return each open connection with its client id, which is empty if it is unknown."""
        ...

    def list_pair_keys(self) -> Iterable[bytes]: ...


@final
class AccessControl:
    """The accounts of one server, with their table, their gate and their requests.

    `gate` is None while accounts are disabled. Raises `ConfigError` for a bad `inner_file`.
    """

    def __init__(
        self,
        clock: Clock,
        disk: Disk | None,
        network: TlsNetwork,
        read_file: ReadFile,
        config: AccessSettings,
        nameservers: Sequence[str],
        *,
        is_nameserver: bool,
        recorder: EventRecorder | None = None,
        server: ReportedServer | None = None,
    ) -> None:
        """A proxy has no `disk`, `recorder` or `server`, and takes no administrative requests."""
        self._clock = clock
        self._network = network
        self._mode = config.auth.mode
        self.cluster_identity = cluster_identity(config.auth, read_file)
        self.file = AccountFile(disk, clock)
        self.audit = AccessAudit(clock)
        self.table = self.file.table
        self._spreading = Spreading(self.file, nameservers, is_nameserver=is_nameserver)
        self._server = server
        self.gate: AccessGate | None = None
        if config.auth.is_on:
            self.gate = AccessGate(
                self.file,
                RightsJudge(self.table, self.cluster_identity),
                self.audit,
                config.cluster_name,
                is_enforcing=self._mode == "enforcing",
                trusts_plaintext=config.allow_insecure_listen,
            )
        self.changes: ChangeAudit | None = None
        self._event_routes: tuple[Route[Any], ...] = ()
        if recorder is not None:
            self.changes = ChangeAudit(recorder, config.cluster_name)
            self._event_routes = EventRequests(recorder, self.gate, config.cluster_name).routes()

    @property
    def not_ready(self) -> str:
        """Why clients are not served yet; empty if they are."""
        return "no accounts yet" if self._mode == "enforcing" and not self.file.is_complete else ""

    def client(self, on_disconnect: Callable[[str], None] | None = None) -> RemotingClient:
        """A new client for this server's own requests."""
        connect = through(self._network)
        return RemotingClient(connect, sign=self.cluster_identity.sign, on_disconnect=on_disconnect)

    def load(self, accounts: Sequence[Account], *, is_new: bool = False) -> None:
        """Read the table, and add `accounts`.

        `is_new` says that the cluster has no accounts yet, so this server need not wait for them.
        """
        if self.gate is None:
            return
        self.file.load()
        for account in accounts:
            self.table.seed(account)
        if accounts or is_new:
            self.file.met()
        self._spreading.note_if_alone()

    async def start(self, nursery: trio.Nursery) -> None:
        """Fetch the nameservers' accounts, and start the tasks that keep the table current.

        The data directory must be locked.
        """
        if self.gate is None:
            return
        nursery.start_soon(self.cluster_identity.watch)
        nursery.start_soon(self._spreading.run, self.client())
        nursery.start_soon(self._tidy)
        await self._spreading.exchange_now()

    def replace_nameservers(self, nameservers: Sequence[str]) -> None:
        """Keep the accounts equal to those of these nameservers from now on."""
        self._spreading.replace_peers(nameservers)

    async def _tidy(self) -> None:
        while True:
            self.table.forget_deletions(self._clock.wall_ms())
            self._spreading.note_if_alone()
            self.audit.repeat()
            await self.file.save()
            await trio.sleep(TIDY_S)

    def routes(self) -> tuple[Route[Any], ...]:
        """Return the handlers of the requests about accounts, access and the server's events."""
        assert self._server is not None, "a proxy has no such routes"
        report = partial(self._report, self._server)
        asked = partial(respond_to_query, self.table, self._mode)
        routes = (
            Route(RequestCode.ACCESS, None, asked, OWN_ACCOUNT, "reads",
                  note="ours: `whoami`, `account test`"),
            Route(RequestCode.ACCESS_REPORT, None, report, ADMINISTRATORS, "reads",
                  note="ours: `account gaps`"),
            *self._event_routes,
        )  # fmt: skip
        if self.gate is None:
            return routes
        users = UserRequests(self.file, self._spreading, self._clock)
        return (*routes, *users.routes(), *self._spreading.routes())

    def admits(self, user: str, secret: str, peer_address: str, is_tls: bool) -> bool:
        """Whether HTTP may show metrics to this reader; `user` is empty if it named none."""
        return self.gate is None or self.gate.admits_reader(user, secret, peer_address, is_tls)

    def closed(self, session: Session) -> None:
        if self.gate is not None:
            self.gate.closed(session)
        if self.changes is not None:
            self.changes.closed(session)

    def samples(self) -> Iterator[Sample]:
        if self.gate is None:
            return
        for name, counts in (
            ("brokertrio_auth_requests_total", self.audit.results),
            ("brokertrio_auth_failures_total", self.audit.failures),
            ("brokertrio_auth_old_secret_total", self.audit.old_secrets),
        ):
            yield from [Sample(name, count, (label,)) for label, count in counts.items()]
        yield Sample("brokertrio_accounts", self.table.count)
        yield Sample("brokertrio_accounts_fingerprint", self.table.fingerprint)

    def _report(self, server: ReportedServer, request: Request, _header: None) -> Response:
        tls = self._network
        connections = [
            AccessConnection(
                address=one.peer_address,
                client_id=client_id,
                user=one.user,
                tls=one.is_tls,
            )
            for one, client_id in server.list_clients()
            if one is not request.session
        ]
        pair = [known_as(key) for key in server.list_pair_keys()]
        report = AccessReport(
            mode=self._mode,
            tls_mode=tls.settings.mode,
            plaintext_from=list(tls.settings.plaintext_from),
            since_ms=self.audit.since_ms,
            fingerprint=self.table.fingerprint,
            gaps=self.audit.denials(),
            connections=connections,
            known={"inner": self.cluster_identity.known(), "pair": pair, **tls.known()},
        )
        return Response(body=encode_body(report, request.command.serialize))

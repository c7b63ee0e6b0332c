"""Gives a simulated cluster the files and settings of accounts and TLS, and its clients an account.

The scenarios and tests of access control wrap their cluster in it:

    secured = SecuredCluster(cluster)       before the start; accounts and TLS are enforced
    secured.files["b0"]["inner"] = …        a server reads its files again by itself

`files` holds each host's files by name. `inner` has the cluster secret, and `pair.key` the key that
a master and its slave share. `ca` and `certificate` are for TLS. A mode is "disabled", "permissive"
(clients without an account or TLS are served too) or "enforcing".
"""

import errno
from functools import partial
from typing import Any, Final, final

from broker_trio.access.control import AccessControl
from broker_trio.broker.app import BrokerApp
from broker_trio.model.access.account import CLUSTER_USER, Account
from broker_trio.model.access.config import AuthSection
from broker_trio.model.access.policy import PolicyEntry
from broker_trio.model.access.secret import Secret, read_secrets
from broker_trio.model.addresses import BROKER_PORT, NAMESERVER_PORT
from broker_trio.model.codes import RequestCode
from broker_trio.model.tls import TlsSection
from broker_trio.namesrv.app import NameserverApp
from broker_trio.remoting.bridge import through
from broker_trio.remoting.client import ByteStream, Connect, RemotingClient, Sign
from broker_trio.remoting.tls.connect import with_tls
from broker_trio.sim.network import SimHost
from broker_trio.wire.access.signing import Signer
from broker_trio.wire.access.users import UserInfo, acl_of, encode_info
from broker_trio.wire.frames.command import Command
from broker_trio.wire.frames.frame import FrameBuffer
from broker_trio.wire.frames.serialize import encode
from tests.simulator import tls
from tests.simulator.cluster.cluster import SimCluster
from tests.simulator.cluster.pair_operator import HOST as OPERATOR

FIRST_CA: Final = "first CA"
CLUSTER_SECRET: Final = b"the first inner secret"
ADMIN: Final = Account("admin", Secret("the secret of admin"), type="Super")
APP: Final = Account(
    "app",
    Secret("the secret of app"),
    (PolicyEntry("Group:cg-*", ("Sub",)), PolicyEntry("Topic:t", ("Pub", "Sub"))),
)


def signer_of(account: Account) -> Signer:
    assert account.secret is not None
    return Signer(account.name, account.secret)


def user_command(code: RequestCode, name: str, **members: Any) -> Command:
    """A request about one account; `members` are those of `UserInfo`."""
    return Command(code, ext={"username": name}, body=encode_info(UserInfo(**members)))


def acl_command(name: str, *entries: PolicyEntry) -> Command:
    """The request that gives an account these entries."""
    acl = acl_of(name, entries)
    return Command(RequestCode.AUTH_UPDATE_ACL, ext={"subject": acl.subject}, body=encode_info(acl))


@final
class SecuredCluster:
    """Adds accounts and TLS to a cluster.

    Clients sign with `client_sign`, and use TLS if `client_ca` is set. A run may change both.
    """

    def __init__(self, cluster: SimCluster, accounts: tuple[Account, ...] = (ADMIN, APP)) -> None:
        """The nameservers start with the `accounts`, and the brokers get them there."""
        self.cluster = cluster
        self.names = [*cluster.nameserver_names, *cluster.broker_names]
        self.client_sign: Sign | None = signer_of(APP)
        self.client_ca = tls.authority(FIRST_CA)
        self.files: dict[str, dict[str, bytes]] = {}
        for name in self.names:
            self.files[name] = {
                "inner": CLUSTER_SECRET,
                "pair.key": cluster.pair_key,
                "ca": self.client_ca,
                "certificate": self.certificate(name, FIRST_CA),
            }
            cluster.arguments[name] = {"read_file": partial(self._read, name), "tls": tls.load}
            self.set_modes(name, "enforcing", "enforcing")
        for name in cluster.broker_names:
            cluster.arguments[name]["pair_key"] = b""
        for name in cluster.nameserver_names:
            cluster.arguments[name]["accounts"] = accounts
        cluster.dial = self._dial

    def certificate(self, name: str, issuer: str) -> bytes:
        return tls.certificate(issuer, [name, self.cluster.node(name).network.ip])

    def set_modes(self, name: str, auth_mode: Any, tls_mode: Any) -> None:
        """Set the modes for a server's next start."""
        self.cluster.overrides[name] = {
            "auth": AuthSection(mode=auth_mode, inner_file="inner"),
            "tls": TlsSection(mode=tls_mode, certificate_file="certificate", ca_file="ca"),
            "allow_insecure_listen": not auth_mode == tls_mode == "enforcing",
        }

    def app(self, name: str) -> BrokerApp | NameserverApp:
        return self.cluster.apps.get(name) or self.cluster.nameserver_apps[name]

    def tables_agree(self) -> bool:
        """Whether all servers have the same accounts."""
        return len({self.access(name).table.fingerprint for name in self.names}) == 1

    def access(self, name: str) -> AccessControl:
        return self.app(name).access

    def address(self, name: str) -> str:
        return f"{name}:{BROKER_PORT if name in self.cluster.broker_names else NAMESERVER_PORT}"

    def root(self, name: str) -> Signer:
        """Return a signer with the cluster secret, as root on this server's host uses it."""
        return Signer(CLUSTER_USER, read_secrets(self.files[name]["inner"])[0], by="ann")

    def connect(self, host: SimHost) -> Connect:
        """Connects as the clients do now, and signs nothing."""
        if not self.client_ca:
            return through(host)
        return with_tls(through(host), tls.SimTlsClient(self.client_ca, None))

    async def call(self, name: str, command: Command, sign: Sign | None) -> Command:
        """Ask a server over a new connection. Raises `Unreachable` in an exception group."""
        host = self.cluster.world.network.host(OPERATOR)
        async with RemotingClient(self.connect(host), sign=sign) as client:
            response = await client.call(self.address(name), command)
        return response  # noqa: RET504 -- for mypy the block may swallow an exception

    def _read(self, name: str, path: str) -> bytes:
        if path not in self.files[name]:
            raise FileNotFoundError(errno.ENOENT, "No such file", path)
        return self.files[name][path]

    def _dial(self, host: SimHost) -> Connect:
        """Connect a simulated client: the operator signs as ADMIN, others with `client_sign`."""

        def sign(command: Command) -> Command:
            signer = signer_of(ADMIN) if host.name == OPERATOR else self.client_sign
            return command if signer is None else signer(command)

        async def connect(address: str) -> ByteStream:
            return SigningStream(await self.connect(host)(address), sign)

        return connect


@final
class SigningStream:
    """Signs the frames of a client that knows nothing of accounts."""

    def __init__(self, stream: ByteStream, sign: Sign) -> None:
        self._stream = stream
        self._sign = sign
        self._frames = FrameBuffer()
        self.receive = stream.receive
        self.aclose = stream.aclose

    async def send(self, item: bytes) -> None:
        self._frames.receive_data(item)
        commands = iter(self._frames.next_command, None)
        await self._stream.send(b"".join(encode(self._sign(command)) for command in commands))

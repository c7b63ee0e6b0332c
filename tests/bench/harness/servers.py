"""Starts the servers of all benchmarks: ours, the previous release's and Apache's.

A cluster is a nameserver, a single broker or a synchronous pair, and a proxy on demand. Creating
one only writes its settings. `start` starts it, and the end of its `with` block kills it.
"""

import base64
import http.client
import json
import re
import secrets
import ssl
import sys
from abc import ABC, abstractmethod
from collections.abc import Mapping, Sequence
from contextlib import closing
from functools import partial
from pathlib import Path
from typing import Self

import trio

from broker_trio import __version__
from broker_trio.cli.up.plan import UpPlan, make_plan, toml_of
from broker_trio.cli.up.secure import ADMIN, SecureFiles
from broker_trio.model.access.account import CLUSTER_USER
from broker_trio.model.access.policy import read_entry
from broker_trio.model.access.secret import Secret
from broker_trio.model.codes import RequestCode
from broker_trio.model.pair import MemberStatus, PairState
from broker_trio.remoting.client import RemotingClient, connect_tcp
from broker_trio.remoting.tls.connect import with_tls
from broker_trio.runtime.tls.openssl import client_context
from broker_trio.wire.access.signing import Signer
from broker_trio.wire.access.users import UserInfo, acl_of, encode_info
from broker_trio.wire.bodies import pair as pair_bodies
from broker_trio.wire.frames.command import Command
from tests import releases
from tests.hostile import asks
from tests.interop import cache
from tests.interop.clusters import START_SECONDS, ServerProcess, listens
from tests.interop.grpc.clients import no_dns
from tests.interop.grpc.site import proxy_process
from tests.ports import take_port
from tests.waiting import WAIT_S, wait_for

OURS, APACHE, PREVIOUS = "ours", "Apache 5.4.0", releases.PREVIOUS_VERSION
BROKER_NAME = "broker-a"
# Loads sign as a normal account, because neither broker looks up an administrator's rights.
USER, SECRET = "benchmark", "a-secret-of-the-benchmark"
AS_DEPLOYED = {
    "BROKER_TRIO__STORE__FLUSH_DISK_TYPE": "SYNC_FLUSH",
    "BROKER_TRIO__REPLICATION__TAKEOVER": "auto",
}
# What Apache's broker does by default, and so what a benchmark compares unless it names the modes.
AS_APACHE = {
    "BROKER_TRIO__STORE__FLUSH_DISK_TYPE": "ASYNC_FLUSH",
    "BROKER_TRIO__REPLICATION__TAKEOVER": "manual",
}
# All clients have one address here, and a wave of reconnects overlaps with the one before it.
MANY_CONNECTIONS = "[remoting]\nconnections_max = 8192\nconnections_per_address_max = 8192\n"
# By default Apache refuses the sends that wait during a short stall, which would fail a turn.
APACHE_PATIENCE = ("waitTimeMillsInSendQueue=30000", "osPageCacheBusyTimeOutMills=30000")
APACHE_PAIR = (
    ("flushDiskType=SYNC_FLUSH", "brokerRole=SYNC_MASTER", "totalReplicas=2", "inSyncReplicas=2"),
    ("flushDiskType=SYNC_FLUSH", "brokerRole=SLAVE", "brokerId=1"),
)


def environment_for(version: str) -> dict[str, str]:
    """The variables of a process of ours. It keeps its bytecode, as an installed package has."""
    return {"PYTHONDONTWRITEBYTECODE": ""} | ({} if version == __version__ else releases.ALONE)


def http_address_of(server: ServerProcess) -> str:
    host, port = server.address.split(":")
    return f"{host}:{int(port) + 2}"


class Cluster(ABC):
    """What both makes have in common. A secured cluster enforces TLS and accounts."""

    nameserver: ServerProcess
    brokers: list[ServerProcess]

    def __init__(self, directory: Path, *, is_secured: bool) -> None:
        directory.mkdir(parents=True, exist_ok=True)
        self.directory = directory
        self.proxy: ServerProcess | None = None
        self.secure = SecureFiles(directory / "secure") if is_secured else None
        if self.secure:
            self.secure.make()
            self.ca_file = self.secure.admin["ca_file"]
            self.tls = client_context(self.ca_file)
            self.secrets = {
                USER: SECRET,
                ADMIN: Path(self.secure.admin["secret_file"]).read_text().strip(),
                CLUSTER_USER: Path(self.secure.identity.secret_file).read_text().strip(),
            }

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.kill()

    @property
    def master(self) -> ServerProcess:
        """The master of the first start."""
        return self.brokers[0]

    @property
    def servers(self) -> list[ServerProcess]:
        return [self.nameserver, *self.brokers, *([self.proxy] if self.proxy else [])]

    def start(self) -> Self:
        """Return once the master has a route and acknowledges a send."""
        for server in self.servers:
            server.start()
        self._finish_start()
        wait_for(self.accepts_send, "the first acknowledged send", START_SECONDS)
        wait_for(lambda: self.has_route_to(self.master), "the route to the master", START_SECONDS)
        if self.secure:
            self._add_account()
        return self

    def start_proxy(self) -> None:
        self.proxy = self._prepare_proxy()
        self.proxy.start()

    def kill(self) -> None:
        for server in reversed(self.servers):
            server.stop(kill=True)

    def client(self, user: str = ADMIN) -> RemotingClient:
        if not self.secure:
            return RemotingClient()
        sign = Signer(user, Secret(self.secrets[user]))
        return RemotingClient(with_tls(connect_tcp, self.tls), sign=sign)

    def ask(self, server: ServerProcess, request: Command, user: str = ADMIN) -> Command:
        async def call() -> Command:
            async with self.client(user) as client:
                with trio.fail_after(WAIT_S):
                    return await client.call(server.address, request)

        return trio.run(call)

    def accepts_send(self) -> bool:
        return self.ask(self.master, asks.send("Probe")).code == 0

    def has_route_to(self, master: ServerProcess) -> bool:
        request = asks.ask(RequestCode.GET_ROUTEINFO_BY_TOPIC, topic="TBW102")
        route = bytes(self.ask(self.nameserver, request).body)
        return re.search(rf'\b0"?:"{master.address}"', route.decode()) is not None  # by its id, 0

    def _add_account(self) -> None:
        user = UserInfo(username=USER, password=SECRET, user_type="Normal")
        rights = [read_entry(each, ["Pub", "Sub", "Get"]) for each in ("Topic:*", "Group:*")]
        acl = acl_of(USER, rights)
        for request in (
            asks.ask(RequestCode.AUTH_CREATE_USER, body=encode_info(user), username=USER),
            asks.ask(RequestCode.AUTH_CREATE_ACL, body=encode_info(acl), subject=acl.subject),
        ):
            response = self.ask(self.master, request)
            assert response.code == 0, response.remark

    @abstractmethod
    def _finish_start(self) -> None:
        """Do what remains once all servers listen, until the administrator can connect."""

    @abstractmethod
    def _prepare_proxy(self) -> ServerProcess: ...


class OurCluster(Cluster):
    """Servers of ours, with the settings of `up` and the modes `AS_APACHE`.

    `settings` are environment variables of the brokers, and `sections` is TOML for brokers and
    nameserver. `module` runs in the place of `broker_trio`, for example to add instruments.
    `plan` replaces the single broker name that `is_pair` and `has_learner` describe.
    """

    def __init__(
        self,
        directory: Path,
        *,
        is_pair: bool = False,
        has_learner: bool = False,
        is_secured: bool = False,
        version: str = __version__,
        settings: Mapping[str, str] = {},
        sections: str = "",
        module: str = "broker_trio",
        plan: UpPlan | None = None,
    ) -> None:
        super().__init__(directory, is_secured=is_secured)
        self._version = version
        self.plan = plan or make_plan(
            directory, pairs=1, nameservers=1, nameserver_port=0, broker_port=0,
            single=not is_pair, replicas=3 if has_learner else 2,
            free_block=lambda _offsets, _taken: take_port(),
        )  # fmt: skip
        key, servers = secrets.token_bytes(32), []
        for each in self.plan.processes:
            each.store.mkdir(parents=True)
            each.key_link.write_bytes(key)
            text = toml_of(each, self.plan.nameservers, new=True, secure=self.secure)
            each.config.write_text(f"{text}\n{sections}")
            command = [releases.python_with(version), "-m", module, each.kind]
            command += ["--config", str(each.config)]
            variables = environment_for(version)
            if each.kind == "broker":
                variables |= AS_APACHE | dict(settings)
            servers.append(ServerProcess(command, each.address, each.directory, variables, listens))
        self.nameserver, *self.brokers = servers

    def get(self, server: ServerProcess, path: str, timeout_s: float = WAIT_S) -> str:
        """A page of a server. Raises `OSError` unless its status is 200."""
        where = {"host": http_address_of(server), "timeout": timeout_s}
        connection, headers = http.client.HTTPConnection(**where), {}
        if self.secure:
            context = ssl.create_default_context(cafile=self.ca_file)
            connection = http.client.HTTPSConnection(**where, context=context)
            account = base64.b64encode(f"{ADMIN}:{self.secrets[ADMIN]}".encode()).decode()
            headers["Authorization"] = f"Basic {account}"
        with closing(connection):
            connection.request("GET", path, headers=headers)
            response = connection.getresponse()
            if response.status != 200:
                raise OSError(f"status {response.status}")
            return response.read().decode()

    def serves(self, path: str, server: ServerProcess) -> bool:
        try:
            self.get(server, path)
        except OSError:
            return False
        return True

    def run_command(self, *words: str) -> None:
        """Run `broker-trio` against a cluster that is not secured, and require success."""
        cache.run([sys.executable, "-m", "broker_trio", *words, "-n", self.nameserver.address])

    def wait_until_in_sync(self) -> tuple[ServerProcess, ServerProcess]:
        """Wait until the slave is in sync, and any learner is ready. Return master and slave."""
        body = pair_bodies.encode(pair_bodies.Naming(broker_name=BROKER_NAME))

        def read_status(broker: ServerProcess) -> MemberStatus:
            response = self.ask(broker, asks.ask(RequestCode.PAIR_STATUS, body=body), CLUSTER_USER)
            return pair_bodies.decode(response.body, MemberStatus)

        def is_in_sync() -> bool:
            by_state = {status.state: status for status in map(read_status, self.brokers)}
            if not by_state.keys() >= {PairState.MASTER, PairState.SLAVE}:
                return False
            master = by_state[PairState.MASTER]
            return len(master.kept.established.members) == 2 and not master.learner_problem

        wait_for(is_in_sync, "a slave that is in sync")
        brokers = {read_status(broker).state: broker for broker in self.brokers}
        return brokers[PairState.MASTER], brokers[PairState.SLAVE]

    def _finish_start(self) -> None:
        # The first page imports the HTTP application, which must not count as a load's cost.
        wait_for(lambda: all(self.serves("/livez", one) for one in self.servers), "/livez")
        if len(self.brokers) > 1:
            self.wait_until_in_sync()
        if self.secure:
            trio.run(self.secure.put_admin, [self.nameserver.address])

    def _prepare_proxy(self) -> ServerProcess:
        sections = "\n".join(self.secure.toml_lines()) if self.secure else ""
        proxy = proxy_process(self.directory / "proxy", self.nameserver.address, sections)
        proxy.command[0] = releases.python_with(self._version)
        probes = {"BROKER_TRIO__HTTP__ADDRESS": http_address_of(proxy)}
        proxy.environment = environment_for(self._version) | probes
        proxy.ready = partial(self.serves, "/readyz")
        return proxy


class ApacheCluster(Cluster):
    """Apache's servers, with both of the JVM's compilers. A pair uses SYNC_FLUSH."""

    def __init__(self, directory: Path, *, is_pair: bool = False, is_secured: bool = False) -> None:
        super().__init__(directory, is_secured=is_secured)
        self._script = cache.apache(cache.PEERS_5_4)
        self._java_options = [no_dns(directory)]
        settings = ["bindAddress=127.0.0.1", "brokerIP2=127.0.0.1", *APACHE_PATIENCE]
        if self.secure:
            self._pem = self.secure.directory / "server.pem"
            self._java_options += [
                "-Dtls.enable=true", "-Dtls.server.mode=enforcing", "-Dtls.test.mode.enable=false",
                f"-Dtls.server.keyPath={self._pem}", f"-Dtls.server.certPath={self._pem}",
            ]  # fmt: skip
            admin = json.dumps({"username": ADMIN, "password": self.secrets[ADMIN]})
            settings += self._list_auth_settings("auth.{part}.provider.Local")
            settings.append(f"initAuthenticationUser={admin}")
        self.nameserver = self._prepare("namesrv", ["bindAddress=127.0.0.1"])
        roles = APACHE_PAIR if is_pair else [()]
        self.brokers = [self._prepare("broker", [*settings, *role]) for role in roles]

    def _prepare(self, kind: str, settings: Sequence[str]) -> ServerProcess:
        port = take_port()
        directory = self.directory / f"{kind}-{port}"
        nameserver = [] if kind == "namesrv" else [self.nameserver.address]
        command = [str(self._script), kind, str(port), *nameserver, str(directory), *settings]
        if kind == "broker":
            command.append(f"haListenPort={port + 1}")
        variables = {"JDK_JAVA_OPTIONS": " ".join(self._java_options)}
        return ServerProcess(command, f"127.0.0.1:{port}", directory, variables, listens)

    def _list_auth_settings(self, provider_prefix: str) -> list[str]:
        account = json.dumps({"accessKey": ADMIN, "secretKey": self.secrets[ADMIN]})
        settings = [f"innerClientAuthenticationCredentials={account}"]
        for part in ("authentication", "authorization"):
            provider = f"{provider_prefix.format(part=part)}{part.title()}MetadataProvider"
            settings.append(f"{part}Enabled=true")
            settings.append(f"{part}MetadataProvider=org.apache.rocketmq.{provider}")
        return settings

    def _finish_start(self) -> None:
        """Apache's broker creates the administrator from its settings."""

    def _prepare_proxy(self) -> ServerProcess:
        cache.fetch_for("proxy", self._script)
        settings = ["enableTopicMessageTypeCheck=false"]
        if self.secure:
            settings += self._list_auth_settings("proxy.auth.Proxy")
            settings += [
                "enableAclRpcHookForClusterMode=true", "tlsTestModeEnable=false",
                f"tlsKeyPath={self._pem}", f"tlsCertPath={self._pem}",
            ]  # fmt: skip
        # The script puts each value into a JSON string.
        proxy = self._prepare("proxy", [each.replace('"', r"\"") for each in settings])
        proxy.ready = lambda _: "startup successfully" in (proxy.directory / "out.log").read_text()
        return proxy

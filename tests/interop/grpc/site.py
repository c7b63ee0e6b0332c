"""A nameserver, a pair with automatic failover and a proxy, as processes that tests share."""

import uuid
from collections.abc import Iterator, Mapping
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any, Final

from broker_trio.cli.up.secure import SecureFiles
from broker_trio.client import blocking
from broker_trio.client.errors import ClientError
from broker_trio.model.codes import RequestCode
from broker_trio.model.pair import MemberStatus
from broker_trio.wire.bodies import pair as bodies
from tests.interop.clusters import ServerProcess, listens, ours
from tests.interop.pairs import LOOPBACK, NAME, Hosts, Pair
from tests.interop.stored import read_bodies
from tests.ports import take_port
from tests.waiting import wait_for

SECRET: Final = "the-secret-of-all-accounts"
SHOP: Final = {"user": "shop", "secret": SECRET}
ACCOUNTS: Final = [
    {
        "name": "shop",
        "secret": SECRET,
        "allow": [
            {"topic": "shop-*", "actions": ["Pub", "Sub"]},
            {"group": "shop-*", "actions": ["Sub"]},
        ],
    },
    {"name": "reader", "secret": SECRET, "allow": [{"topic": "shop-*", "actions": ["Sub"]}]},
]
SETTINGS: Final = {
    "BROKER_TRIO__REPLICATION__TAKEOVER": "auto",
    "BROKER_TRIO__TOPICS__LITE_EXPIRATION_MINUTES_MIN": "1",
    "BROKER_TRIO__TRANSACTIONS__TIMEOUT_MS": "1000",
    "BROKER_TRIO__TRANSACTIONS__CHECK_INTERVAL_MS": "1000",
    "BROKER_TRIO__TRANSACTIONS__CHECKS_MAX": "300",
}


def proxy_process(
    directory: Path, nameserver: str, sections: str = "", http: str = "", workers: int = 1
) -> ServerProcess:
    """Not yet started."""
    address = f"127.0.0.1:{take_port()}"
    directory.mkdir(parents=True)
    settings = {"listen": address, "nameservers": [nameserver], "workers": workers}
    command = ours("proxy", directory, settings, http)
    with (directory / "config.toml").open("a") as file:
        file.write(sections)
    return ServerProcess(command, address, directory, {}, listens)


class GrpcSite(Pair):
    """With `files` it enforces accounts and TLS. `access` has the options of a gRPC client."""

    def __init__(
        self,
        directory: Path,
        files: SecureFiles | None,
        stack: ExitStack,
        proxy_workers: int = 1,
        *,
        hosts: Hosts = LOOPBACK,
        settings: Mapping[str, str] = {},
    ) -> None:
        super().__init__(directory, settings={**SETTINGS, **settings}, hosts=hosts)
        self._files, self._stack = files, stack
        self.sections = "\n".join(files.toml_lines()) if files else ""
        self.start()
        stack.callback(self.stop)
        nameserver = self.nameserver.address
        proxy = proxy_process(directory / "proxy", nameserver, self.sections, workers=proxy_workers)
        self.proxy = proxy.start()
        stack.callback(self.proxy.stop, kill=True)
        self.access = {"endpoint": self.proxy.address, **({"tls": 1, **SHOP} if files else {})}

    def _nameserver(self) -> ServerProcess:
        """Accounts come before the brokers and the proxy, which then start with them."""
        server, files = super()._nameserver(), self._files
        self._stack.callback(server.stop, kill=True)
        identity = files.identity.account | {"ca_file": files.admin["ca_file"]} if files else {}
        self.mq = self._stack.enter_context(blocking.connect(server.address, **identity))
        if files:
            self.mq.wait(self.mq.client.admin.accounts.apply, ACCOUNTS)
        return server

    def status(self, server: ServerProcess) -> MemberStatus | None:
        ask, body = self.mq.client.session.calls.ask, bodies.encode(bodies.Naming(broker_name=NAME))
        try:
            response = self.mq.wait(ask, server.address, RequestCode.PAIR_STATUS, None, body)
        except ClientError:
            return None
        return bodies.decode(response.body, MemberStatus)

    def routed(self, topic: str = "TBW102") -> str:
        try:
            route = self.mq.wait(self.mq.client.session.nameservers.route, topic)
        except ClientError:
            return ""
        return route.broker_datas[0].master or ""

    def topic(self, kind: str = "NORMAL") -> str:
        """Create a topic of that message type."""
        name, topics = f"shop-{kind}-{uuid.uuid4().hex[:8]}", self.mq.client.admin.topics
        queues = {"read_queue_nums": 2, "write_queue_nums": 2}
        self.mq.wait(topics.create, name, queues, attributes=f"+message.type={kind}")
        wait_for(lambda: self.routed(name), f"the route of {name}")
        return name

    def group(self, **settings: Any) -> str:
        """A new name; without settings, its first consumer creates the group."""
        name = f"shop-{uuid.uuid4().hex[:8]}"
        if settings:
            self.mq.wait(self.mq.client.admin.groups.create, name, settings)
        return name

    def stored(self, topic: str) -> list[str]:
        """The bodies of a topic, read over remoting; none if it does not exist yet."""
        return read_bodies(self.mq, topic) if self.routed(topic) else []

    def unacknowledged(self, group: str, topic: str) -> int:
        """The messages of a topic from the group's oldest unacknowledged ones on."""
        mq, puller = self.mq, self.mq.client.pull(group)
        mq.wait(mq.client.session.routes.refresh, topic)  # the kept one may name a killed master
        return sum(
            mq.wait(puller.bounds, queue).end - (mq.wait(puller.committed, queue) or 0)
            for queue in mq.wait(puller.queues, topic)
        )

    def is_armed(self, server: ServerProcess) -> bool:
        status = self.status(server)
        return bool(status and status.failover and status.failover.peer_is_auto)

    @contextmanager
    def master_killed(self) -> Iterator[None]:
        """Kill the master. After the block it returns as the slave."""
        old, new = (self.a, self.b) if self.routed() == self.a.address else (self.b, self.a)
        wait_for(lambda: self.is_armed(old) and self.is_armed(new), "automatic failover")
        old.stop(kill=True)
        try:
            yield
        finally:
            wait_for(lambda: self.routed() == new.address, "the failover")
            old.start()
            self.wait_healthy(new)

    @contextmanager
    def proxy_restarted(self) -> Iterator[None]:
        self.proxy.restart()
        yield

"""A cluster whose two nameservers list two proxies that have fallen silent."""

from collections.abc import Iterator
from contextlib import contextmanager
from unittest import mock

from broker_trio.model.codes import RequestCode
from broker_trio.namesrv.proxies import ProxyList
from broker_trio.ops.text import now_ms
from broker_trio.testing.options import Options
from broker_trio.testing.threaded import open_threaded
from broker_trio.wire.bodies.facts import PROXY_SILENT_S
from broker_trio.wire.headers.route import ProxyHeartbeatRequestHeader
from tests.unit.cli.live import Live
from tests.unit.client.admin.cluster import Running

DEAD = "dead:8081"
OTHER = "other:8081"


class WithProxies(Live):
    def send_heartbeat(self, address: str, nameserver: int) -> None:
        name = address.partition(":")[0]
        header = ProxyHeartbeatRequestHeader(name=name, address=address, version="1")
        to = self._rocketmq.nameservers[nameserver]
        self.do(lambda one: one.calls.ask(to, RequestCode.PROXY_HEARTBEAT, header))

    def list_proxies(self, nameservers: tuple[int, ...] = (0, 1)) -> list[list[str]]:
        """The addresses that each of these nameservers lists."""

        async def fetch(cluster: Running) -> list[list[str]]:
            listed = []
            for number in nameservers:
                found = await cluster.admin.hosts.facts(self._rocketmq.nameservers[number], now_ms)
                assert found is not None
                listed.append(sorted(view.address for view in found[0].proxies))
            return listed

        return self.do(fetch)


@contextmanager
def open_with_dead_proxies() -> Iterator[WithProxies]:
    with open_threaded(Options(nameservers=2)) as rocketmq:
        cluster = WithProxies(rocketmq)
        # `jump` does not move the monotonic clock, so these heartbeats are noted as older ones.
        read_now = ProxyList._forget_silent
        with mock.patch.object(
            ProxyList, "_forget_silent", lambda listed: read_now(listed) - PROXY_SILENT_S - 1
        ):
            for nameserver in (0, 1):
                cluster.send_heartbeat(DEAD, nameserver)
                cluster.send_heartbeat(OTHER, nameserver)
        yield cluster

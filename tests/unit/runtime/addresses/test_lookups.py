"""Commands and the canary tell a failed lookup from a server that refuses or does not respond."""

import socket

import pytest
import trio
from structlog.testing import capture_logs

from broker_trio.canary.paths import NAMESERVERS
from broker_trio.canary.stats import PathStats
from broker_trio.client.routes.calls import Calls
from broker_trio.ops.doctor.cluster_facts import try_port
from broker_trio.remoting.bridge import through
from broker_trio.remoting.client import RemotingClient, Unreachable, connect_tcp
from broker_trio.runtime.addresses import lookups
from broker_trio.runtime.network import RealNetwork

each_connect = pytest.mark.parametrize("connect", [connect_tcp, through(RealNetwork())])


class FakeResolver:
    def __init__(self, state, ips=("127.0.0.1",)):
        self.state = state
        self.ips = ips
        trio.socket.set_custom_hostname_resolver(self)

    async def getaddrinfo(self, host, port, *_):
        if self.state == "hangs":
            await trio.sleep_forever()
        if self.state == "fails":
            raise socket.gaierror(socket.EAI_NONAME, "Name or service not known")
        return [(socket.AF_INET, socket.SOCK_STREAM, 0, "", (ip, port or 0)) for ip in self.ips]


async def find_cause(connect, address):
    async with RemotingClient(connect) as client:
        with pytest.raises(Unreachable) as caught:
            await Calls(client).reach(address, 60)
    return caught.value.cause


@each_connect
async def test_failed_lookup_names_the_host(connect):
    FakeResolver("fails")
    cause = "cannot resolve mq.test: Name or service not known"
    assert await find_cause(connect, "mq.test:1") == cause
    assert (await try_port(connect, 60, "HTTP", "mq.test:1")).error == cause


@each_connect
async def test_resolver_is_blamed_only_while_it_hangs(connect, autojump_clock, monkeypatch):
    monkeypatch.setattr(lookups, "HANGING_S", 0)
    resolver = FakeResolver("hangs")
    cause = "cannot resolve mq.test: the resolver does not respond"
    assert await find_cause(connect, "mq.test:1") == cause
    assert (await try_port(connect, 60, "HTTP", "mq.test:1")).error == cause
    resolver.state = "works"
    with socket.create_server(("127.0.0.1", 0)) as silent:
        address = f"mq.test:{silent.getsockname()[1]}"
        assert await find_cause(connect, address) == "no answer within 60 s"


@each_connect
async def test_every_address_of_a_name_is_tried(connect):
    resolver = FakeResolver("works", ips=["127.0.0.2"])
    with socket.create_server(("127.0.0.1", 0)) as server:
        address = f"mq.test:{server.getsockname()[1]}"
        assert await find_cause(connect, address) == "Connection refused"
        resolver.ips.append("127.0.0.1")
        assert (await try_port(connect, 60, "HTTP", address)).error == ""


def test_canary_logs_a_new_cause_of_a_path_that_still_fails():
    stats = PathStats(NAMESERVERS, interval_s=1)
    with capture_logs() as lines:
        for second, cause in enumerate(["timed out", *["cannot resolve"] * 30]):
            stats.record_probe("failed", cause, began=second, ended=second)
    assert [line["cause"] for line in lines] == ["timed out", "cannot resolve"]

"""A proxy and a canary move to another nameserver while they run, and no request fails."""

from contextlib import asynccontextmanager
from itertools import count

import pytest
import trio

from broker_trio.canary.app import CanaryApp
from broker_trio.canary.config import CanaryConfig
from broker_trio.canary.paths import NAMESERVERS
from broker_trio.model.settings.load import load
from broker_trio.proxy.app import ProxyApp
from broker_trio.proxy.config import ProxyConfig
from broker_trio.runtime.config_file import ConfigFile
from broker_trio.testing.options import read_cluster_secret
from tests.simulator.scenarios.proxy import requests
from tests.simulator.scenarios.proxy.channel import GrpcChannel, signed_by
from tests.unit.proxy.rig import OK, Caller

pytestmark = pytest.mark.medium

SECRET = "a-secret-of-some-length"
ACCOUNTS = [{"name": name, "secret": SECRET, "type": "Super"} for name in ("admin", "shop")]
PROXY = """\
listen = "0.0.0.0:8081"
allow_insecure_listen = true
http.address = ""
tls.plaintext_from = ["0.0.0.0/0"]
"""
AUTH = 'auth = { mode = "enforcing", inner_file = "inner" }\n'


class Moving:
    """A server on the host `moving`, whose file names only the first nameserver."""

    def __init__(self, mq, kind, settings=""):
        self._mq = mq
        self._settings = settings
        self.name(mq.nameservers[0])
        self.config = load(kind, self._text, {})
        self.file = ConfigFile(lambda: str.encode(self._text), {}, self.config, lambda _: [])

    def name(self, nameserver):
        self._text = f'nameservers = ["{nameserver}"]\n{self._settings}'

    async def start(self, build):
        async def main(node):
            self.app = build(node)
            await self.app.run(node.stopping)

        self._mq.machines.world.node("moving", main).start()
        await trio.sleep(4)

    async def move(self):
        self.name(self._mq.nameservers[1])
        await trio.sleep(3)


async def start_proxy(mq, nursery, settings=PROXY):
    proxy = Moving(mq, ProxyConfig, settings)
    await proxy.start(
        lambda node: ProxyApp(
            node.clock,
            node.network,
            proxy.config,
            read_file=read_cluster_secret,
            config_file=proxy.file,
        )
    )
    stream = await mq.machines.world.network.host("test").connect("moving:8081")
    channel = GrpcChannel(stream, {"x-mq-client-id": "c", **signed_by("shop", SECRET)})
    nursery.start_soon(channel.run)
    return proxy, Caller(channel)


@asynccontextmanager
async def sending(caller):
    async def send():
        for number in count():
            await caller.send(f"m{number}")
            await trio.sleep(0.25)

    async with trio.open_nursery() as nursery:
        nursery.start_soon(send)
        yield
        nursery.cancel_scope.cancel()


@pytest.mark.rocketmq(nameservers=2)
async def test_a_proxy_finds_new_topics_at_the_new_nameserver(rocketmq_simulated, nursery):
    mq = rocketmq_simulated
    await mq.create_topic("t")
    await mq.create_topic("unseen")
    proxy, caller = await start_proxy(mq, nursery)
    async with sending(caller):
        await proxy.move()
        async with mq.connect() as client:
            facts = [await client.admin.hosts.facts(one, lambda: 0) for one in mq.nameservers]
        assert [len(one.proxies) for one, _ in facts] == [0, 1]
        await mq.kill_nameserver(0)
        await trio.sleep(5)
        await caller.send("new", topic="unseen")
    assert proxy.app._masters._views.keys() == {mq.nameservers[1]}


@pytest.mark.rocketmq(nameservers=2, accounts=ACCOUNTS)
async def test_a_proxy_learns_of_a_deleted_account_at_the_new_nameserver(
    rocketmq_simulated, nursery
):
    mq = rocketmq_simulated
    await mq.create_topic("t")
    proxy, caller = await start_proxy(mq, nursery, PROXY + AUTH)
    await proxy.move()
    await mq.kill_nameserver(0)
    await caller.send("before")
    async with mq.connect(user="admin") as client:
        await client.admin.accounts.delete("shop")
    await trio.sleep(10)
    assert (await caller.status("SendMessage", requests.send("t", "after"))).code != OK


class Workers:
    """Stands in for the second worker of a proxy."""

    nameservers = None

    def list_nameservers(self):
        return {2: self.nameservers}

    def problems(self):
        return []


@pytest.mark.rocketmq(nameservers=2)
async def test_a_proxys_list_is_in_force_only_once_every_worker_has_it(rocketmq_simulated):
    old, new = ((one,) for one in rocketmq_simulated.nameservers)
    proxy = Moving(rocketmq_simulated, ProxyConfig, PROXY)
    workers = Workers()
    await proxy.start(
        lambda node: ProxyApp(
            node.clock, node.network, proxy.config, others=workers, config_file=proxy.file
        )
    )
    assert proxy.app.report_file().waiting == ""
    await proxy.move()
    lagging = (old, "worker 2 has another list of nameservers")
    for reported, expected in ((None, lagging), (old, lagging), (new, (new, ""))):
        workers.nameservers = reported
        report = proxy.app.report_file()
        assert (report.nameservers, report.waiting) == expected


@pytest.mark.rocketmq(nameservers=2)
async def test_no_probe_of_a_canary_fails_when_its_old_nameserver_goes(rocketmq_simulated):
    mq = rocketmq_simulated
    canary = Moving(mq, CanaryConfig)
    await canary.start(lambda node: CanaryApp(node.clock, node.network, canary.config, canary.file))
    await canary.move()
    await mq.kill_nameserver(0)
    before = canary.app.stats[NAMESERVERS].counts["ok"]
    await trio.sleep(15)
    assert canary.app.stats[NAMESERVERS].counts["ok"] >= before + 14
    assert {stats.counts["failed"] for stats in canary.app.stats.values()} == {0}

"""The canary in simulated clusters: which paths it finds, what it reports, and what it leaves."""

import pytest
import trio

from broker_trio.canary import paths
from broker_trio.canary.app import CanaryApp
from broker_trio.canary.config import CanaryAuth, CanaryConfig
from broker_trio.canary.paths import NAMESERVERS, ClientPath
from broker_trio.canary.probes import BrokerProbe
from broker_trio.client.admin.loss.holdings import AllHoldings
from broker_trio.client.errors import AccessRefused
from broker_trio.model.codes import RequestCode
from broker_trio.model.names import CANARY_ACCOUNT
from broker_trio.sim.world import World
from grafana.src.limits import CANARY_FAILING_S
from tests.sim.cluster.canary_account import RIGHTS, SECRET
from tests.sim.failover.relayed_pair import relayed_pair
from tests.simulated import simulated

pytestmark = pytest.mark.medium


async def start_canary(world: World, name: str = "canary", **settings) -> CanaryApp:
    apps = []

    async def main(node):
        apps.append(CanaryApp(node.clock, node.network, CanaryConfig(name=name, **settings)))
        await apps[0].run(node.stopping)

    world.node(name, main).start()
    await trio.sleep(4)
    return apps[0]


async def canary_of(mq, name: str = "canary", **settings) -> CanaryApp:
    proxies = {f"proxy-{number}": address for number, address in enumerate(mq.proxies, 1)}
    nameservers = tuple(mq.nameservers)
    return await start_canary(
        mq.machines.world, name, nameservers=nameservers, proxies=proxies, **settings
    )


def failing(app: CanaryApp, longer_than_s: float = 0.0) -> set[ClientPath]:
    return {
        ClientPath(*one.labels[:3])
        for one in app.samples()
        if one.name == "brokertrio_canary_failing_seconds" and one.value > longer_than_s
    }


@pytest.mark.rocketmq(brokers=2, proxies=2, auto_create=False)
async def test_two_canaries_probe_every_path_and_are_in_no_figures(rocketmq_simulated):
    mq = rocketmq_simulated
    for broker in ("broker-a", "broker-b"):
        mq.parts(broker).settings.auto_create_subscription_group = False
    for app in [await canary_of(mq), await canary_of(mq, "second")]:
        assert len(app.stats) == 1 + 2 + 2 * 2
        for path, stats in app.stats.items():
            assert (stats.counts["ok"] >= 2, stats.counts["failed"]) == (True, 0), path
    totals = mq.parts("broker-a").stats.totals
    proxy = mq.machines.app("proxy-1").stats
    assert totals.puts == totals.gets == proxy.messages_in == proxy.messages_out == 0
    async with mq.connect() as client:
        assert await client.admin.topics.names() == await client.admin.groups.names() == []
        held = await AllHoldings(client.session.calls, client.session.nameservers).of("broker-a")
    assert held.unread == held.unowned == held.only_here == []
    assert held.delayed == 0


@pytest.mark.slow
@pytest.mark.parametrize(
    ("ends", "expected"),
    [
        (("canary", "broker-a"), ClientPath("direct", "broker-a")),
        (("proxy-1", "broker-b"), ClientPath("proxy", "broker-b", "proxy-1")),
        (("canary", "nameserver-1"), NAMESERVERS),
    ],
)
@pytest.mark.rocketmq(brokers=2, proxies=1)
async def test_only_the_path_with_dropped_packets_fails(rocketmq_simulated, ends, expected):
    app = await canary_of(rocketmq_simulated)
    network = rocketmq_simulated.machines.world.network
    network.cut(*ends)
    await trio.sleep(CANARY_FAILING_S + 2)
    assert failing(app) == failing(app, CANARY_FAILING_S) == {expected}
    network.heal(*ends)
    await trio.sleep(8)
    assert failing(app) == set()


async def test_a_path_that_carries_only_small_messages_pages(rocketmq_simulated, monkeypatch):
    run_probe = BrokerProbe.run

    async def drop_full_packets(probe, address, body):
        if len(body) > 1_500:
            raise trio.TooSlowError
        await run_probe(probe, address, body)

    app = await canary_of(rocketmq_simulated)
    monkeypatch.setattr(BrokerProbe, "run", drop_full_packets)
    await trio.sleep(CANARY_FAILING_S + 11)
    assert failing(app, CANARY_FAILING_S) == {ClientPath("direct", "broker-a")}


@pytest.mark.rocketmq(brokers=2)
async def test_a_drained_broker_may_stop_and_another_may_not(rocketmq_simulated):
    mq = rocketmq_simulated
    app = await canary_of(mq)
    async with mq.connect() as client:
        drain = RequestCode.WIPE_WRITE_PERM_OF_BROKER
        await client.session.calls.ask(mq.nameserver, drain, {"brokerName": "broker-a"})
    await trio.sleep(3)
    await mq.stop_broker("broker-a")
    await mq.stop_broker("broker-b")
    await trio.sleep(5)
    assert failing(app) == {ClientPath("direct", "broker-b")}


async def test_it_becomes_ready_in_a_drained_cluster(rocketmq_simulated):
    mq = rocketmq_simulated
    async with mq.connect() as client:
        drain = RequestCode.WIPE_WRITE_PERM_OF_BROKER
        await client.session.calls.ask(mq.nameserver, drain, {"brokerName": "broker-a"})
    app = await canary_of(mq)
    assert list(app.stats) == [NAMESERVERS]
    assert app.check_readiness().ready


@pytest.mark.rocketmq(brokers=2)
async def test_paths_beyond_the_limit_are_counted(rocketmq_simulated, monkeypatch):
    monkeypatch.setattr(paths, "PATHS_MAX", 1)
    app = await canary_of(rocketmq_simulated)
    counts = {one.labels: one.value for one in app.samples() if one.name.endswith("_paths")}
    assert counts == {("probed",): 1, ("dropped",): 1}


@pytest.mark.rocketmq(
    proxies=1, accounts=[{"name": CANARY_ACCOUNT, "secret": SECRET, "allow": RIGHTS}]
)
async def test_its_rights_suffice_and_a_new_secret_needs_no_restart(rocketmq_simulated, tmp_path):
    file = tmp_path / "secret"
    file.write_text("the-secret-before")
    auth = CanaryAuth(mode="enforcing", secret_file=str(file))
    app = await canary_of(rocketmq_simulated, auth=auth)
    assert failing(app) == {NAMESERVERS}
    file.write_text(SECRET)
    await trio.sleep(6)
    assert [stats.result for stats in app.stats.values()] == ["ok"] * 3
    await rocketmq_simulated.create_topic("orders")
    async with rocketmq_simulated.connect(user=CANARY_ACCOUNT, secret=SECRET) as client:
        with pytest.raises(AccessRefused):
            await client.send("orders", b"no")


@pytest.mark.slow
@simulated(1)
async def test_a_balancer_that_drops_only_clients_is_named(world: World):
    pair = await relayed_pair(world)
    app = await start_canary(
        world, nameservers=tuple(f"{one}:9876" for one in pair.nameserver_names)
    )
    assert [stats.result for stats in app.stats.values()] == ["ok"] * 3
    pair.blocked = ("canary",)  # Open connections go on, as behind a security group.
    await trio.sleep(CANARY_FAILING_S + 11)
    assert [path.kind for path in failing(app, CANARY_FAILING_S)] == ["pair_address"]


@pytest.mark.slow
@pytest.mark.parametrize("is_planned", [True, False])
@simulated(1)
async def test_a_change_of_master_is_too_short_for_a_page(world: World, is_planned: bool):
    pair = await relayed_pair(world)
    app = await start_canary(
        world, nameservers=tuple(f"{one}:9876" for one in pair.nameserver_names)
    )
    if is_planned:
        with trio.fail_after(10):  # The old master waits until no client uses it.
            await world.nodes["a"].stop()
    else:
        world.nodes["a"].kill(power=True)
    for _ in range(20):
        await trio.sleep(1)
        assert failing(app, 15) == set()
    assert failing(app) == set()
    assert world.network.host("b").ip + ":10911" in [stats.address for stats in app.stats.values()]

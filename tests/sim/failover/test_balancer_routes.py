"""Routes show a pair's load balancer only while it works, and `doctor` tries it."""

import pytest
import trio

from broker_trio.broker.address.balancer import CHECK_VALID_S, REACHED_VALID_S
from broker_trio.ops.doctor.pairs import JAVA
from broker_trio.sim.world import World
from tests.sim.auto_pair import send_of
from tests.sim.failover.balanced_pair import ADDRESS, header_of
from tests.sim.failover.relayed_pair import NOTICED_S, RelayedPair, relayed_pair
from tests.simulated import simulated
from tests.simulator import tls
from tests.simulator.scenarios.access.secured import ADMIN, FIRST_CA, SecuredCluster, signer_of


@pytest.mark.medium
@simulated(1)
async def test_routes_and_doctor_show_the_balancer_only_while_it_checks(world: World):
    pair = await relayed_pair(world)
    findings = await pair.doctor()
    assert await pair.is_advertised()
    assert (findings["balancer"].level, findings[JAVA].level) == ("ok", "ok")
    pair.is_checking = False
    await trio.sleep(CHECK_VALID_S)
    pair.apps["a"].check_master("10.7.0.1:1")  # not the balancer
    await trio.sleep(NOTICED_S)
    findings = await pair.doctor()
    assert not await pair.is_advertised()
    assert findings["balancer"].level == "warn"
    assert "up to 30 s" in findings[JAVA].text


@pytest.mark.slow
@pytest.mark.parametrize(
    "mistake",
    [
        {"target": "{master}:10915"},
        {"target": "{master}:10911"},
        {"target": "{master}:10913"},
        {"target": "b:10914"},
        {"sends_header": False},
        {"sends_header": False, "has_hairpin": False},
        {"blocked": ("a", "b", "operator")},
    ],
    ids=str,
)
@simulated(1)
async def test_balancer_whose_connections_fail_is_withheld_until_it_is_fixed(world: World, mistake):
    pair = await relayed_pair(world, **mistake)
    finding = (await pair.doctor())["balancer"]
    assert not await pair.is_advertised()
    assert finding.level == "warn"
    assert "routes omit" in finding.text
    assert "target port" in finding.advice
    for name in mistake:
        delattr(pair, name)
    await trio.sleep(NOTICED_S)
    assert await pair.is_advertised()


@pytest.mark.slow
@pytest.mark.parametrize("has_hairpin", [True, False])
@simulated(1)
async def test_old_connections_do_not_hide_that_new_ones_fail(world: World, has_hairpin: bool):
    pair = await relayed_pair(world, has_hairpin=has_hairpin)
    old = await pair.forward("a", header_of("10.7.0.1"))
    assert await pair.is_advertised()
    pair.sends_header = False
    for _ in range(5):
        await old.ask(send_of(0))
        await trio.sleep((REACHED_VALID_S + NOTICED_S) / 5)
    assert not await pair.is_advertised()


@pytest.mark.slow
@simulated(1)
async def test_master_that_cannot_reach_itself_keeps_the_address_over_a_switchover(world: World):
    pair = await relayed_pair(world, has_hairpin=False)
    await pair.switch("a", "b")
    for _ in range(int(REACHED_VALID_S + NOTICED_S)):
        await trio.sleep(1)
        assert await pair.is_advertised()


@pytest.mark.slow
@simulated(1)
async def test_clients_keep_a_balancer_that_the_replicas_cannot_reach(world: World):
    """So it is after an upgrade from a release that sent no probes."""
    pair = await relayed_pair(world, blocked=("a", "b"))
    assert "probe: false" in (await pair.doctor())["balancer"].advice
    connection = await pair.forward("a", header_of("10.7.0.1"))
    await connection.ask(send_of(0))
    for _ in range(2):
        await connection.ask(send_of(0))
        await trio.sleep(30)
        assert await pair.is_advertised()


@pytest.mark.slow
@pytest.mark.parametrize(
    ("attributes", "level"),
    [({"probe": False, "sends_header": False}, "fail"), ({"blocked": ("operator",)}, "warn")],
)
@simulated(1)
async def test_doctor_reports_an_advertised_balancer_that_fails_for_it(world, attributes, level):
    pair = await relayed_pair(world, **attributes)
    findings = await pair.doctor()
    assert await pair.is_advertised()
    assert findings["balancer"].level == level
    assert "a request from here failed" in findings["balancer"].text
    assert JAVA not in findings


@pytest.mark.slow
@pytest.mark.parametrize("has_hairpin", [True, False])
@simulated(1)
async def test_probes_pass_enforced_tls_and_accounts(world: World, has_hairpin: bool):
    pair = RelayedPair(world)
    pair.has_hairpin = has_hairpin
    secured = SecuredCluster(pair)
    secured.client_sign = signer_of(ADMIN)
    for name in "ab":
        names = [name, world.network.host(name).ip, "balancer"]
        secured.files[name]["certificate"] = tls.certificate(FIRST_CA, names)
    await pair.start()
    assert pair.apps["a"].parts.pairing.replica.status().pair_address == ADDRESS
    assert secured.access("a").audit.denials() == []

"""With three replicas, damage is repaired from whichever has a good copy."""

from itertools import permutations

import pytest
import trio

from broker_trio.sim.time import until
from tests.sim.damage.damage_steps import on_rig
from tests.simulator.cluster.damage import SCRUB_S, DamageKind
from tests.simulator.scenarios.damage.hosts import BROKER
from tests.simulator.scenarios.mixed.steps import GROUPS

pytestmark = pytest.mark.medium

MASTER, SLAVE, LEARNER = range(3)
TOPICS = "config/topics.json"


def report_of(rig, host):
    return rig.cluster.parts(host).store.integrity.report()


def has_lost(rig, host):
    return any(finding.outcome == "lost" for finding in report_of(rig, host).findings)


@pytest.mark.parametrize("role", [MASTER, SLAVE, LEARNER])
@on_rig(has_learner=True)
async def test_only_good_copy_repairs_the_two_others(rig, role):
    await rig.send(8)
    hosts = rig.cluster.order_hosts(BROKER)
    del hosts[role]
    for host in hosts:
        rig.flip_bit(host, 3)
    await rig.wait_for_repairs()
    assert not any(has_lost(rig, host) for host in rig.hosts.names)
    await rig.check_delivery(GROUPS[0])


@pytest.mark.parametrize("role", [MASTER, SLAVE, LEARNER])
@on_rig(has_learner=True)
async def test_nothing_is_given_up_while_the_good_copy_is_away(rig, role):
    await rig.send(8)
    hosts = rig.cluster.order_hosts(BROKER)
    await rig.hosts.stop(hosts.pop(role))
    for host in hosts:
        rig.flip_bit(host, 3)
    await trio.sleep(3 * SCRUB_S)
    for host in hosts:
        assert not has_lost(rig, host)
        assert "does not respond" in report_of(rig, host).damaged[0].obstacle
    await rig.wait_for_repairs()
    await rig.check_delivery(GROUPS[0])


@on_rig(has_learner=True)
async def test_message_that_all_three_have_damaged_is_given_up(rig):
    await rig.send(8)
    for host in rig.hosts.names:
        rig.flip_bit(host, 3)
    await rig.wait_for_repairs(lost=[3])
    assert await until(lambda: has_lost(rig, rig.master), 3 * SCRUB_S)
    assert await rig.check_delivery(GROUPS[0], lost=[3]) == {3}


@pytest.mark.parametrize(("damaged", "away"), list(permutations(range(3), 2)))
@on_rig(has_learner=True)
async def test_one_replica_that_is_away_delays_no_repair(rig, damaged, away):
    await rig.send(8)
    hosts = rig.cluster.order_hosts(BROKER)
    await rig.hosts.stop(hosts[away], how="power")
    rig.flip_bit(hosts[damaged], 3)

    def is_repaired():
        return [one.outcome for one in report_of(rig, hosts[damaged]).findings] == ["repaired"]

    assert await until(is_repaired, 3 * SCRUB_S)


@on_rig(has_learner=True)
async def test_start_does_not_take_the_outdated_table_of_a_learner(rig):
    first, second, third = rig.hosts.names
    await rig.send(4)
    await rig.hosts.stop(second)  # It is the first replica's `replication.peer`.
    await trio.sleep(5)
    await rig.client.admin.topics.create("newer", {})
    await rig.hosts.stop(first, third, how="kill")
    for path in (TOPICS, f"{TOPICS}.bak"):
        rig.damage(first, path, DamageKind.DELETE)
    rig.cluster.world.network.cut(second, third)
    rig.hosts.start()
    assert await until(lambda: rig.cluster.is_serving(first), 60)
    assert rig.cluster.parts(first).topics.get("newer") is not None
    rig.cluster.world.network.heal_all()

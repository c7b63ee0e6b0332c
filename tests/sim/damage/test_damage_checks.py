"""Tests that the checks of the damage scenarios pass without damage, and that each can fail."""

from functools import partial

import msgspec
import pytest

from broker_trio.sim.simulate import simulate
from tests.sim.damage.damage_steps import on_rig
from tests.simulator.checkers.verdict import Violation
from tests.simulator.cluster.damage import DamageKind, FileDamage
from tests.simulator.scenarios.catalogue import silence
from tests.simulator.scenarios.damage import files
from tests.simulator.scenarios.damage.pair import damage_pair
from tests.simulator.scenarios.damage.single import damage_single

pytestmark = pytest.mark.slow


@pytest.mark.parametrize("scenario", [damage_pair, damage_single])
def test_scenario_passes_without_damage(scenario):
    with silence():
        passed = simulate(0, partial(scenario, damages_max=0)).value
    assert passed.delivered >= 2 * passed.stored > 0


@on_rig()
async def test_comparisons_see_damage_that_the_page_cache_hides(rig):
    await rig.send(8)
    master, slave = rig.hosts.nodes
    records = rig.written.records
    table = "config/topics.json"
    queue = rig.list_files(slave.name, "consumequeue/orders/0/")[0]
    rig.flip_bit(slave.name, 3, "properties", hidden=True)
    rig.damage(slave.name, queue, DamageKind.BIT, 39, hidden=True)
    name_at = slave.disk.peek_device(table).index(b"orders")
    rig.damage(slave.name, table, DamageKind.BIT, name_at, hidden=True)
    assert "no good copy of message 3" in next(files.compare_records(slave, records))
    assert "wrong unit at 20" in next(files.compare_units(slave, records, file_units=32))
    assert "differ in commitlog/" in next(files.compare_logs(master, slave, from_offset=0))
    assert "nrders" in next(files.compare_table([master, slave], table, expected={}))


@on_rig(is_pair=False)
async def test_changed_or_missing_delivery_is_a_violation(rig):
    await rig.send(4)
    await rig.check_delivery("billing")
    last = rig.groups.received["billing"][-1]
    last.record = msgspec.structs.replace(last.record, flag=1)
    with pytest.raises(Violation, match=r"I50: billing got message \d .* changed"):
        await rig.check_delivery("billing")
    rig.groups.received["billing"].pop()
    with pytest.raises(Violation, match="I50: billing missed 1 "):
        await rig.check_delivery("billing")


@on_rig(is_pair=False)
async def test_neighbouring_records_count_as_different_places(rig):
    await rig.send(4)
    record = rig.written.records[1]
    first_byte = FileDamage(
        rig.master, rig.list_files(rig.master)[0], DamageKind.BIT, record.offset
    )
    assert rig.written.share_record(first_byte, first_byte._replace(position=record.end - 1))
    assert not rig.written.share_record(first_byte, first_byte._replace(position=record.end))


def test_exit_of_a_broker_is_a_violation_that_lists_the_damages():
    @on_rig(is_pair=False)
    async def fail_a_write(rig):
        await rig.send(1)
        rig.flip_bit(rig.master, 0)
        rig.hosts.nodes[0].disk.faults.fail("write", path="commitlog")
        await rig.send(1)

    expected = r"I52: .* StoreFailed.*\n.* s, running: broker-a0:commitlog/0+: flipped bit at \d+"
    with pytest.raises(Violation, match=expected):
        fail_a_write()

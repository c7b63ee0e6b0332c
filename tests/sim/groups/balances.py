"""Reads the balance of a group."""

from msgspec.structs import replace

from broker_trio.ops.views.overview import group_rows
from broker_trio.wire.balance import Balance
from tests.sim.admin_calls import asking
from tests.sim.clients import TOPIC, client
from tests.simulator.cluster.cluster import SMALL, SimCluster

EXPIRING = replace(SMALL, retention_hours=0, delete_when_hours=tuple(range(24)))


async def balance(cluster: SimCluster, topic: str = TOPIC) -> Balance:
    async with client(cluster, "operator") as mq:
        balances = (await mq.admin.offsets.lag("g")).balances
        listed = await group_rows(asking(mq))
    found = balances[topic]
    assert found.stored == sum(found.counts().values())
    # The list of groups counts the lag without computing whole balances.
    (row,) = (row for row in listed.rows if row.name == "g")
    assert row.lag == sum(one.lag for one in balances.values())
    assert row.retrying == sum(one.retry_leases for one in balances.values())
    return found


async def exact(cluster: SimCluster, topic: str = TOPIC) -> dict[str, int]:
    """The states that have messages, with skips by cause. No figure may be an estimate."""
    found = await balance(cluster, topic)
    assert set() == found.estimates()
    states = {state: count for state, count in found.counts().items() if state != "skipped"}
    return {name: count for name, count in {**states, **found.skipped}.items() if count}

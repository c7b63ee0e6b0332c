"""`status` judges every group with lag, however many there are, and only by what it observed."""

import pytest
import trio

from broker_trio.broker.admin.overview import OverviewAdmin
from broker_trio.ops.status import groups
from tests.sim.admin_calls import create, reading
from tests.sim.clients import TOPIC, client, numbered, send
from tests.sim.status.asked_status import status_of
from tests.simulated import simulated

pytestmark = pytest.mark.medium

STUCK_S = 45  # the limit, and the broker's time to notice a message


def list_causes(status):
    return {one.name: one.cause for one in status.groups}


def list_gaps(status):
    return [one.text for one in status.concerns if one.kind == "unobserved"]


@simulated(1)
async def test_group_beyond_the_diagnosed_ones_has_the_cause_of_its_diagnosis(cluster, monkeypatch):
    await create(cluster)
    await send(cluster, ["a"])
    async with client(cluster, "worker") as mq:
        for name in ("gone", "paused"):
            await mq.admin.groups.create(name, {})
            cluster.parts("b0").offsets.commit(name, TOPIC, 0, 0)
        await mq.admin.groups.pause("paused")
        async with mq.subscribe(TOPIC, group="rejects", start="first") as got:
            (await anext(got)).reject("it cannot be billed")
            await trio.sleep(20)
            diagnosed = await status_of(cluster)
            monkeypatch.setattr(groups, "EXPLAINED_MAX", 0)
            monkeypatch.setattr(groups, "GROUPS_MAX", 0)
            listed = await status_of(cluster)
    expected = {"gone": "nobody_online", "paused": "paused", "rejects": "dead_letters"}
    assert list_causes(listed) == list_causes(diagnosed) == expected
    assert list_gaps(listed) == []


@simulated(2)
async def test_only_a_group_that_keeps_up_passes_without_a_diagnosis(cluster, monkeypatch):
    """The stuck group has a small lag and a high rate, as if its other queues advanced."""
    await create(cluster)
    await create(cluster, topic="slow")
    await reading(cluster, "c1", group="busy", handle_s=3)
    await reading(cluster, "c2", group="stuck", topic="slow", handle_s=800)
    await send(cluster, ["m"], "slow")
    await trio.sleep(STUCK_S)
    await send(cluster, numbered(20))
    cluster.parts("b0").stats.groups["slow@stuck"].gets += 1_000
    await trio.sleep(11)
    await send(cluster, numbered(2))

    monkeypatch.setattr(groups, "GROUPS_MAX", 1)
    status = await status_of(cluster)
    assert (list_causes(status), list_gaps(status)) == ({"stuck": "stuck_member"}, [])

    monkeypatch.setattr(groups, "GROUPS_MAX", 0)
    (gap,) = list_gaps(await status_of(cluster))
    assert "1 with lag or dead letters were not diagnosed" in gap

    def row_without_stalls(*arguments, make_row=OverviewAdmin._group_row):
        row = make_row(*arguments)
        row.stalled_s = None
        return row

    monkeypatch.setattr(OverviewAdmin, "_group_row", row_without_stalls)
    (gap,) = list_gaps(await status_of(cluster))
    assert "2 with lag or dead letters were not diagnosed" in gap

"""The script in the runbook DivergentTailCut extracts each message that a replica has truncated."""

import re
import sys
import textwrap

import pytest

from tests.interop.runbooks import text_of
from tests.sim.replication.replication_rig import IDS, burst, pair
from tests.sim.store.store_workload import ASYNC
from tests.simulated import simulated

pytestmark = pytest.mark.medium


async def save_tail(world, count):
    """Return the file of a master that comes back after a failover, and the messages in it."""
    rig, master, slave = await pair(world, ASYNC, least=1)
    burst(rig, "a", 1, 5)
    await rig.wait_caught_up()
    world.network.cut("a", "b")
    lost = burst(rig, "a", 2, count)
    await master.store.wait_flushed(master.store.log.max_offset)
    rig.kill("a")
    await slave.role.own(slave.replication, (IDS["a"], IDS["b"]), 1)
    world.network.heal_all()
    old = await rig.up("a")
    old.role.promise(slave.role.epoch)
    await rig.wait_caught_up(follower="a", leader="b")
    disk = world.nodes["a"].disk
    [name] = disk.list("divergent")
    return disk.read(f"divergent/{name}"), rig.journal.sent[-lost:]


@simulated(1)
async def test_script_writes_every_body_of_a_tail_that_spans_segments(world, tmp_path, monkeypatch):
    tail, sent = await save_tail(world, count=60)
    assert len(tail) > ASYNC.commit_log_segment_bytes, "the tail has no padding"
    (tmp_path / "tail.log").write_bytes(tail)
    [script] = re.findall(r"(?s)```python\n(.*?) *```", text_of("DivergentTailCut"))
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(sys, "argv", ["tail.py", "tail.log"])
    exec(textwrap.dedent(script), {})
    bodies = {int(path.stem): path.read_bytes() for path in tmp_path.glob("*.body")}
    assert bodies == {one.at.physical_offset: one.draft.body for one in sent}

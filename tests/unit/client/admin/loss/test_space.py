"""`cluster free` plans whole segments that no replica keeps, and reports what really went."""

from types import SimpleNamespace

import pytest
import trio

from broker_trio.client.admin.loss.space import CannotFree, FreedReplica, SpaceFreer
from broker_trio.model.codes import RequestCode, ResponseCode
from broker_trio.model.deletion import Deletion
from broker_trio.wire.bodies.coding.codec import decode_body, encode_body
from broker_trio.wire.frames.command import Command, Serialize
from broker_trio.wire.retention import FreeingPlan, FreeingRequest, RetentionHold


class Replica:
    """Deletes a segment of 100 bytes between two polls, but none from `limit` on."""

    code = ResponseCode.SUCCESS
    step = 100
    deletion = Deletion()

    def __init__(self, begin=100, **keeps):
        self.begin = self.goal = begin
        self.keeps, self.limit = {"store": 950, **keeps}, 10**6


class Pair:
    def __init__(self, **replicas):
        self._replicas = replicas
        self.freer = SpaceFreer(self, self)

    async def replicas(self):
        return [SimpleNamespace(broker_name="b", address=name) for name in self._replicas]

    async def ask(self, address, code, _header, *, body, **_):
        one = self._replicas[address]
        if code == RequestCode.FREE_SPACE:
            asked = decode_body(body(Serialize.JSON), Serialize.JSON, FreeingRequest)
            one.goal = min(asked.up_to, one.limit)
        elif one.begin < one.goal:
            one.begin += one.step
        plan = FreeingPlan(
            is_master=address == "master",
            is_freeing=one.begin < one.goal,
            log_begin=one.begin,
            segment_bytes=100,
            deletion=one.deletion,
            used_ratio=0.5,
            keeps=[RetentionHold(cause, offset, cause) for cause, offset in one.keeps.items()],
        )
        return Command(one.code, body=encode_body(plan, Serialize.JSON))


@pytest.mark.parametrize(
    ("wanted", "up_to", "kept_by"),
    [
        ({}, 500, "backup"),
        ({"ignored": ["backup"]}, 700, "group"),
        ({"size_bytes": 101}, 300, None),
        ({"size_bytes": 400}, 500, None),
        ({"size_bytes": 401}, 500, "backup"),
        ({"end": 499}, 400, None),
        ({"end": 500}, 500, "backup"),
    ],
)
async def test_plan_heeds_the_master_and_the_backups_of_a_slave(wanted, up_to, kept_by):
    pair = Pair(master=Replica(group=750), slave=Replica(400, backup=550, pending=400))
    plan = await pair.freer.plan("b", **wanted)
    assert (plan.up_to, plan.kept_by and plan.kept_by.cause) == (up_to, kept_by)
    assert plan.bytes == {"master": up_to - 100, "slave": max(0, up_to - 400)}


async def test_slave_that_cannot_report_its_backups_keeps_everything():
    slave = Replica()
    slave.code = ResponseCode.REQUEST_CODE_NOT_SUPPORTED
    plan = await Pair(master=Replica(), slave=slave).freer.plan("b")
    assert (plan.bytes, plan.kept_by.cause) == ({"master": 0}, "slave")


async def test_nothing_is_planned_without_a_master():
    with pytest.raises(CannotFree, match="not a master"):
        await Pair(slave=Replica()).freer.plan("b")


async def test_nothing_is_planned_without_a_count_of_the_loss():
    master = Replica()
    master.deletion = None
    with pytest.raises(CannotFree, match="did not count"):
        await Pair(master=master).freer.plan("b")


async def test_each_replica_reports_what_it_freed_and_why_not_more(autojump_clock):
    held, late, apache, failing = Replica(pending=250), Replica(pending=400), Replica(), Replica()
    pair = Pair(master=Replica(group=400), failing=failing, held=held, late=late, apache=apache)
    held.limit, late.limit, apache.code = 200, 100, ResponseCode.REQUEST_CODE_NOT_SUPPORTED
    plan, progress = await pair.freer.plan("b", ignored=["slave"]), []
    failing.code = apache.code
    freed = await pair.freer.free(plan, lambda *step: progress.append(step))
    assert progress == [("master", 100), ("master", 200)]
    assert freed["master"] == FreedReplica(bytes=300, used_ratio=0.5)
    assert freed["held"] == FreedReplica(bytes=100, used_ratio=0.5, problem="pending")
    for name, cause in (("late", "master"), ("apache", "Apache"), ("failing", "Apache")):
        assert (freed[name].bytes, cause in freed[name].problem) == (0, True)


async def test_wait_ends_after_a_minute_only_without_progress(autojump_clock):
    master = Replica(store=20_000)
    master.goal, master.step = 13_000, 0
    freer = Pair(master=master).freer
    with pytest.raises(CannotFree, match="no progress"), trio.fail_after(99):
        await freer.plan("b")
    assert trio.current_time() == 60.5
    master.step = 100
    assert (await freer.plan("b")).bytes == {"master": 7_000}

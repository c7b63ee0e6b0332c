"""A change of the tables has two copies only once the other member has saved it."""

import errno
from unittest.mock import AsyncMock, Mock

import pytest
import trio
from structlog.testing import capture_logs

from broker_trio.broker.pair.markers import ReceivedMarkers, SentMarkers
from broker_trio.model.errors import Refused, RemoteProtocolError
from broker_trio.model.pair import NO_EPOCH
from broker_trio.wire.replication import TableMarker
from tests.unit.broker.pair.master_role import MasterRole


@pytest.fixture(autouse=True)
def polls_that_add_up_exactly(monkeypatch):
    monkeypatch.setattr("broker_trio.broker.pair.markers.POLL_S", 0.25)


class Master:
    """`slave` is "silent" or "absent"."""

    def __init__(self, slave="silent", **role):
        self.role = MasterRole()
        vars(self.role).update(role)
        self.markers = SentMarkers(self.role, self.role.followers, self.role.clock, 3.0)
        if slave != "absent":
            self.slave = self.role.receive_ack(0, 0)

    async def save(self, number, after_s=0.0, follower=None):
        await trio.sleep(after_s)
        self.markers.note_saved(follower or self.slave, TableMarker(number=number, log_end=0))

    async def change(self):
        """Return the outcome of a change, and how long it took."""
        began = trio.current_time()
        try:
            with trio.fail_after(9):
                has_copies = await self.markers.wait(self.markers.request(), 0)
            outcome = "confirmed" if has_copies else "one copy"
        except Refused:
            outcome = "refused"
        return outcome, trio.current_time() - began


@pytest.mark.parametrize(
    ("options", "flag", "outcome", "seconds"),
    [
        ({}, "", "one copy", 2),
        ({"min_copies": 1}, "", "confirmed", 0),
        ({"min_copies": 1, "has_lease": False}, "", "refused", 4),
        ({"is_master": False}, "", "refused", 2),
        ({"established": NO_EPOCH}, "", "one copy", 4),
        ({}, "expects_degrade", "one copy", 4),
        ({}, "may_be_replaced", "refused", 2),
    ],
)
async def test_change_that_no_slave_saves(autojump_clock, options, flag, outcome, seconds):
    master = Master(**options)
    if flag:
        setattr(master.markers, flag, True)
    await trio.sleep(10)
    assert await master.change() == (outcome, seconds)
    assert master.markers.saved_by_slave == 0


@pytest.mark.parametrize(("slave", "seconds"), [("absent", 0), ("silent", 2)])
async def test_only_the_first_change_waits_for_an_absent_slave(autojump_clock, slave, seconds):
    master = Master(slave)
    await trio.sleep(10)
    assert await master.change() == ("one copy", 2)
    assert await master.change() == ("one copy", seconds)
    assert master.markers.is_change_waiting()


async def test_change_is_confirmed_the_moment_that_its_marker_returns(autojump_clock, nursery):
    master, hurry = Master(), Mock()
    master.markers.on_request.append(hurry)
    assert master.markers.request() == 1
    nursery.start_soon(master.save, 1, 0.01)
    nursery.start_soon(master.save, 2, 0.02)
    assert await master.change() == ("confirmed", 0.02)
    assert (master.markers.saved_by_slave, hurry.call_count) == (2, 2)
    with pytest.raises(RemoteProtocolError):
        await master.save(3)


async def test_finished_change_does_not_wait_again_when_the_slave_leaves(autojump_clock):
    master = Master()
    master.markers.request()
    assert master.markers.is_change_waiting()
    await master.save(1)
    master.role.followers.table.clear()
    assert not master.markers.is_change_waiting()
    assert master.markers.saved_by_slave == 0


async def test_degrading_ends_the_wait_of_a_change():
    master = Master()
    master.markers.request()
    master.role.min_copies = 1
    assert not master.markers.is_change_waiting()


async def test_stepping_down_fails_a_waiting_change_at_once(autojump_clock, nursery):
    master = Master()

    async def change_roles():
        for leads in (True, False):
            await trio.sleep(0.01)
            master.role.leads = leads
            master.markers.role_changed()

    nursery.start_soon(change_roles)
    assert await master.change() == ("refused", 0.02)
    assert (master.markers.is_change_waiting(), master.markers.step_downs) == (False, 1)


async def test_stall_counts_from_the_last_progress_of_the_other_member(autojump_clock):
    master = Master("absent")
    markers = master.markers
    markers.request()
    markers.request()
    assert markers.stalled_s(10) == 0
    await trio.sleep(1)
    master.slave = master.role.receive_ack(0, 0)
    master.slave.saved_marker = 0
    await master.save(2, 1, master.role.receive_ack(0, 0, replica_id=3))
    assert markers.stalled_s(10) == 9
    await master.save(1, 1)
    assert markers.stalled_s(10) == 7
    await master.save(2)
    assert markers.stalled_s(10) == 0


@pytest.mark.parametrize("min_copies", [1, 2])
async def test_switchover_waits_a_second_for_unsaved_changes(autojump_clock, nursery, min_copies):
    master = Master(min_copies=min_copies)
    master.markers.request()
    with pytest.raises(Refused, match="has not saved"):
        await master.markers.drain()
    nursery.start_soon(master.save, 1, 0.5)
    await master.markers.drain()
    assert trio.current_time() == 1.5


async def test_switchover_does_not_wait_without_a_marker_to_wait_for(autojump_clock):
    for master in (Master(), Master("absent", min_copies=1)):
        await master.markers.drain()
    assert trio.current_time() == 0


async def test_slave_returns_a_marker_only_after_its_log_and_its_save(autojump_clock, nursery):
    full = OSError(errno.ENOSPC, "full")
    saver, returned = Mock(save=AsyncMock(side_effect=[full, full, None, None])), []
    markers = ReceivedMarkers(saver, lambda marker: returned.append(marker.number))
    markers.ahead += [TableMarker(number=n, log_end=10 * n) for n in (1, 2, 3)]
    nursery.start_soon(markers.run)
    with capture_logs() as logs:
        for log_end, expected in ((9, []), (20, []), (29, [2]), (30, [2, 3])):
            markers.release(log_end)
            await trio.sleep(1.5)
            assert returned == expected
    assert [call.args for call in saver.save.await_args_list] == [(20,)] * 3 + [(30,)]
    assert [line["event"] for line in logs] == ["replication.tables_not_saved"]

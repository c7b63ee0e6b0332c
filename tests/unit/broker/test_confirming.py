"""A change succeeds only once it is saved, and its response says which copy it lacks."""

import errno
from types import SimpleNamespace
from unittest.mock import AsyncMock, Mock

import pytest
import trio
from structlog.testing import capture_logs

from broker_trio.broker.confirming import ChangeConfirmer
from broker_trio.broker.groups.new_starts import NewStarts
from broker_trio.model.codes import CHANGE_WARNINGS, NOT_SAVED_FIELD, ONE_COPY_FIELD, ResponseCode
from broker_trio.model.errors import Refused
from broker_trio.remoting.dispatch import Response
from broker_trio.sim.clock import ManualClock


class Rig:
    def __init__(self, *, is_paired=True, has_copy=True, is_master=True, leads=True):
        self.markers = Mock(step_downs=4, saved_by_slave=6, request=lambda: 7)
        self.markers.wait = AsyncMock(return_value=has_copy)
        self.saver = Mock(save=AsyncMock())
        self.offsets = Mock(new_starts=NewStarts())
        self.confirmer = ChangeConfirmer(
            store=SimpleNamespace(log=SimpleNamespace(max_offset=99)),
            role=SimpleNamespace(
                markers=self.markers if is_paired else None,
                is_master=lambda: is_master,
                leads=leads,
            ),
            saver=self.saver,
            offsets=self.offsets,
            clock=ManualClock(),
        )


@pytest.mark.parametrize(
    ("role", "is_one_copy"),
    [
        ({"is_paired": False}, False),
        ({"is_master": False}, False),
        ({"leads": False}, False),
        ({"has_copy": False}, True),
        ({"is_master": False, "leads": False}, True),
    ],
)
async def test_response_warns_exactly_if_the_other_replica_lacks_the_change(role, is_one_copy):
    rig = Rig(**role)
    handler = AsyncMock(return_value=Response(remark="done", ext={"own": "1"}))
    with capture_logs() as logs:
        response = await rig.confirmer.respond_when_confirmed(handler)()
    rig.saver.save.assert_awaited_once_with(99)
    assert response.ext == {"own": "1"} | ({ONE_COPY_FIELD: "true"} if is_one_copy else {})
    assert response.remark == "done" + f"; {CHANGE_WARNINGS[ONE_COPY_FIELD]}" * is_one_copy
    assert len(logs) == is_one_copy


async def test_failed_request_is_not_confirmed():
    rig, failure = Rig(), Response(ResponseCode.SYSTEM_ERROR)
    assert await rig.confirmer.respond_when_confirmed(failure)() is failure
    rig.saver.save.assert_not_called()


async def test_full_disk_fails_a_change_but_stops_no_consumer():
    rig = Rig()
    rig.saver.save.side_effect = OSError(errno.ENOSPC, "full")
    with pytest.raises(Refused, match="not on disk yet"):
        await rig.confirmer.respond_when_confirmed(Response())()
    with capture_logs() as logs:
        response = await rig.confirmer.respond_when_confirmed(Response(), is_start=True)()
    assert (response.code, response.ext) == (0, {NOT_SAVED_FIELD: "true"})
    assert [line["event"] for line in logs] == ["group.start_not_confirmed"]
    await rig.confirmer.confirm_starts()


@pytest.mark.parametrize("is_paired", [False, True])
async def test_pair_forgets_deleted_offsets_only_as_far_as_the_slave_has_saved(is_paired):
    rig = Rig(is_paired=is_paired)
    await rig.confirmer.confirm(4, is_start=False)
    noted = "deleted.note_markers" if is_paired else "deleted.note_all_saved"
    assert [name for name, *_ in rig.offsets.method_calls] == [noted, "forget_old_deletions"]


async def test_start_of_a_group_is_retried_until_it_is_confirmed(autojump_clock, nursery):
    rig = Rig()
    rig.markers.wait.side_effect = [Refused(ResponseCode.SERVICE_NOT_AVAILABLE, "paused"), True]
    await nursery.start(rig.confirmer.run)
    rig.saver.reserve_space.assert_called_once()
    rig.offsets.new_starts.add("T@G")
    with capture_logs() as logs:
        await trio.sleep(0.9)
    assert [line["reason"] for line in logs] == ["paused"]
    assert [rig.confirmer.is_start_waiting(group, "T") for group in "GH"] == [True, False]
    await trio.sleep(0.2)
    assert not rig.confirmer.is_start_waiting("G", "T")

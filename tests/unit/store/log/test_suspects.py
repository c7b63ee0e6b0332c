"""A reader that meets damage while the list of suspect ranges is full."""

import pytest
import trio

from broker_trio.model.errors import Refused
from broker_trio.store.log.suspects import REQUEST_WAIT_S, SuspectRange, Suspects, repair_wait_s


@pytest.fixture
def crowded(monkeypatch):
    monkeypatch.setattr("broker_trio.store.log.suspects.SUSPECTS_MAX", 2)
    suspects = Suspects("store")
    suspects.is_served = True
    for begin in (0, 10):
        suspects.add(SuspectRange(begin, begin + 10, "a bad checksum"))
    return suspects


async def test_request_is_refused_before_its_client_gives_up(crowded, autojump_clock):
    repair_wait_s.set(REQUEST_WAIT_S)
    with trio.fail_after(REQUEST_WAIT_S), pytest.raises(Refused, match="offset 50, and 2 other"):
        await crowded.wait(50, 60, "a bad checksum")


async def test_own_task_waits_for_room_and_then_for_the_repair(crowded, autojump_clock, nursery):
    async def repair():
        await trio.sleep(30)
        crowded.table.clear()
        await trio.sleep(30)
        crowded.table[50, 60].decided.set()

    nursery.start_soon(repair)
    assert await crowded.wait(50, 60, "a bad checksum")
    assert trio.current_time() == 60

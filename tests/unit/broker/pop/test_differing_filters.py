"""In a group with a filter wait, no pop passes a message that another member's filter selects."""

from contextlib import asynccontextmanager

import pytest
import trio

from broker_trio.model.group import FILTER_WAIT, SubscriptionGroupConfig
from tests.unit.broker.pop.rig import opened, seen


@asynccontextmanager
async def with_members(*tags):
    """The group has a member for red and one for blue, and then gets messages with these tags."""
    async with opened() as rig:
        rig.parts.groups.put(SubscriptionGroupConfig("G", attributes={FILTER_WAIT: "120"}))
        for tag in ("red", "blue"):
            assert await rig.pop(exp=tag) == []
        for tag in tags:
            rig.put(TAGS=tag)
        yield rig


@pytest.mark.parametrize("tags", [("red", "noise", "blue", "red"), ("red", "blue", "noise", "red")])
async def test_pop_stops_before_the_message_of_another_member(autojump_clock, tags):
    async with with_members(*tags) as rig:
        for tag, offsets in (
            ("blue", []),
            ("red", [0]),
            ("red", []),
            ("blue", [tags.index("blue")]),
        ):
            assert seen(await rig.pop(exp=tag)) == [(offset, 1) for offset in offsets]
        assert seen(await rig.pop(exp="red")) == [(3, 1)]


async def test_redelivery_goes_to_the_member_that_selects_it(autojump_clock):
    async with with_members("red", "blue") as rig:
        for tag in ("red", "blue"):
            await rig.pop(exp=tag, invisible=1)
        await trio.sleep(2)
        for tag, expected in (("blue", []), ("blue", []), ("red", [(0, 2)]), ("blue", [(1, 2)])):
            assert seen(await rig.pop(exp=tag)) == expected
        assert rig.state.table.count == 2


async def test_pop_that_takes_the_obstacle_wakes_the_other_member(autojump_clock):
    async def pop_red_later():
        await trio.sleep(1)
        await rig.pop(exp="red")

    async with with_members("red", "blue") as rig, trio.open_nursery() as nursery:
        nursery.start_soon(pop_red_later)
        with trio.fail_after(1.1):
            assert seen(await rig.pop(exp="blue", poll=9)) == [(1, 1)]

"""Tests that the tasks of an `AddressList` follow its addresses."""

import trio
from trio.testing import wait_all_tasks_blocked

from broker_trio.runtime.address_list import AddressList


async def test_only_the_tasks_of_changed_addresses_start_and_stop(nursery):
    events = []

    async def work(address):
        events.append(f"start {address}")
        await trio.sleep_forever()

    async def leave(address):
        await trio.lowlevel.checkpoint()
        events.append(f"leave {address}")

    addresses = AddressList(["a", "b"])
    nursery.start_soon(addresses.run_for_each, work, leave)
    for listed, expected in (
        ("ab", ["start a", "start b"]),
        ("cb", ["leave a", "start c"]),
        ("", ["leave b", "leave c"]),
        ("a", ["start a"]),
    ):
        addresses.replace(listed)
        await wait_all_tasks_blocked()
        assert sorted(events) == expected
        events.clear()

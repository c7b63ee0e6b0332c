"""The reservations of a proxy's client last while it is named, and are cut short after a crash."""

import random
from types import SimpleNamespace

import pytest
import trio
from msgspec.structs import replace

from broker_trio.broker.consume.sessions import CLIENT_ID_MAX
from broker_trio.broker.pop import proxies
from broker_trio.broker.pop.proxies import HELD_MS
from broker_trio.model.codes import RequestCode, ResponseCode
from broker_trio.model.group import SubscriptionGroupConfig
from broker_trio.sim.disk import SimDisk
from broker_trio.wire.pop.bodies import NO_PART, ProxyClient, ProxyClients
from tests.unit.broker.fakes import SMALL, FakeSession
from tests.unit.broker.pop.rig import opened, seen


def client(client_id="c", group="G", address="10.1.1.1:7", **fields):
    return ProxyClient(client_id, address, 0, group, **fields)


async def name(rig, *clients, **fields):
    body = ProxyClients(list(clients), **fields)
    return (await rig.call(RequestCode.PROXY_CLIENTS, None, body)).code


def list_seconds_left(rig):
    table = rig.state.table
    reservations = table.find("T@G", 0).reservations_from(0)
    return [round((reservation.due_ms - table.now_ms()) / 1_000) for reservation in reservations]


async def test_reservation_gets_its_hours_once_its_own_proxy_names_the_holder_later(autojump_clock):
    async with opened() as rig:
        rig.put()
        await rig.pop(holder="c")
        await trio.sleep(20)
        await name(rig, client())
        await trio.sleep(14.9)
        await name(rig, client())
        assert list_seconds_left(rig) == [25]
        await trio.sleep(0.2)
        await name(rig, client())
        assert list_seconds_left(rig) == [HELD_MS // 1_000 - 35]


async def test_client_that_moves_to_another_part_keeps_its_reservations(autojump_clock):
    async with opened() as rig:
        rig.put()
        await rig.pop(holder="c")
        for clients, part in (([client()], 0), ([client()], 1), ([], 0)):
            await name(rig, *clients, part=part)
        await trio.sleep(20)
        assert (await rig.pop(), rig.parts.sessions.channels) == ([], 1)
        await name(rig, part=1)
        assert seen(await rig.pop(poll=12)) == [(0, 2)]
        assert rig.state.table.events["released"] == 1


async def test_restarted_client_gives_up_only_the_reservations_of_its_group(autojump_clock):
    async with opened() as rig:
        rig.put(3)
        await rig.pop(2, holder="c")
        await rig.pop(1, holder="d")
        await rig.pop(holder="c", consumer_group="H")
        assert await name(rig, part=NO_PART, restarted=[client(), client("unknown")]) == 0
        assert (seen(await rig.pop()), await rig.pop(consumer_group="H")) == ([(0, 2), (1, 2)], [])
        assert rig.state.table.events["released"] == 2


async def test_producer_leaves_its_topics_when_it_is_no_longer_named(autojump_clock):
    async with opened() as rig:
        await name(rig, client(group=None, topics=["T", "U"]), client("bad", group="a b"))
        await name(rig, client(group=None, topics=["U"]))
        channels = rig.parts.sessions.producer_channels
        assert [len(channels(topic)) for topic in "TU"] == [0, 1]


LONG = "x" * CLIENT_ID_MAX


@pytest.mark.parametrize(
    ("clients", "restarted", "code"),
    [
        ([client(), client()], [], 0),
        ([client(), client()], [client()], 29),
        ([client(topics=["a", "b", "c"])], [], 0),
        ([client(topics=["a", "b", "c"]), client()], [], 29),
        ([client(LONG)], [], 0),
        ([client(LONG + "x")], [], 29),
        ([client(group=LONG + "x")], [], 29),
        ([client(address=LONG + "x")], [], 29),
        ([], [client(topics=[LONG + "x"])], 29),
    ],
)
async def test_part_has_limits(autojump_clock, monkeypatch, clients, restarted, code):
    monkeypatch.setattr(proxies, "PROXY_CLIENTS_MAX", 2)
    monkeypatch.setattr(proxies, "MEMBERS_MAX", 4)
    async with opened() as rig:
        assert await name(rig, *clients, restarted=restarted) == code


async def test_parts_of_all_proxies_have_one_limit(autojump_clock, monkeypatch):
    monkeypatch.setattr(proxies, "PARTS_MAX", 2)
    async with opened() as rig:
        first = rig.session
        assert [await name(rig, part=part) for part in (0, 1, 1)] == [0, 0, 0]
        rig.session = FakeSession()
        assert await name(rig) == ResponseCode.SYSTEM_BUSY
        rig.parts.closed(first)
        assert await name(rig) == 0


async def hold_for_hours(rig, *, is_ordered):
    """Two messages are with a proxy's client, and a third with a plain one."""
    rig.parts.groups.put(SubscriptionGroupConfig("G", consume_message_orderly=is_ordered))
    await rig.parts.persister.persist_all()
    rig.put(3)
    await trio.sleep(1)
    popped = await rig.pop(2, holder="c")
    await rig.pop(invisible=536, attempt_id="a")
    for _ in range(2):
        await trio.sleep(18)
        await name(rig, client())
    await trio.sleep(0.2)
    return popped


@pytest.mark.parametrize(
    ("flush", "is_ordered", "seconds"),
    [("SYNC_FLUSH", True, 60), ("ASYNC_FLUSH", True, 5), ("ASYNC_FLUSH", False, 60)],
)
async def test_crash_cuts_a_holders_reservations_and_that_costs_no_attempt(
    autojump_clock, flush, is_ordered, seconds
):
    disk, store = SimDisk(random.Random(1)), replace(SMALL, flush_disk_type=flush)
    async with opened(disk, store=store) as rig:
        await hold_for_hours(rig, is_ordered=is_ordered)
    async with opened(disk, store=store) as rig:
        assert list_seconds_left(rig) == [seconds, seconds, 500]
        await trio.sleep(seconds if seconds < 30 else 29)
        assert seen(await rig.pop(poll=2.5)) == [(0, 1), (1, 1)]


async def test_ack_shows_that_a_doubted_batch_has_arrived(autojump_clock):
    disk = SimDisk(random.Random(1))
    async with opened(disk) as rig:
        popped = await hold_for_hours(rig, is_ordered=True)
    async with opened(disk) as rig:
        await trio.sleep(4)
        await rig.ack(popped[0])
        assert list_seconds_left(rig) == [5, 496]


@pytest.mark.parametrize(
    ("by_switchover", "is_confirmed", "mode", "seconds"),
    [
        (True, True, "sync", HELD_MS // 1_000 - 36),
        (False, True, "sync", 60),
        (False, False, "sync", 5),
        (False, True, "async", 5),
    ],
)
async def test_new_master_cuts_a_holders_reservations_unless_its_start_was_planned(
    autojump_clock, by_switchover, is_confirmed, mode, seconds
):
    async with opened() as rig:
        await hold_for_hours(rig, is_ordered=True)
        config, role = rig.broker.config, rig.parts.role
        rig.state._config = replace(config, replication=replace(config.replication, mode=mode))
        role.pair = SimpleNamespace(began_by_switchover=by_switchover)
        role.is_master = lambda: False
        role.changed(leads=False)
        await trio.sleep(0.01)
        assert (rig.state.table.count, rig.state.journal.leads) == (3, False)
        if not is_confirmed:
            rig.state.journal._follower.restart()
        role.is_master = lambda: True
        role.changed(leads=True)
        await trio.sleep(0.01)
        assert list_seconds_left(rig) == [seconds, seconds, 500]


@pytest.mark.parametrize("loses_the_role", [False, True])
async def test_only_the_first_term_after_a_clean_stop_keeps_a_holders_reservations(
    autojump_clock, loses_the_role
):
    disk = SimDisk(random.Random(1))
    async with opened(disk) as rig:
        await hold_for_hours(rig, is_ordered=False)
    async with opened(disk, services=()) as rig:
        rig.broker.store.recovered = SimpleNamespace(clean=True)
        await rig.broker.nursery.start(rig.parts.pop.run)
        if loses_the_role:  # Its table no longer matches the log, and is read again.
            rig.state.journal._follower.restart()
            rig.state.journal.check_soon()
        await trio.sleep(0.01)
        assert list_seconds_left(rig)[0] == (60 if loses_the_role else 3 * 3_600 - 36)


async def test_second_failover_trusts_the_grants_of_the_term_between(autojump_clock):
    async with opened() as rig:
        config, role = rig.broker.config, rig.parts.role
        rig.state._config = replace(config, replication=replace(config.replication, mode="sync"))
        for is_master in (False, True, False, True):
            role.is_master = lambda is_master=is_master: is_master
            role.changed(leads=is_master)
            await trio.sleep(0.01)
            if is_master and not rig.state.table.count:
                await hold_for_hours(rig, is_ordered=True)
        assert list_seconds_left(rig)[0] == 60

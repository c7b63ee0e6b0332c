"""A broker with thousands of topics registers: others are served meanwhile, and order is kept."""

import pytest
import trio

from broker_trio.model.codes import RequestCode
from broker_trio.model.errors import Refused
from broker_trio.namesrv.routes.intake import SLICE
from broker_trio.remoting.dispatch import Response, await_later
from broker_trio.runtime.slices import at_once
from broker_trio.wire.bodies.register import PART
from tests.unit.namesrv.fakes import MASTER, Nameserver, register_body, register_ext
from tests.unit.namesrv.routes.registrations import registration

REGISTER, ROUTE = RequestCode.REGISTER_BROKER, RequestCode.GET_ROUTEINFO_BY_TOPIC
TOPICS = [f"orders-of-region-{number}" for number in range(4 * SLICE)]


def route_of(server: Nameserver, topic: str) -> int:
    return server.ask(ROUTE, {"topic": topic}, session=2).code


async def test_others_are_served_while_a_long_registration_is_read(
    nursery: trio.Nursery, server: Nameserver
) -> None:
    """Routes are answered in between, and a broker's topics appear all in one step."""
    later = server.start(REGISTER, register_ext(), register_body(*TOPICS))
    assert not isinstance(later, Response)
    seen: list[tuple[int, int]] = []

    async def ask_for_routes() -> None:
        while True:
            seen.append((route_of(server, TOPICS[0]), route_of(server, TOPICS[-1])))
            await trio.lowlevel.checkpoint()

    nursery.start_soon(ask_for_routes)
    assert (await await_later(later)).code == 0
    assert seen.count((17, 17)) >= len(TOPICS) // SLICE
    assert set(seen) <= {(17, 17), (0, 0)}
    assert route_of(server, TOPICS[0]) == 0


async def test_unregister_after_a_long_registration_wins(server: Nameserver) -> None:
    """A 104 behind a long 103 on one connection counts after it, also where it is begun first."""
    registering = server.start(REGISTER, register_ext(), register_body(*TOPICS))
    leaving = server.start(RequestCode.UNREGISTER_BROKER, register_ext())
    async with trio.open_nursery() as nursery:
        for later in (leaving, registering):
            assert not isinstance(later, Response)
            nursery.start_soon(await_later, later)
            await trio.lowlevel.checkpoint()
    assert server.app.table.brokers == {}
    assert server.register().code == 0  # and at once again


async def test_a_connection_that_ends_meanwhile_registers_nothing(server: Nameserver) -> None:
    """Its task is cancelled with it, and no broker stays that nobody speaks for."""
    later = server.start(REGISTER, register_ext(), register_body(*TOPICS))
    assert not isinstance(later, Response)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(await_later, later)
        await trio.lowlevel.checkpoint()
        nursery.cancel_scope.cancel()
    server.app.turns.closed(1)
    assert (server.app.table.brokers, server.app.table.topics.names()) == ({}, [])
    assert server.register().code == 0


async def test_each_part_has_its_own_slices(nursery: trio.Nursery) -> None:
    """Reading, checking and putting them into the table: no step does two of these."""
    server, steps = Nameserver(), 0
    later = server.start(REGISTER, register_ext(), register_body(*TOPICS))

    async def count() -> None:
        nonlocal steps
        while True:
            await trio.lowlevel.checkpoint()
            steps += 1

    nursery.start_soon(count)
    assert not isinstance(later, Response)
    await await_later(later)
    assert steps >= 2 * len(TOPICS) // PART


def test_topic_deleted_during_a_registration_comes_back() -> None:
    """A registration that was read before a change counts after it, with all of its topics."""
    table = Nameserver().app.table
    new = registration("A", "B", "C")
    table.register(new, 0.0)
    prepared = at_once(table.prepare(new, [new.topics]))
    table.delete_topic("B")
    table.take(prepared, 1.0)
    assert table.topics.names() == ["A", "B", "C"]


def test_a_wipe_has_slices_of_so_many_topics() -> None:
    """And is true for all of them in the end."""
    table = Nameserver().app.table
    table.register(registration(*TOPICS), 0.0)
    assert len(list(table.wipe_write_perm("broker-a"))) == len(TOPICS) // SLICE
    assert {queue.perm for topic in TOPICS for queue in table.topics.queues_of(topic)} == {4}


def test_topic_registered_during_a_wipe_is_wiped_too() -> None:
    """The operator's command holds for all topics when it is answered."""
    table = Nameserver().app.table
    table.register(registration(*TOPICS), 0.0)
    wipe = table.wipe_write_perm("broker-a")
    next(wipe)
    table.register(registration("late", "more", version=registration().data_version.next(9)), 1.0)
    assert at_once(wipe) == len(TOPICS) + 2
    assert table.topics.queues_of("late")[0].perm == 4


def test_only_the_master_of_a_pair_adds_a_topic() -> None:
    """217 from a replica that the pair's record does not name is refused; a tool names none."""
    table = Nameserver().app.table
    table.register(registration(addr=MASTER), 0.0)
    queues = table.topics.queues_of("T1")
    table.master_of = lambda _name: "new-master"
    with pytest.raises(Refused, match="old-master is not the master"):
        table.register_topic("U", queues, "old-master")
    assert "U" not in table.topics
    table.register_topic("U", queues, "new-master")
    table.register_topic("V", queues)
    assert {"U", "V"} <= set(table.topics.names())

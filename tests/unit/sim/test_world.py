"""Tests how the nodes of a simulated world start, stop and crash."""

import pytest
import trio

from broker_trio.model.errors import StoreFailed
from broker_trio.sim.disk_faults import Dead
from broker_trio.sim.simulate import simulate
from broker_trio.sim.world import Node, World
from tests.simulated import simulated


async def append_forever(node: Node) -> None:
    file = node.disk.open("log", create=True)
    await node.disk.sync_directory("")
    while True:
        file.write_at(file.size(), b"record")
        await file.flush()


@simulated(1)
async def test_killed_process_cannot_reach_disk_or_network(world: World) -> None:
    """A killed server's finally blocks run, and reach neither its disk nor its network."""
    tried: list[str] = []

    async def program(node: Node) -> None:
        stream = await node.network.connect("peer:1")
        try:
            await trio.sleep_forever()
        finally:
            for goodbye in (
                lambda: node.disk.replace("clean", b""),
                lambda: stream.send_all(b"goodbye"),
            ):
                with pytest.raises(Dead), trio.CancelScope(shield=True):
                    await goodbye()
                tried.append("dead")
            node.disk.open("clean", create=True)

    listener = await world.network.host("peer").listen("peer:1")
    node = world.node("a", program)
    node.start()
    stream = await listener.accept()
    await trio.sleep(1)
    node.kill()
    await node.stopped()
    with pytest.raises(trio.BrokenResourceError):
        await stream.receive_some()
    node.disk.restart()
    assert node.disk.list("") == []
    assert tried == ["dead", "dead"]


@simulated(1)
async def test_restart_keeps_flushed_data(world: World) -> None:
    """A server started again after a power loss finds a prefix that covers all it flushed."""
    node = world.node("a", append_forever)
    node.start()
    await trio.sleep(1)
    durable = len(node.disk.durable("log") or b"")
    await node.restart(power=True)
    assert node.starts == 2
    assert len(node.disk.read("log")) >= durable
    assert durable > 0


@simulated(1)
async def test_armed_operation_kills_the_entire_process(world: World) -> None:
    """Power off at the k-th disk operation kills the node's network and tasks as well."""
    node = world.node("a", append_forever)
    node.start()
    node.disk.faults.power_off_at(20)
    await node.stopped()
    with pytest.raises(Dead):
        await node.network.listen("a:1")
    assert node.disk.faults.operations == 20


@simulated(1)
async def test_a_clean_stop_is_asked_for(world: World) -> None:
    """`stop` sets the server's event and waits; nothing is cancelled."""
    notes: list[str] = []

    async def program(node: Node) -> None:
        await node.stopping.wait()
        await node.disk.replace("clean", b"yes")
        notes.append("clean")

    node = world.node("a", program)
    node.start()
    await node.stop()
    assert not node.running
    node.start()
    assert node.disk.read("clean") == b"yes"
    assert notes == ["clean"]


async def fail_the_store(node: Node) -> None:
    await trio.sleep(1)
    raise StoreFailed("fsync: EIO")


@simulated(1)
async def test_tolerated_crashes_end_only_their_node(world: World) -> None:
    """A crash that the scenario expects is kept on the node, which can start again."""
    node = world.node("a", fail_the_store, tolerates=(StoreFailed,))
    node.start()
    await node.stopped()
    assert isinstance(node.crash, StoreFailed)
    await node.restart()
    assert node.crash is None


def test_other_crashes_fail_the_run() -> None:
    """An exception that nobody expects ends the simulation, and is what the caller sees."""

    async def scenario(world: World) -> None:
        world.node("a", fail_the_store).start()
        await trio.sleep(10)

    with pytest.raises(StoreFailed, match="EIO"):
        simulate(1, scenario)


def test_purposes_draw_apart() -> None:
    """Drawing more for one purpose changes nothing for another."""

    async def scenario(world: World) -> tuple[float, float]:
        faults, again = world.rng("faults"), world.rng("faults")
        world.rng("load").random()
        return faults.random(), again.random()

    first, second = simulate(1, scenario).value
    assert first == second
    assert simulate(2, scenario).value[0] != first


@simulated(1)
async def test_all_machines_can_lose_power_at_once(world: World) -> None:
    """A total power loss ends every node, and power may also go where nothing runs."""
    nodes = [world.node(name, append_forever) for name in "ab"]
    for node in nodes:
        node.start()
    await trio.sleep(1)
    nodes[0].kill()
    world.power_loss()
    assert [node.alive for node in nodes] == [False, False]
    assert [each.where for each in world.struck if each.what == "power off"] == ["a", "b"]
    for node in nodes:
        await node.stopped()
        node.start()
    survived = [node.disk.open("log").size() for node in nodes]
    assert all(size > 0 for size in survived), "what was flushed is still there"
    await trio.sleep(1)
    for node, size in zip(nodes, survived, strict=True):
        assert node.alive
        assert node.disk.open("log").size() > size, f"{node.name} appends again"

"""Classic replication on simulated machines: our slave follows our own classic master.

The real Apache stands in tests/interop/test_migrate.py; here faults come from a seed.
"""

import pytest
import trio
from structlog.testing import capture_logs

from broker_trio.broker.apache.follower import STATE_PATH
from broker_trio.broker.apache.slave import ClassicSlave
from broker_trio.broker.config import BrokerConfig, ClassicSection, check
from broker_trio.broker.pair.stream.refusals import RefusedPeerError
from broker_trio.broker.timers import apache_files
from broker_trio.broker.timers.progress import DoneBefore
from broker_trio.client.admin.pairs.plans import plan_classic
from broker_trio.client.admin.pairs.view import PairView
from broker_trio.model.apache_promotion import loss, safety_checks
from broker_trio.model.errors import Refused
from broker_trio.model.pair import Risk
from broker_trio.model.topic import TopicConfig
from broker_trio.sim.simulate import simulate
from broker_trio.sim.world import Node, World
from broker_trio.store.config import StoreConfig
from broker_trio.store.store import Draft
from broker_trio.wire import classic_ha as wire
from tests.sim.apache.classic_pair import started
from tests.sim.servers import FOLLOW, TOPIC, ClassicServers
from tests.simulated import simulated
from tests.simulator.cluster.cluster import SMALL, SYNC
from tests.simulator.cluster.pair_closing import bytes_of

pytestmark = pytest.mark.medium


@pytest.mark.parametrize("store", [SMALL, SYNC], ids=["async", "sync"])
@pytest.mark.parametrize("sent", [0, 60])
@simulated(1)
async def test_slave_copies_the_entire_log_and_the_tables(
    world: World, store: StoreConfig, sent: int
) -> None:
    """This holds over many segments, and for a slave that starts late."""
    servers = await started(world, store, sent=sent)
    await servers.send(40)
    await servers.wait_caught_up()
    a, b = servers.parts("a"), servers.parts("b")
    assert b.store.log.min_offset == 0
    assert len(b.store.log.segments.all) > 2
    await trio.sleep(2.5)
    assert b.topics.table.keys() == a.topics.table.keys()
    assert b.topics.get(TOPIC) == a.topics.get(TOPIC)
    for queue in range(8):
        ends = [one.store.queues.max_offset(TOPIC, queue) for one in (a, b)]
        assert ends[0] == ends[1]


@simulated(9)
async def test_an_idle_link_stays(world: World) -> None:
    """Two minutes without a message, in which signs of life alone keep both ends.

    As Apache's, the peer speaks 5 s after its own last word.
    """
    servers = await started(world, sent=5)
    await servers.wait_caught_up()
    stream = await world.network.host("apache").connect("a:10912")
    heard = 0
    for _ in range(12):
        await stream.send_all(wire.encode_report(servers.parts("a").store.log.max_offset))
        with trio.move_on_after(wire.HEARTBEAT_S):
            while True:
                heard += len(await stream.receive_some(100))
    assert heard >= 11 * wire.HEAD_BYTES
    await trio.aclose_forcefully(stream)
    await trio.sleep(60)
    assert servers.follower.slave.watch.sessions == 1


@simulated(2)
async def test_offsets_follow_and_those_committed_here_are_not_turned_back(world: World) -> None:
    servers = await started(world, sent=10)
    a, b = servers.parts("a"), servers.parts("b")
    a.offsets.commit("g", TOPIC, 0, 7)
    a.offsets.commit("g", TOPIC, 1, 3)
    await trio.sleep(3)
    assert b.offsets.queues("g", TOPIC) == {0: 7, 1: 3}
    world.network.cut("a", "b")
    b.offsets.commit("g", TOPIC, 1, 9)  # a consumer that moved to the slave
    await trio.sleep(3)
    world.network.heal("a", "b")
    await trio.sleep(30)
    assert b.offsets.queues("g", TOPIC) == {0: 7, 1: 9}
    a.offsets.commit("g", TOPIC, 1, 12)
    await trio.sleep(3)
    a.offsets.commit("g", TOPIC, 1, 2)  # a reset: the master's word counts again
    await trio.sleep(3)
    assert b.offsets.queues("g", TOPIC) == {0: 7, 1: 2}


@simulated(3)
async def test_a_slave_refuses_sends_and_a_promotion_beside_its_master(world: World) -> None:
    servers = await started(world, sent=10)
    await servers.wait_caught_up()
    with pytest.raises(Refused, match="promote") as refused:
        servers.parts("b").admission.admit(None, 1, 1)
    assert refused.value.code == 16
    with pytest.raises(Refused, match="is still running"):
        await servers.follower.promote(accept_loss=False)
    assert servers.follower.slave.watch.following
    await trio.sleep(3)
    shown = {one.name: one.value for one in servers.apps["b"]._samples()}
    assert shown["brokertrio_master"] == shown["brokertrio_replication_lag_bytes"] == 0
    assert shown["brokertrio_replication_source_connected"] == 1
    assert shown["brokertrio_replication_sends_refused_total"] >= 1
    assert shown["brokertrio_replication_lag_seconds"] == 0
    servers.world.nodes["a"].kill()
    await trio.sleep(20)
    shown = {one.name: one.value for one in servers.apps["b"]._samples()}
    assert shown["brokertrio_replication_source_connected"] == 0
    assert not [name for name in shown if "replication_lag" in name]  # nobody knows


@simulated(4)
async def test_a_promoted_slave_takes_writes_and_stays_promoted(world: World) -> None:
    """Also after a power loss, with the same settings."""
    servers = await started(world, sent=10)
    servers.parts("a").offsets.commit("g", TOPIC, 0, 1)
    await servers.wait_caught_up()
    await trio.sleep(5)
    end = servers.parts("b").store.log.max_offset
    await world.nodes["a"].stop()
    await trio.sleep(3)
    follower = servers.follower
    status = follower.status()
    assert status.classic is not None
    assert all(check.ok for check in safety_checks(status, status.classic)), status
    assert loss(status, status.classic).startswith("nothing")
    await follower.promote(accept_loss=False)
    await follower.promote(accept_loss=False)  # again: nothing is left to do
    assert follower.status().state == "owner"
    assert servers.parts("b").offsets.queues("g", TOPIC) == {0: 1}
    receipts = await servers.send(10)
    assert {one.status for one in receipts} == {"SUCCESS"}
    store = servers.parts("b").store
    assert sum(store.queues.max_offset(TOPIC, queue) for queue in range(8)) == 20
    assert store.log.max_offset > end
    world.nodes["b"].kill(power=True)
    await servers.up("b")
    assert servers.follower.is_master
    assert {one.status for one in await servers.send(5)} == {"SUCCESS"}


async def diverged(world: World) -> None:
    """`a` loses its unflushed tail, which `b` has, and writes something else there."""
    servers = await started(world, sent=10)
    await servers.wait_caught_up()
    servers.parts("b").timers.adopt(apache_files.checkpoint_of(DoneBefore(1, 0, 1)), 0)
    await trio.sleep(2)
    assert world.nodes["b"].disk.exists(apache_files.CHECKPOINT_PATH)
    lost = 0
    with trio.fail_after(300):
        while lost <= 0:  # a tail may survive, or not be with `b` yet
            await servers.send(3)
            copied = servers.parts("b").store.log.max_offset
            world.nodes["a"].kill(power=True)
            await servers.up("a")
            lost = copied - servers.parts("a").store.log.max_offset
            await trio.sleep(1)
    await servers.send(30)
    await servers.wait_caught_up()
    watch = servers.follower.slave.watch
    assert servers.parts("b").store.log.max_offset > copied
    total = sum(servers.parts("b").store.queues.max_offset(TOPIC, queue) for queue in range(8))
    assert total == sum(
        servers.parts("a").store.queues.max_offset(TOPIC, queue) for queue in range(8)
    )
    assert watch.cuts == len(world.nodes["b"].disk.list("divergent")) > 0
    assert not world.nodes["b"].disk.exists(apache_files.CHECKPOINT_PATH)


@pytest.mark.parametrize("seed", range(8))
def test_a_master_that_lost_its_tail_is_found_out(seed: int) -> None:
    simulate(seed, diverged)


@simulated(4)
async def test_delay_offsets_are_taken_only_while_the_logs_agree(world: World, monkeypatch) -> None:
    """Otherwise they could count deliveries that this log will never have."""
    servers = await started(world, sent=5)
    await servers.wait_caught_up()
    taken = []
    monkeypatch.setattr(
        servers.parts("b").schedule, "adopt", lambda *reported: taken.append(reported)
    )

    async def differs(_slave, _data):
        raise RefusedPeerError("log", "the logs differ")

    with monkeypatch.context() as patch:
        patch.setattr(ClassicSlave, "_compare", differs)
        await servers.end("a")
        await trio.sleep(1)
        taken.clear()
        await servers.up("a")
        await trio.sleep(20)
        assert servers.follower.slave.watch.tables_at > trio.current_time() - 10
        assert taken == []
    await trio.sleep(20)
    assert [end for _, end in taken][:1] == [servers.parts("b").store.log.max_offset]


@pytest.mark.parametrize("seed", range(4))
def test_a_slave_comes_back_from_anything(seed: int) -> None:
    """Killed, without power, cut off: the log is a copy afterwards."""

    async def main(world: World) -> None:
        servers = await started(world, SMALL if seed % 2 else SYNC, sent=5)
        for power in (True, False):
            await servers.send(15)
            world.nodes["b"].kill(power=power)
            await servers.send(10)
            await servers.up("b")
            world.network.cut("a", "b")
            await servers.send(5)
            await trio.sleep(25)
            world.network.heal("a", "b")
        await servers.wait_caught_up()

    simulate(seed, main)


@simulated(5)
async def test_a_log_that_was_not_made_by_following_is_never_cut(world: World) -> None:
    """`b` was a master of its own: it is compared, and left alone."""
    servers = ClassicServers(world)
    servers.classic["b"] = ClassicSection()
    await servers.up("ns0", "b")
    await servers.send(5)
    own = servers.parts("b").store.log.max_offset
    await world.nodes["b"].stop()
    servers.classic["b"] = FOLLOW
    await servers.up("a")
    await servers.send(20)
    await servers.up("b")
    await trio.sleep(10)
    assert servers.parts("b").store.log.max_offset == own
    assert "right data directory" in servers.follower.status().classic.problem
    assert not world.nodes["b"].disk.exists(STATE_PATH)
    with pytest.raises(Refused):
        await servers.follower.promote(accept_loss=False)


@simulated(6)
async def test_apache_s_slave_is_refused_while_lite_topics_exist(world: World) -> None:
    """It would get their messages without the groups' offsets."""
    servers = ClassicServers(world)
    await servers.up("ns0", "a")
    parts = servers.parts("a")
    parts.topics.put(TopicConfig("chats", attributes={"message.type": "LITE"}))
    await parts.store.lite.load("chats", ["ada"])
    draft = Draft("chats", 0, b"hello", b"", 0, 0, 1, bytes(8), 0)
    parts.store.lite_writer.append(parts.admission.admit(None, 1, 5), draft, "ada")
    parts.store.write_out()
    await trio.sleep(1)
    with capture_logs() as lines:
        await servers.up("b")
        await trio.sleep(10)
    assert servers.parts("b").store.log.max_offset == 0
    assert any("has 1 lite topics" in line.get("text", "") for line in lines)


@simulated(6)
async def test_reports_beyond_the_log_are_refused_and_acknowledge_nothing(world: World) -> None:
    servers = await started(world, sent=5)
    await servers.wait_caught_up()
    for data in (wire.encode_report(1 << 40), b"\xff" * 8, wire.encode_report(1 << 62) * 3):
        stream = await world.network.host("mallory").connect("a:10912")
        await stream.send_all(data)
        with trio.fail_after(5):
            assert await stream.receive_some(1) == b""
        await trio.aclose_forcefully(stream)
    servers.parts("a").admission.admit(None, 1, 1)
    assert {one.status for one in await servers.send(5)} == {"SUCCESS"}
    await servers.wait_caught_up()


class Mallory:
    """A listener that says whatever the test says, to whoever follows."""

    def __init__(self, world: World) -> None:
        self.says: list[bytes] = []
        self.heard: list[bytes] = []
        world.node("mallory", self._main)

    async def _main(self, node: Node) -> None:
        listener = await node.network.listen("0.0.0.0:10912")
        await trio.serve_listeners(self._talk, [listener])

    async def _talk(self, stream: trio.abc.Stream) -> None:
        async with stream:
            report = b""
            while len(report) < wire.REPORT_BYTES:  # a read may bring less
                report += await stream.receive_some(wire.REPORT_BYTES - len(report))
            self.heard.append(report)
            if self.says:
                await stream.send_all(self.says.pop(0))
            await trio.sleep(60)


@simulated(10)
async def test_a_slave_reports_to_a_master_that_only_says_that_it_lives(world: World) -> None:
    """As Apache's, it says so every 5 s; it would close after 20 s without a report."""
    heard = bytearray()

    async def main(node: Node) -> None:
        listener = await node.network.listen("0.0.0.0:10912")
        stream = await listener.accept()
        for _ in range(12):
            await stream.send_all(wire.encode_head(1, 0))
            await trio.sleep(wire.HEARTBEAT_S)
        with trio.move_on_after(1):
            while data := await stream.receive_some(1_000):
                heard.extend(data)

    world.node("quiet", main).start()
    servers = ClassicServers(world)
    servers.classic["b"] = ClassicSection(follow="a:10911", door="quiet:10912")
    await servers.up("ns0", "a", "b")
    await world.nodes["quiet"].stopped()
    assert len(heard) >= 11 * wire.REPORT_BYTES


@simulated(8)
async def test_garbage_from_the_master_adds_nothing_to_the_log(world: World) -> None:
    """The slave closes the connection and reconnects."""
    mallory = Mallory(world)
    world.nodes["mallory"].start()
    servers = ClassicServers(world)
    servers.classic["b"] = ClassicSection(follow="a:10911", door="mallory:10912")
    await servers.up("ns0", "a")
    await servers.send(3)
    record = await bytes_of(servers.parts("a").store, 0, 300)
    mallory.says = [
        wire.encode_head(1, 500) + b"\xff" * 500,  # no record
        wire.encode_head(77, 0),  # another offset
        wire.encode_head(1, -1),  # no chunk
        wire.encode_head(1, 4) + (1 << 28).to_bytes(4, "big"),  # not beginning with a size
        wire.encode_head(1, 200) + record[1:150] + b"\0" * 51,  # cut short, and then silence
    ]
    await servers.up("b")
    await trio.sleep(60)
    assert not mallory.says
    assert set(mallory.heard) == {wire.encode_report(1)}
    follower, store = servers.follower, servers.parts("b").store
    assert store.log.max_offset == 0
    assert not follower.slave.watch.following or follower.slave.watch.bytes_received
    assert follower.slave.watch.problem or follower.slave.watch.following
    world.nodes["a"].kill()
    with pytest.raises(Refused, match="it lacks"):
        await servers.follower.promote(accept_loss=False)


def test_the_plan_overrules_its_safety_checks_only_with_a_risk() -> None:
    async def main(world: World) -> tuple:
        servers = await started(world, sent=5)
        await servers.wait_caught_up()
        await trio.sleep(3)
        status = servers.follower.status()
        view = PairView("pair", {}, {}, {}, 1, {status.address: status})
        risk = Risk("me", "the host burnt", 1)
        return plan_classic(view, status, None), plan_classic(view, status, risk)

    refused, forced = simulate(7, main).value
    assert refused.refused
    assert "brokerPermission" in refused.next
    assert not refused.steps
    assert not forced.refused
    failed = [check.fact for check in refused.safety_checks if not check.ok]
    assert [note for note in forced.notes if note.startswith("overruled: ")] == [
        f"overruled: {fact}" for fact in failed
    ]
    assert [step.action.kind for step in forced.steps] == ["promote"]


@pytest.mark.parametrize(
    ("section", "text"),
    [
        (ClassicSection(follow="a:1", serve=True), "exclude"),
        (ClassicSection(follow="a:1", broker_id=0), "broker_id = 0"),
        (ClassicSection(door="a:1"), "without classic.follow"),
    ],
)
def test_settings_are_checked(section: ClassicSection, text: str) -> None:
    assert text in "\n".join(check(BrokerConfig(classic=section)))

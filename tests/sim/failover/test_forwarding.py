"""Under automatic failover sends are held or forwarded, and our client finds the new master."""

from itertools import pairwise

import msgspec
import pytest
import trio

from broker_trio.broker.forwarding import held
from broker_trio.broker.forwarding.draining import DRAIN_S_MAX, QUIET_S
from broker_trio.client.errors import ClientError
from broker_trio.model.codes import RequestCode, ResponseCode
from broker_trio.sim.world import World
from broker_trio.wire.frames.command import ONEWAY, Command
from broker_trio.wire.sends import forwarded
from tests.sim.auto_pair import OldRoute, auto_pair, send_of
from tests.sim.clients import client
from tests.sim.servers import TOPIC
from tests.simulated import simulated
from tests.simulator.cluster.cluster import SYNC
from tests.waiting import until

pytestmark = pytest.mark.medium


@simulated(1)
async def test_switchovers_fail_no_send_and_keep_the_order(world: World):
    """Bursts to one address are held, forwarded, and stored there again after the way back."""
    pair = await auto_pair(world)
    async with (await OldRoute.to(pair, "a")).never_failing(0.003, 3):
        await pair.switch("a", "b")
        await until(lambda: "passed_on" in pair.counts("a"))
        assert pair.replica("a").status().failover.is_forwarding
        await pair.switch("b", "a")
    assert pair.counts("a").keys() == {"handled", "passed_on"}


@pytest.mark.parametrize("slow", ["a", "b"])
@simulated(12)
async def test_a_switchover_waits_for_the_sends_that_are_being_copied(world: World, slow):
    """Sends that were appended before the pause get SEND_OK, whichever disk is late."""
    pair = await auto_pair(world)
    old = await OldRoute.to(pair, "a")
    pair.node(slow).disk.slow = 30.0
    await old.send(1)
    await until(lambda: pair.parts("a").pairing.replication.acks.waiting_count, 1)
    await pair.switch("a", "b")
    assert [one.code for one in await old.read_responses(1)] == [0]


@simulated(2)
async def test_a_lost_slave_and_its_return_fail_no_send(world: World):
    """Sends that meet the degrade or the restore wait for its end."""
    pair = await auto_pair(world)
    async with (await OldRoute.to(pair, "a")).never_failing(0.01, 1):
        await pair.end("b")
        await until(lambda: pair.replica("a").min_copies == 1, 3)
        await trio.sleep(1.5)
        await pair.up("b")
        await until(lambda: pair.replica("a").min_copies == 2)
    assert pair.counts("a").keys() == {"handled"}


@simulated(14)
async def test_a_restore_does_not_wait_for_the_slaves_next_flush(world: World):
    """Under ASYNC_FLUSH that would hold all sends for up to the flush interval."""
    pair = await auto_pair(
        world, msgspec.structs.replace(SYNC, flush_disk_type="ASYNC_FLUSH", flush_interval_ms=2_000)
    )
    old, waits = await OldRoute.to(pair, "a"), []
    await pair.end("b")
    assert (await old.ask(send_of(0))).code == 0
    await pair.up("b")
    while pair.replica("a").min_copies == 1 or waits[-1][1] != "replicated":
        began = trio.current_time()
        response = await old.ask(send_of(1))
        waits.append((trio.current_time() - began, response.ext["durability"]))
        await trio.sleep(0.01)
    assert max(waits)[0] < 0.3


@simulated(15)
async def test_a_deposed_master_passes_nothing_on_from_its_old_connections(world: World):
    """Such a send may have been repeated long ago. One on a new connection is forwarded."""
    pair = await auto_pair(world)
    old = await OldRoute.to(pair, "a")
    await pair.send_action("b", "promote")
    await pair.writable("b")
    await trio.sleep(1)
    await old.send(1)
    assert await old.read_responses(1) == []
    assert (await (await OldRoute.to(pair, "a", "new")).ask(send_of(2))).code == 0
    assert pair.counts("a") == {"abandoned": 1, "passed_on": 1}


@simulated(3)
async def test_every_kind_of_send_is_passed_on_in_the_clients_name(world: World):
    """The master stores the client's address, applies its own limits, and gives the response."""
    pair = await auto_pair(world)
    old = await OldRoute.to(pair, "b")
    first = await old.ask(msgspec.structs.replace(send_of(0), remark="192.0.2.1:1"))
    message = await pair.stored("a", first)
    assert message.born_host.startswith(f"{old.ip}:")
    assert (first.ext["durability"], first.ext["passedOn"]) == ("replicated_disk", "true")

    await old.send(2, ONEWAY)
    batch = send_of(1)
    item = (23).to_bytes(4) + bytes(12) + (1).to_bytes(4) + b"x" + bytes(2)
    batch.code, batch.ext["m"], batch.body = RequestCode.SEND_BATCH_MESSAGE, "true", item * 3
    response = await old.ask(batch)
    assert int(response.ext["queueOffset"]) == message.queue_offset + 3
    assert len(response.ext["msgId"].split(",")) == 3

    back = {"offset": str(int(first.ext["msgId"][-16:], 16)), "group": "g", "delayLevel": "-1"}
    assert (await old.ask(Command(RequestCode.CONSUMER_SEND_MSG_BACK, ext=back))).code == 0
    assert pair.parts("a").store.queues.max_offset("%DLQ%g", 0) == 1

    large = await old.ask(msgspec.structs.replace(send_of(2), body=bytes(9_000)))
    assert "store.message_size_max" in large.remark
    assert pair.counts("b") == {"passed_on": 6}


@simulated(4)
async def test_only_a_replica_passes_on_and_only_sends_over_one_hop(world: World):
    """Wrong keys, proofs of other connections, broken rounds and a second hop store nothing."""
    pair = await auto_pair(world)
    end = pair.parts("a").store.log.max_offset
    one, two, slave = [await OldRoute.to(pair, name, f"h{n}") for n, name in enumerate("aab")]
    good = forwarded.encode_send(send_of(0), "192.0.2.1:1")

    async def offer(connection: OldRoute, proof: str, body: bytes = good) -> Command:
        return await connection.ask(Command(RequestCode.PAIR_PASS, ext={"proof": proof}, body=body))

    async def proof(connection: OldRoute, key: bytes = pair.pair_key) -> str:
        return forwarded.proof_of(key, "pair", (await offer(connection, "é")).ext["challenge"])

    right = await proof(one)
    assert (await offer(one, await proof(one, bytes(32)))).code == ResponseCode.NO_PERMISSION
    assert (await offer(two, right)).code == ResponseCode.NO_PERMISSION
    assert (await offer(slave, await proof(slave))).code == ResponseCode.SERVICE_NOT_AVAILABLE
    for rest in (good[:-1], forwarded.encode_send(send_of(1), "nobody"), good * 1_024):
        assert "RemoteProtocolError" in (await offer(one, right, good + rest)).remark
    other = forwarded.encode_send(Command(RequestCode.GET_BROKER_CONFIG), "192.0.2.1:1")
    (response,) = forwarded.decode_round((await offer(one, right, other)).body)
    assert response.code == ResponseCode.REQUEST_CODE_NOT_SUPPORTED
    assert pair.parts("a").store.log.max_offset == end
    (response,) = forwarded.decode_round((await offer(one, right)).body)
    assert (await pair.stored("a", response)).born_host == "192.0.2.1:1"


@pytest.mark.parametrize(("limit", "value"), [("HELD_SENDS_MAX", 2), ("HELD_BYTES_MAX", 500)])
@simulated(5)
async def test_a_hold_is_bounded(world: World, monkeypatch, limit, value):
    """Too many sends are busy, old ones are refused, and after that none waits in vain."""
    monkeypatch.setattr(held, limit, value)
    world.network.chunked = 0.0  # A send that is read later would wait in its connection instead.
    pair = await auto_pair(world)
    old = await OldRoute.to(pair, "a")
    end = await pair.send_action("a", "pause")
    began = trio.current_time()
    await old.send(3)
    assert [one.code for one in await old.read_responses(3)] == [14, 14, ResponseCode.SYSTEM_BUSY]
    assert "paused for a switchover" in (await old.ask(send_of(3))).remark
    assert held.HOLD_S <= trio.current_time() - began < 3
    assert await pair.send_action("a", "resume") == end
    assert (await old.ask(send_of(4))).code == 0


@simulated(6)
async def test_of_a_client_that_left_only_one_way_sends_are_stored(world: World):
    """It may have repeated the others, which would then come after its later messages."""
    pair = await auto_pair(world)
    old = await OldRoute.to(pair, "a")
    await pair.send_action("a", "pause")
    await old.send(2)
    await old.send(1, ONEWAY)
    await old.stream.aclose()
    await trio.sleep(0.2)
    await pair.send_action("a", "resume")
    await trio.sleep(0.2)
    assert pair.counts("a") == {"abandoned": 2, "handled": 1}


@pytest.mark.parametrize("power", [False, True])
@simulated(7)
async def test_an_unknown_outcome_is_no_refusal(world: World, power):
    """If the master dies with a send that it has appended, the client's connection is closed."""
    pair = await auto_pair(world)
    old = await OldRoute.to(pair, "b")
    acks = pair.parts("a").pairing.replication.acks
    await old.send(1)
    await until(lambda: acks.waiting_count, pause_s=0.0001)
    await pair.end("a", power=power)
    with trio.fail_after(5):
        assert await old.read_responses(1) == []
    assert pair.counts("b") == {"unknown": 1}


@simulated(8)
async def test_stopping_master_forwards_until_sends_stop(world: World):
    """No send fails, and the process exits once it has been quiet."""
    pair = await auto_pair(world)
    async with (await OldRoute.to(pair, "a")).never_failing(0.1, 1):
        pair.node("a").stopping.set()
        await trio.sleep(QUIET_S + 2)
    assert QUIET_S - 1 < await pair.stop_s("a") < QUIET_S + 1


@simulated(9)
async def test_a_client_that_never_moves_does_not_prevent_the_stop(world: World):
    """The replica stays for longer than Java's routes live, but not for ever."""
    pair = await auto_pair(world)
    async with (await OldRoute.to(pair, "a")).never_failing(0.5, 1):
        pair.node("a").stopping.set()
        await trio.sleep(DRAIN_S_MAX - 3)
    assert await pair.stop_s("a") < 2


@simulated(9)
async def test_a_stopping_slave_is_not_restored(world: World):
    """Each restore would be followed by a degrade, and both interrupt the forwarded sends."""
    pair = await auto_pair(world)
    async with (await OldRoute.to(pair, "a")).never_failing(0.1, 1):
        pair.node("a").stopping.set()
        await pair.writable("b")
        await trio.sleep(1)
        await pair.send_action("b", "degrade")
        await trio.sleep(5)
        assert pair.parts("b").pairing.autopilot.status().obstacle == "the slave is stopping"
        assert len(pair.parts("b").pairing.autopilot.counts) == 1, (
            "only the switchover was automatic"
        )


@pytest.mark.parametrize(("names", "idle_s"), [("a", QUIET_S), ("b", 0), ("ab", 0)])
@simulated(10)
async def test_a_stop_is_quick_without_senders_or_without_a_master(world: World, names, idle_s):
    """An idle master, a slave that nobody sends to, and both at once."""
    pair = await auto_pair(world)
    await trio.sleep(idle_s)
    assert await pair.stop_s(*names) < 1.5


@pytest.mark.parametrize(("fault", "limit_s"), [("kill", 1), ("power", 5), ("switchover", 0.3)])
@simulated(11)
async def test_our_client_is_soon_at_the_new_master(world: World, fault, limit_s):
    """A single sender with default options has no failure, and no longer gap than promised."""
    pair = await auto_pair(world)
    await trio.sleep(3)  # younger nameservers support no failover
    times = []

    async def keep_sending() -> None:
        while True:
            assert (await mq.send(TOPIC, b"m")).complete
            times.append(trio.current_time())
            await trio.sleep(0.01)

    async with client(pair, "ours") as mq, trio.open_nursery() as nursery:
        nursery.start_soon(keep_sending)
        await until(lambda: len(times) > 5)
        if fault == "switchover":
            await pair.switch("a", "b")
        else:
            await pair.end("a", power=fault == "power")
        await until(lambda: len(times) > 50)
        nursery.cancel_scope.cancel()
    assert max(later - earlier for earlier, later in pairwise(times)) <= limit_s
    assert pair.parts("a").send_forwarder.counts["passed_on"] < 15


@simulated(13)
async def test_a_send_that_outlives_its_client_fails_with_a_client_error(world: World):
    """Its failure starts no search for a master among tasks that have ended."""
    pair = await auto_pair(world)

    async def send() -> None:
        with pytest.raises(ClientError):
            await mq.send(TOPIC, b"m", timeout_s=1)

    async with trio.open_nursery() as nursery, client(pair, "ours", resend_unknown=False) as mq:
        await pair.send_action("a", "pause")
        nursery.start_soon(send)
        await until(lambda: pair.parts("a").send_forwarder.waiting_count)

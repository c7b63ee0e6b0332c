"""A peak slows those who cause it, and harms neither other clients nor the pair.

Each stored send takes virtual time here, so the master has the same limit on every machine.
"""

import itertools
from collections import Counter
from contextlib import suppress

import pytest
import trio
from msgspec.structs import replace

from broker_trio.broker.forwarding import forwarder, held
from broker_trio.model.topic import TopicConfig
from broker_trio.ops.drill.catalogue import FLOOD_BYTES_MAX, FLOOD_TOPIC
from broker_trio.ops.drill.flood import QUEUES, SendFlood
from broker_trio.remoting import connection
from broker_trio.remoting.bridge import through
from broker_trio.remoting.turns import scheduler
from broker_trio.wire.frames.command import ONEWAY
from broker_trio.wire.frames.frame import FrameBuffer
from broker_trio.wire.frames.serialize import encode
from tests.sim.auto_pair import auto_pair, send_of
from tests.sim.servers import TOPIC
from tests.simulated import simulated

pytestmark = pytest.mark.medium


CAPACITY = 1_000  # sends a second
FIRST_PAUSE_S = 0.5  # A task may wait for two rounds, and a peak's first have 256 and 200 sends.
PAUSE_S = 0.3  # Later rounds are shorter, but a forwarded one has 128 sends.
FIRST_WAKES = 10
PROMPT_S = 0.6  # All hosts share one loop here, so each hop and each fsync waits for a round.


class Sender:
    """A connection that sends at its own pace, whatever the broker responds."""

    _message_ids = itertools.count()

    def __init__(self, stream):
        self._stream = stream
        self.due = []  # the time of each send, by its opaque
        self.codes = Counter()
        self.stored_after_s = []
        self.offsets = []

    async def send(self, count, every_s=0.0, times=1, flag=0):
        began = trio.current_time()
        for turn in range(times):
            due = began + turn * every_s
            await trio.sleep_until(due)
            numbers = range(len(self.due), len(self.due) + count)
            self.due += [due] * count
            await self._stream.send_all(b"".join(self._encode(n, flag) for n in numbers))

    def _encode(self, number, flag):
        """Return a send whose id no other sender has, so that it is no repeat."""
        return encode(replace(send_of(next(self._message_ids), flag), opaque=number))

    async def read(self):
        frames = FrameBuffer()
        with suppress(trio.BrokenResourceError):  # The broker was stopped at the test's end.
            async for data in self._stream:
                frames.receive_data(data)
                for response in iter(frames.next_command, None):
                    self.codes[response.code] += 1
                    if not response.code:
                        self.stored_after_s.append(trio.current_time() - self.due[response.opaque])
                        self.offsets.append(int(response.ext["queueOffset"]))


class Peak:
    """A quiet sender beside heavy ones, and what the pair went through meanwhile."""

    def __init__(self, pair):
        self.pair = pair
        self.server = pair.apps["a"]._server
        self.epochs = set()
        self.pauses_s = []
        self.most_queued_bytes = 0
        self.was_always_routed = True

    @classmethod
    async def at_a_slow_master(cls, world):
        pair = await auto_pair(world)
        admission = pair.parts("a").send.admission
        count_stored = admission.count_stored
        clock = trio.lowlevel.current_clock()

        def take_time(target, account, sizes):
            clock.jump(len(sizes) / CAPACITY)
            clock.alarms.ring(clock.current_time())
            count_stored(target, account, sizes)

        admission.count_stored = take_time
        return cls(pair)

    async def run(self, heavy_count, *load, seconds, at="a"):
        network = self.pair.world.network.boot("senders")
        senders = [Sender(await network.connect(f"{at}:10911")) for _ in range(1 + heavy_count)]
        self.quiet, *self.heavy = senders
        async with trio.open_nursery() as background:
            background.start_soon(self._watch)
            for sender in senders:
                background.start_soon(sender.read)
            async with trio.open_nursery() as sending:
                sending.start_soon(self.quiet.send, 1, 0.1, 10 * seconds)
                for sender in self.heavy:
                    sending.start_soon(sender.send, *load)
            await trio.sleep(1)
            background.cancel_scope.cancel()
        self.codes = sum((sender.codes for sender in self.heavy), Counter())
        queue_end = self.pair.parts("a").store.queues.max_offset(TOPIC, 0)
        first = min(offset for sender in senders for offset in sender.offsets)
        self.stored = queue_end - first - self.quiet.codes[0]

    async def _watch(self):
        while True:
            due = trio.current_time() + 0.1
            await trio.sleep_until(due)
            self.pauses_s.append(trio.current_time() - due)
            self.most_queued_bytes = max(self.most_queued_bytes, self.server.stats.queued_bytes)
            self.epochs |= {self.pair.parts(name).role.acks.epoch_counter for name in "ab"}
            for name in self.pair.nameserver_names:
                self.was_always_routed &= self.pair.nameserver_apps[name].table.has_master("pair")

    def check_others_are_unharmed(self):
        assert (len(self.epochs), self.was_always_routed) == (1, True)
        assert max(self.pauses_s[:FIRST_WAKES]) < FIRST_PAUSE_S
        assert max(self.pauses_s[FIRST_WAKES:]) < PAUSE_S
        assert self.quiet.codes == {0: len(self.quiet.due)}
        assert sorted(self.quiet.stored_after_s)[len(self.quiet.due) * 8 // 10] < PROMPT_S


@simulated(1)
async def test_three_times_the_capacity_slows_only_heavy_senders_and_keeps_the_pair(world):
    peak = await Peak.at_a_slow_master(world)
    await peak.run(30, 20, 0.2, 15, seconds=10)
    peak.check_others_are_unharmed()
    assert peak.codes == {0: 9_000}
    assert peak.stored == 9_000
    assert peak.server.dispatcher.scheduler.saturated_s > 7
    for sender in peak.heavy:
        assert 5 < max(sender.stored_after_s) < 8  # All have had equal shares to the end.
        assert sender.offsets == sorted(sender.offsets)


@simulated(1)
async def test_unbounded_rounds_would_harm_the_others(world, monkeypatch):
    for name in ("ROUND_WORK", "ROUND_WORK_MIN"):
        monkeypatch.setattr(scheduler, name, 1 << 20)
    peak = await Peak.at_a_slow_master(world)
    await peak.run(30, 20, 0.2, 5, seconds=3)
    with pytest.raises(AssertionError):
        peak.check_others_are_unharmed()


@pytest.mark.slow
@simulated(1)
async def test_flood_of_the_drill_leaves_its_ledger_enough_of_a_slow_master(world):
    """The drill fails if one of the ledger's 100 sends a second takes more than 2 s."""
    peak = await Peak.at_a_slow_master(world)
    peak.pair.parts("a").topics.put(TopicConfig(FLOOD_TOPIC, QUEUES, QUEUES))
    network = world.network.boot("drill")
    flood = SendFlood(through(network), "a:10911", None, FLOOD_BYTES_MAX)
    ledger = Sender(await network.connect("a:10911"))
    async with trio.open_nursery() as nursery:
        nursery.start_soon(flood.run)
        nursery.start_soon(ledger.read)
        await ledger.send(10, every_s=0.1, times=40)
        await trio.sleep(2)
        nursery.cancel_scope.cancel()
    assert flood.problem == ""
    assert flood.refused == 0
    assert ledger.codes == {0: 400}
    assert max(ledger.stored_after_s) < 2


@simulated(2)
async def test_a_batch_job_gets_the_whole_capacity_however_long_its_sends_wait(world):
    peak = await Peak.at_a_slow_master(world)
    await peak.run(1, 6_000, seconds=7)
    peak.check_others_are_unharmed()
    assert peak.codes == {0: 6_000}
    assert 6 < max(peak.heavy[0].stored_after_s) < 7


@simulated(3)
async def test_oneway_sends_wait_in_bounded_memory_and_are_never_dropped(world, monkeypatch):
    monkeypatch.setattr(connection, "QUEUED_BYTES_MAX", 400 << 10)
    peak = await Peak.at_a_slow_master(world)
    await peak.run(1, 4_000, 0, 1, ONEWAY, seconds=5)
    peak.check_others_are_unharmed()
    assert peak.pair.parts("a").stats.topic(TOPIC).puts == 1 + 50 + 4_000
    assert 300 << 10 < peak.most_queued_bytes < 500 << 10


@simulated(4)
async def test_a_forwarding_replica_slows_a_heavy_sender_and_lets_a_quiet_one_pass(
    world, monkeypatch
):
    monkeypatch.setattr(held, "HELD_SENDS_MAX", 2_000)
    peak = await Peak.at_a_slow_master(world)
    await peak.run(1, 4_000, seconds=6, at="b")
    peak.check_others_are_unharmed()
    assert peak.codes == {0: 4_000}


@simulated(4)
async def test_forwarded_sends_are_not_refused_for_their_age_while_rounds_get_through(
    world, monkeypatch
):
    monkeypatch.setattr(forwarder, "HOLD_S", 0.5)
    peak = await Peak.at_a_slow_master(world)
    await peak.run(1, 2_000, seconds=3, at="b")
    assert peak.codes == {0: 2_000}
    assert max(peak.heavy[0].stored_after_s) > 3 * forwarder.HOLD_S

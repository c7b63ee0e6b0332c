"""Waves send each message once and in the order of its strand, within their limits and rate."""

from itertools import pairwise

import pytest
import trio

from broker_trio.client.errors import BrokerRefused, NoAnswer
from broker_trio.client.produce.waves import CATCH_UP_S, PATIENCE_S, WaveLimits, WaveSender
from broker_trio.model.codes import ResponseCode

LIMITS = WaveLimits(messages_max=16, bytes_max=1_000, strands_at_once=4, batch_bytes_max=1_000)
ILLEGAL = BrokerRefused("b", ResponseCode.MESSAGE_ILLEGAL, "")
BUSY = BrokerRefused("b", ResponseCode.SYSTEM_BUSY, "")


class Broker:
    """Stores batches of numbers. `refuse` returns the error for a batch, or None."""

    def __init__(self, refuse=lambda _batch: None, latency_s=0.001):
        self.refuse = refuse
        self.latency_s = latency_s
        self.batches = []
        self.times = []

    async def send(self, batch):
        began = trio.current_time()
        await trio.sleep(self.latency_s)
        if error := self.refuse(batch):
            raise error
        self.batches.append(batch)
        self.times += [began] * len(batch)

    @property
    def stored(self):
        return [number for batch in self.batches for number in batch]


async def send_all(sender, count, *, strands=1, size=1):
    for number in range(count):
        sender.add(number, size, strand=number % strands)
        if sender.is_full:
            await sender.flush()
    await sender.flush()


@pytest.mark.parametrize(("size", "largest"), [(1, 16), (250, 4), (5_000, 1)])
async def test_waves_begin_with_one_message_and_grow_to_their_limits(autojump_clock, size, largest):
    broker = Broker()
    await send_all(WaveSender(broker.send, LIMITS), 100, size=size)
    assert broker.stored == list(range(100))
    assert (len(broker.batches[0]), max(map(len, broker.batches))) == (1, largest)


async def test_a_trickle_earns_no_large_wave(autojump_clock):
    """A quota has not been tried by it."""
    broker = Broker()
    sender = WaveSender(broker.send, LIMITS)
    for _ in range(50):
        await send_all(sender, 1)
    await send_all(sender, 16)
    assert len(broker.batches[50]) == 2


async def test_a_slow_wave_shrinks_the_next(autojump_clock):
    broker = Broker()
    sender = WaveSender(broker.send, LIMITS)
    await send_all(sender, 64)
    broker.latency_s = 2.0
    await send_all(sender, 22)
    assert [len(batch) for batch in broker.batches[-4:]] == [16, 4, 1, 1]


async def test_only_neighbours_of_one_kind_share_a_batch(autojump_clock):
    broker = Broker()
    sender = WaveSender(broker.send, LIMITS)
    for number, kind in enumerate("aabab"):
        sender.add(number, 1, strand=0, kind=kind)
    await sender.flush()
    assert broker.batches == [[0, 1], [2], [3], [4]]


async def test_requests_leave_in_the_order_of_their_strands(autojump_clock):
    begun = []

    async def send(batch):
        begun.extend(batch)
        await trio.sleep(0.001)

    await send_all(WaveSender(send, LIMITS), 100, strands=100)
    assert begun == list(range(100))


async def test_an_illegal_message_fails_alone(autojump_clock):
    broker = Broker(lambda batch: ILLEGAL if {37, 70} & set(batch) else None)
    failed = []
    sender = WaveSender(broker.send, LIMITS, on_failure=lambda batch, _: failed.append(batch))
    await send_all(sender, 100)
    assert failed == [[37], [70]]
    assert broker.stored == [number for number in range(100) if number not in (37, 70)]


async def test_a_refused_batch_is_not_overtaken_in_its_strand(autojump_clock):
    refusals = iter([None, BUSY, None] * 100)
    broker = Broker(lambda _batch: next(refusals))
    limits = LIMITS._replace(batch_bytes_max=2, messages_min=16)
    await send_all(WaveSender(broker.send, limits, may_pass=lambda _: True), 60, strands=3)
    assert sorted(broker.stored, key=lambda number: number % 3) == [
        *range(0, 60, 3), *range(1, 60, 3), *range(2, 60, 3),
    ]  # fmt: skip


async def test_a_refusal_that_stays_ends_the_wave(autojump_clock):
    sender = WaveSender(Broker(lambda _batch: BUSY).send, LIMITS, may_pass=lambda _: True)
    began = trio.current_time()
    with pytest.raises(BrokerRefused):
        await send_all(sender, 1)
    assert trio.current_time() - began == pytest.approx(PATIENCE_S, abs=1)


async def test_a_failure_begins_no_request_and_hides_no_unknown_outcome(autojump_clock):
    stored = []

    async def send(batch):
        await trio.sleep(batch[0])
        if batch[0] < 2:
            raise NoAnswer("b", "timeout") if batch[0] else BUSY
        stored.extend(batch)

    sender = WaveSender(send, LIMITS._replace(messages_min=8))
    with pytest.raises(NoAnswer):
        await send_all(sender, 8, strands=8)
    assert stored == [2, 3]


@pytest.mark.parametrize(("per_s", "largest"), [(50, 1), (1_000, 6)])
async def test_a_rate_is_reached_evenly_and_never_passed(autojump_clock, per_s, largest):
    broker = Broker(latency_s=0.005)
    began = trio.current_time()
    await send_all(WaveSender(broker.send, LIMITS, per_s=per_s), 200)
    assert all(at - began >= number / per_s - 1e-9 for number, at in enumerate(broker.times))
    assert broker.times[-1] - began <= 200 / per_s + 0.01
    assert max(map(len, broker.batches[-10:])) <= largest


async def test_a_stall_is_followed_by_no_burst(autojump_clock):
    broker = Broker()
    sender = WaveSender(broker.send, LIMITS, per_s=50)
    await send_all(sender, 30)
    await trio.sleep(10)
    await send_all(sender, 30)
    hurried = sum(later - at < 0.019 for at, later in pairwise(broker.times))
    assert hurried <= 50 * CATCH_UP_S

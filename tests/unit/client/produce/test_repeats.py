"""A send that may be stored is repeated at the same pair, with a mark, while that is of use."""

import pytest
import trio

from broker_trio.client.errors import NoAnswer
from broker_trio.model.codes import ResponseCode
from tests.unit.client.fake_net import SENDS, FakeNet


class LosingNet(FakeNet):
    """The responses to the first `lost` sends are lost, and the first calls `after_first`."""

    def __init__(self, lost=1):
        super().__init__(brokers=2)
        self.topic("t")
        self.lost = lost
        self.sends = []  # whether each went to the first one's broker, and its mark
        self.first = ""
        self.after_first = lambda: None

    def respond(self, address, command):
        response = super().respond(address, command)
        if command.code not in SENDS:
            return response
        self.first = self.first or address.partition(":")[0]
        self.sends.append((address.startswith(self.first), command.ext.get("repeat")))
        if len(self.sends) == 1:
            self.after_first()
        return None if len(self.sends) <= self.lost else response


@pytest.mark.parametrize("is_batch", [False, True])
async def test_repeat_is_marked_and_goes_to_the_same_queue(autojump_clock, is_batch):
    net = LosingNet(lost=2)
    async with net.client() as mq:
        await (mq.send_batch("t", ["x"]) if is_batch else mq.send("t", "x"))
    assert net.sends == [(True, None), (True, True), (True, True)]
    assert len({one[:2] for one in net.stored}) == 1


async def test_repeat_does_not_leave_a_master_that_can_be_reached(autojump_clock):
    net = LosingNet(lost=1_000)
    async with net.client() as mq:
        with pytest.raises(NoAnswer):
            await mq.send("t", "x")
    assert {is_same for is_same, _ in net.sends} == {True}


async def test_repeat_leaves_apache_s_broker_without_a_mark(autojump_clock):
    net = LosingNet()
    net.apache = set(net.brokers.values())
    async with net.client() as mq:
        await mq.send("t", "x")
    assert net.sends == [(True, None), (False, None)]


async def test_send_after_a_refusal_is_not_marked(autojump_clock):
    net = LosingNet(lost=0)
    net.mood = dict.fromkeys(net.brokers.values(), ResponseCode.SYSTEM_BUSY)
    net.after_first = net.mood.clear
    async with net.client() as mq:
        await mq.send("t", "x")
    assert net.sends == [(True, None), (False, None)]


async def test_repeat_leaves_a_dead_broker_without_a_slave_at_once(autojump_clock):
    net = LosingNet()
    net.after_first = lambda: net.down(net.brokers[net.first])
    async with net.client() as mq:
        await mq.send("t", "x")
        assert trio.current_time() < 1
    assert net.sends == [(True, None), (False, None)]


@pytest.mark.parametrize(
    ("headless_s", "options", "stays"),
    [(5, {}, True), (60, {}, False), (60, {"send_attempts_max": 3}, False)],
)
async def test_repeat_waits_for_the_slave_to_take_over_but_not_to_its_deadline(
    autojump_clock, nursery, headless_s, options, stays
):
    async def fail_over():
        await trio.sleep(headless_s)
        net.headless.clear()

    net = LosingNet()
    net.after_first = lambda: net.headless.add(net.first)
    nursery.start_soon(fail_over)
    async with net.client(**options) as mq:
        await mq.send("t", "x")
    assert net.sends == [(True, None), (True, True) if stays else (False, None)]

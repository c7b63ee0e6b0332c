"""Tests that the client refuses a wrong argument by its name before anything is sent."""

from collections.abc import Awaitable, Callable
from datetime import timedelta
from typing import Any

import pytest

from broker_trio.client.connect import connect
from broker_trio.client.consume.queues.process_queue import Limits
from broker_trio.client.errors import InvalidArgument, MessageIllegal, UnsupportedDelay
from broker_trio.client.produce.message import DelayLevel, Message, level_of, seconds_of
from broker_trio.model.route import MessageQueue
from tests.unit.client.fake_net import FakeNet

QUEUE = MessageQueue("t", "b0", 0)
Call = Callable[[Any], Awaitable[object]]


@pytest.fixture
def net() -> FakeNet:
    return FakeNet(brokers=1).topic("t")


SENDS: dict[str, Call] = {
    "topic = 5": lambda mq: mq.send(5, "x"),
    r"topic = \['t'\]": lambda mq: mq.send(["t"], "x"),
    "a body of type int": lambda mq: mq.send("t", 5),
    "a body that is not valid text": lambda mq: mq.send("t", "\udc80"),
    "tag = 5": lambda mq: mq.send("t", "x", tag=5),
    "tag = None": lambda mq: mq.send("t", "x", tag=None),
    "keys = 17": lambda mq: mq.send("t", "x", keys=17),
    "keys = b'k'": lambda mq: mq.send("t", "x", keys=b"k"),
    "keys: 17": lambda mq: mq.send("t", "x", keys=["a", 17]),
    "properties = 'a=b'": lambda mq: mq.send("t", "x", properties="a=b"),
    "property n = 5": lambda mq: mq.send("t", "x", properties={"n": 5}),
    "property 'n' = ''": lambda mq: mq.send("t", "x", properties={"n": ""}),
    "ordering_key = 17 is of type int; give text": lambda mq: mq.send("t", "x", ordering_key=17),
    "delay = '5 parsecs' is not a duration": lambda mq: mq.send("t", "x", delay="5 parsecs"),
    "delay = True": lambda mq: mq.send("t", "x", delay=True),
    "queue = 0 is of type int": lambda mq: mq.send("t", "x", queue=0),
    "timeout_s = '5'": lambda mq: mq.send("t", "x", timeout_s="5"),
    "timeout_s = nan": lambda mq: mq.send("t", "x", timeout_s=float("nan")),
    "codec = 'json'": lambda mq: mq.send("t", "x", codec="json"),
    "messages = 'hello' is of type str; give a list": lambda mq: mq.send_batch("t", "hello"),
    "messages = b'hello'": lambda mq: mq.send_batch("t", b"hello"),
    r"messages = Message\(": lambda mq: mq.send_batch("t", Message("x")),
    "messages = 5": lambda mq: mq.send_batch("t", 5),
    "tag = 7": lambda mq: mq.send_batch("t", [Message("x", tag=7)]),  # type: ignore[arg-type]
    "ordering_key = 1.5": lambda mq: mq.send_oneway("t", "x", ordering_key=1.5),
}

PULLS: dict[str, Call] = {
    "group = 5": lambda mq: mq.pull(5),
    "topic = 5": lambda mq: mq.pull("g").queues(5),
    "queue = 't'": lambda mq: mq.pull("g").committed("t"),
    "offset = '0'": lambda mq: mq.pull("g").pull(QUEUE, "0"),
    "offset = None": lambda mq: mq.pull("g").commit(QUEUE, None),
    "count = 1.5": lambda mq: mq.pull("g").pull(QUEUE, 0, count=1.5),
    "wait_s = '1'": lambda mq: mq.pull("g").pull(QUEUE, 0, wait_s="1"),
    "filter = None": lambda mq: mq.pull("g").pull(QUEUE, 0, filter=None),
    "when = 5": lambda mq: mq.pull("g").offset_of_time(QUEUE, 5),
    "start = 5": lambda mq: mq.pull("g").begin_offset(QUEUE, 5),
}


@pytest.mark.parametrize(("message", "call"), [*SENDS.items(), *PULLS.items()])
async def test_a_wrong_argument_is_named(net: FakeNet, message: str, call: Call) -> None:
    """With its value, and what would be right."""
    async with net.client() as mq:
        with pytest.raises(InvalidArgument, match=message):
            await call(mq)
    assert not net.stored


@pytest.mark.parametrize(
    ("message", "named"),
    [
        ("topics = 5", {"topics": 5}),
        ("topics: 5", {"topics": ["t", 5]}),
        ("group = 5", {"group": 5}),
        ("filter = 5", {"filter": 5}),
        ("concurrency = '8'", {"concurrency": "8"}),
        ("concurrency = 1.5", {"concurrency": 1.5}),
        ("ordered = 'yes'", {"ordered": "yes"}),
        ("retries_max = '3'", {"retries_max": "3"}),
        ("hold_s = '15'", {"hold_s": "15"}),
        ("start = 5", {"start": 5}),
        ("prefetch = 100", {"prefetch": 100}),
        ("strategy = 'average'", {"strategy": "average"}),
    ],
)
async def test_a_wrong_argument_of_subscribe_is_named(
    net: FakeNet, message: str, named: dict[str, Any]
) -> None:
    """At once, not when the first message comes."""
    async with net.client() as mq:
        with pytest.raises(InvalidArgument, match=message):
            mq.subscribe(**{"topics": "t", "group": "g", **named})


@pytest.mark.parametrize(
    ("message", "named"),
    [
        ("send_timeout_s = '5'", {"send_timeout_s": "5"}),
        ("events_max = 1.5", {"events_max": 1.5}),
        ("group = None", {"group": None}),
        ("tracing = 'no'", {"tracing": "no"}),
        ("on_event = 5", {"on_event": 5}),
        ("send_attempts_max = 0, must be above 0", {"send_attempts_max": 0}),
        ("options = 5", {"options": 5}),
    ],
)
def test_a_wrong_option_is_named(message: str, named: dict[str, Any]) -> None:
    """By `connect` itself."""
    with pytest.raises(InvalidArgument, match=message):
        connect("ns1", **named)


def test_lenient_arguments_are_accepted() -> None:
    """Delays as people write them; one key without a list around it."""
    same = ("5m", "5 minutes", 300, 300.0, timedelta(minutes=5), DelayLevel.M5)
    assert [level_of(delay) for delay in same] == [9] * 6
    with pytest.raises(UnsupportedDelay, match="delay of 660 s; the delay levels are"):
        level_of("11m")


async def test_integer_may_be_written_as_4e6(net: FakeNet) -> None:
    async with connect(net.nameservers, connect=net.connect, batch_bytes_max=4e6) as mq:  # type: ignore[arg-type]
        limits = Limits(size=4e6)  # type: ignore[arg-type]
        options = mq.subscribe("t", group="g", concurrency=8.0, prefetch=limits).options  # type: ignore[arg-type]
    found = (mq.options.batch_bytes_max, options.concurrency, options.prefetch.size)
    assert repr(found) == "(4000000, 8, 4000000)"


async def test_one_key_needs_no_list(net: FakeNet) -> None:
    """It is one key, and not one a letter."""
    async with net.client() as mq:
        await mq.send("t", "x", keys="o-17")
        with pytest.raises(MessageIllegal, match="has a space"):
            await mq.send("t", "x", keys="o 17")
    assert net.stored[0][3]["KEYS"] == "o-17"


def test_a_delay_that_may_mean_months_is_refused():
    with pytest.raises(UnsupportedDelay, match=r"delay = '1M'.* months"):
        seconds_of("1M")

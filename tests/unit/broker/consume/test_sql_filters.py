"""Pulls with an SQL92 filter: what they return, how far they scan, and when they wait."""

import json

import pytest
import trio

from broker_trio.broker.consume import sql_filters
from broker_trio.model.hosts import encode_host
from broker_trio.model.message import SysFlag
from broker_trio.model.topic import TopicConfig
from broker_trio.remoting.dispatch import PARKED, Response
from broker_trio.store.store import Draft
from broker_trio.wire.records.record import decode_records
from tests.unit.broker.consume.pulls import pull_fields
from tests.unit.broker.fakes import FakeSession, request, running

HEAVY = " OR ".join(["n < 0"] * 1_000)


def fields(text: str, offset: int = 0, **changes: str) -> dict[str, str]:
    return pull_fields(
        subscription=text, expressionType="SQL92", queueOffset=str(offset), **changes
    )


def fill(broker, count: int, *, gap: int = 0) -> None:
    """Store messages with n = 0, 1, …, and `gap` bytes for another queue after each."""
    broker.parts.topics.put(TopicConfig("T"))
    for n in range(count):
        broker.put(n=str(n))
        if gap:
            broker.put(queue_id=1, body=b"x" * gap, n=str(n))


async def pull(broker, text: str, offset: int = 0, **changes: str):
    """The code, the offsets of the messages, and the next offset."""
    response = await broker.ask_later(11, fields(text, offset, **changes))
    offsets = [message.queue_offset for message in decode_records(b"".join(response.body))]
    return response.code, offsets, int(response.ext["nextBeginOffset"])


@pytest.mark.parametrize("cold", [0.0, 1.0])
@pytest.mark.parametrize("gap", [0, 2_000, 10_000])
async def test_a_full_response_skips_no_match(autojump_clock, broker, gap, cold):
    """The next pull begins behind the last message, however the records are read."""
    fill(broker, 50, gap=gap)
    broker.disk.cold = cold
    assert await pull(broker, "n >= 10") == (0, list(range(10, 42)), 42)
    assert (broker.parts.sql.matched, broker.parts.sql.skipped) == (32, 10)
    assert await pull(broker, "n >= 10", maxMsgBytes="100") == (0, [10], 11)
    assert await pull(broker, "n = 45", 42) == (0, [45], 50)
    assert await pull(broker, "n = 45", 51) == (21, [], 50)


async def test_a_filter_that_matches_little_scans_in_steps(autojump_clock, broker):
    """A pull tests 800 messages at most, and only a few with a long filter."""
    fill(broker, 900)
    assert await pull(broker, "n = 899") == (20, [], 800)
    assert await pull(broker, "n = 899", 800) == (0, [899], 900)
    assert 0 < (await pull(broker, HEAVY))[2] < 10


async def test_many_filtered_pulls_let_others_run(autojump_clock, broker):
    """Of pulls that arrive together, one is served in each round, and a plain one at once."""
    fill(broker, 20)
    first, *others = (broker.dispatcher.dispatch(request(11, fields(HEAVY))) for _ in range(10))
    assert isinstance(first, Response)
    assert broker.ask(11, pull_fields()).code == 0
    each = broker.parts.sql.skipped
    await others.pop()()
    async with trio.open_nursery() as nursery:
        for later in others:
            nursery.start_soon(later)
        while (before := broker.parts.sql.skipped) < 10 * each:
            await trio.lowlevel.checkpoint()
            assert broker.parts.sql.skipped - before <= 2 * each  # tasks of a round are shuffled


async def test_only_a_match_wakes_a_held_pull(autojump_clock):
    """Its expression counts against the memory of held pulls meanwhile."""
    async with running("held") as broker:
        fill(broker, 0)
        asked = request(11, fields("n = 2".ljust(700)))
        assert broker.dispatcher.dispatch(asked) is PARKED
        broker.put(n="1")
        assert (asked.answered, broker.parts.held.codes) == (False, 10)
        broker.put(n="2")
        assert (asked.answered, broker.parts.held.codes, broker.parts.sql.matched) == (True, 0, 1)


async def test_a_held_pull_outlives_its_compiled_filter(autojump_clock, broker, monkeypatch):
    """The table of filters is limited, and any message wakes a pull whose filter was dropped."""
    monkeypatch.setattr(sql_filters, "KEPT_MAX", 1)
    fill(broker, 0)
    for text in ("n = 1", "n = 2"):
        assert broker.dispatcher.dispatch(request(11, fields(text))) is PARKED
    broker.put(n="3")
    assert (broker.parts.held.count, broker.parts.sql.skipped) == (1, 1)


async def test_filters_of_departed_clients_keep_no_verdicts(autojump_clock, broker):
    fill(broker, 20)
    for number in range(200):
        assert (await pull(broker, f"n > {100 + number}"))[1:] == ([], 20)
    remembering = [one for one in broker.parts.sql._kept.values() if one.matches.args[-1]]
    assert 0 < len(remembering) <= 64


async def test_records_of_every_shape_are_tested(autojump_clock, broker):
    """An IPv6 sender moves the properties, and a body may look like properties."""
    fill(broker, 0)
    six, four = encode_host("[::1]:1"), encode_host("10.0.0.9:1")
    for body, properties, flag, host in (
        (b"x" * 50, b"n\x011", SysFlag.BORNHOST_V6, six),
        (b"x", b"n\x011", 0, four),
        (b"\x02n\x011\x02" * 10, b"", 0, four),
    ):
        broker.store.appender.append(Draft("T", 0, body, properties, 0, flag, 1, host, 0))
    broker.store.write_out()
    assert (await pull(broker, "n = 1"))[1] == [0, 1]
    assert (await pull(broker, "n IS NULL"))[1] == [2]


@pytest.mark.parametrize("at", [84, 88], ids=["length", "body"])
async def test_a_damaged_record_is_skipped_and_counted(autojump_clock, broker, at):
    """What an earlier process wrote is verified, as in a plain pull."""
    fill(broker, 2)
    log, read = broker.store.log, broker.store.log.read_nowait
    data = read(0, at) + b"\xff" + read(at + 1, log.max_offset)
    log.read_nowait = lambda position, size: data[position : position + size]
    log.unproven_end = log.max_offset
    assert await pull(broker, "n >= 0") == (0, [1], 2)
    assert broker.store.stats.corrupt_records == 1


@pytest.mark.parametrize(
    ("text", "cause"),
    [
        ("n >", "expected a property"),
        ("(" * 1_000, "64 levels"),
        ("n" * 100_000, "limit 32768"),
        ("region LIKE 'eu%'", "instead of LIKE"),
    ],
    ids=["cut", "brackets", "100 kB", "like"],
)
async def test_a_compile_error_reaches_the_consumer(autojump_clock, broker, text, cause):
    """The check, a pull with the filter and a pull by heartbeat all get code 23 and the text."""
    fill(broker, 1)
    data = {"topic": "T", "subString": text, "expressionType": "SQL92"}
    beat = {"clientID": "c", "consumerDataSet": [{"groupName": "G", "subscriptionDataSet": [data]}]}
    session = FakeSession()
    assert broker.ask(34, body=json.dumps(beat).encode(), session=session).code == 0
    for response in (
        await broker.ask_later(46, body=json.dumps({"subscriptionData": data}).encode()),
        await broker.ask_later(11, fields(text)),
        await broker.ask_later(11, fields("", sysFlag="0"), session=session),
    ):
        assert (response.code, cause in response.remark) == (23, True)
    assert await pull(broker, "n = 0") == (0, [0], 1)

"""Quotas limit what an account or a topic stores, whichever way its sends take."""

import pytest
import trio

from broker_trio.broker.config import BrokerConfig, QuotasSection, check
from broker_trio.broker.metrics.samples import broker_samples
from broker_trio.model.codes import ResponseCode
from broker_trio.model.settings.convert import read_setting
from broker_trio.model.settings.units import ByteRate
from broker_trio.remoting.connection import DELAYED_MAX
from broker_trio.wire.records.batch import BatchItem, encode_batch
from broker_trio.wire.sends.forwarded import decode_round
from tests.unit.broker.fakes import Producer, running, send_fields
from tests.unit.broker.produce.bursts import frame

TEN = QuotasSection(topic_messages_per_s={"*": 10, "free": 0, "large": 20})


def accepted(broker, count, topic="T", body=b"x"):
    return sum(broker.ask(310, send_fields(b=topic), body).code == 0 for _ in range(count))


async def test_each_topic_has_its_own_rate_and_one_second_of_burst(autojump_clock):
    async with running(quotas=TEN) as broker:
        counts = [accepted(broker, 30, topic) for topic in ("T", "U", "large", "free")]
        assert counts == [10, 10, 20, 30]
        await trio.sleep(0.35)
        assert accepted(broker, 30) == 3
        await trio.sleep(60)
        assert accepted(broker, 30) == 10


async def test_refusal_names_the_quota_is_delayed_and_is_counted(autojump_clock):
    async with running(quotas=TEN) as broker:
        accepted(broker, 12)
        response = broker.ask(310, send_fields(), b"x")
        assert (response.code, 0.1 <= response.delay_s <= 0.9) == (ResponseCode.SYSTEM_BUSY, True)
        assert "topic T is beyond its 10 messages" in response.remark
        assert "quotas.topic_messages_per_s" in response.remark
        samples = broker_samples(broker.parts, broker.disk.usage(), 0)
        assert [(one.labels, one.value) for one in samples if "quota" in one.name] == [
            (("topic_messages_per_s", "T"), 3)
        ]


async def test_batch_above_the_rate_passes_and_is_paid_for(autojump_clock):
    async with running(quotas=TEN) as broker:
        batch = encode_batch([BatchItem(0, b"x", b"")] * 30)
        assert broker.ask(320, send_fields(m="true"), batch).code == 0
        await trio.sleep(2)
        assert accepted(broker, 5) == 0
        await trio.sleep(0.25)
        assert accepted(broker, 5) == 2


async def test_bytes_count_as_stored_and_refused_sends_cost_nothing(autojump_clock):
    async with running(quotas=QuotasSection(topic_bytes_per_s={"T": 5_000})) as broker:
        for _ in range(9):
            assert broker.ask(310, send_fields(e="99"), bytes(4_000)).code != 0
        assert accepted(broker, 9, body=bytes(1_100)) == 4


async def test_burst_stops_at_the_quota_and_reading_stops_at_many_refusals(autojump_clock):
    quotas = QuotasSection(topic_messages_per_s={"T": 50})
    async with running(quotas=quotas) as broker:
        producer = Producer(broker)
        producer.send(b"".join(frame(n) for n in range(30)))
        producer.send(b"".join(frame(n) for n in range(1_000)))
        assert producer.stats.frames_in == 50 + DELAYED_MAX
        assert [one.code for one in decode_round(producer.responses())] == [0] * 50
        await trio.sleep(1)
        assert producer.responses().count(b"[QUOTA]") == DELAYED_MAX


async def test_quota_does_not_hold_back_an_acknowledged_delayed_message(autojump_clock):
    async with running("schedule", quotas=TEN) as broker:
        for _ in range(10):
            assert broker.ask(310, send_fields(i="DELAY\x011\x02"), b"x").code == 0
        assert accepted(broker, 1) == 0
        await trio.sleep(0.95)
        assert accepted(broker, 30) == 9
        await trio.sleep(0.2)
        assert len(broker.messages()) == 19


@pytest.mark.parametrize(
    ("value", "rates"),
    [
        ({"shop": "1 KiB", "*": 5}, {"shop": 1_024, "*": 5}),
        ('{ shop = "1 KiB" }', {"shop": 1_024}),
        ("2 KiB", {"*": 2_048}),
    ],
)
def test_quota_is_read_from_a_table_its_text_or_one_value(value, rates):
    assert read_setting(dict[str, ByteRate], value) == rates


def test_negative_quota_and_account_quota_without_accounts_are_refused():
    quotas = QuotasSection(account_bytes_per_s={"a": 1}, topic_bytes_per_s={"T": -1})
    without_accounts, negative = check(BrokerConfig(quotas=quotas))
    assert "auth.mode" in without_accounts
    assert "T = -1" in negative

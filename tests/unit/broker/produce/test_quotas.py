"""Quotas limit what an account or a topic stores, whichever way its sends take."""

import pytest
import trio

from broker_trio.broker.config import BrokerConfig, QuotasSection, check
from broker_trio.broker.metrics.samples import broker_samples
from broker_trio.broker.produce.quotas import Quota
from broker_trio.model.codes import ResponseCode
from broker_trio.model.settings.convert import read_setting
from broker_trio.model.settings.units import ByteRate
from broker_trio.model.topic import TopicConfig
from broker_trio.remoting.connection import DELAYED_MAX
from broker_trio.wire.records.batch import BatchItem, encode_batch
from tests.unit.access.lone_server import SHOP, LoneServer
from tests.unit.access.rig import account
from tests.unit.broker.fakes import Producer, running, send_fields
from tests.unit.broker.produce.ways import message

TEN = QuotasSection(topic_messages_per_s={"*": 10, "free": 0, "large": 20})


def connect(way, broker):
    way.connect(broker)
    for topic in ("T2", "large", "free"):
        broker.parts.topics.put(TopicConfig(topic, 1, 1))


async def test_each_topic_has_its_own_rate_and_one_second_of_burst(autojump_clock, way):
    async with running(quotas=TEN) as broker:
        connect(way, broker)
        counts = [way.count_accepted(21, topic) for topic in ("T", "T2", "large", "free")]
        assert counts == [10, 10, 20, 21]
        await trio.sleep(0.35)
        assert way.count_accepted(5) == 3
        await trio.sleep(3)
        assert way.count_accepted(12) == 10


async def test_each_account_has_one_rate_for_all_its_topics(autojump_clock, way):
    other = account("other", "Topic:T Pub")
    quotas = QuotasSection(account_messages_per_s={"*": 3})
    async with running(quotas=quotas, access=LoneServer(SHOP, other).access) as broker:
        connect(way, broker)
        assert way.send(message(sender=SHOP), 2) == 2
        assert way.count_accepted(3, "T2", sender=SHOP) == 1
        assert way.count_accepted(5, sender=other) == 3


async def test_refusal_names_the_quota_is_delayed_and_is_counted(autojump_clock, way):
    async with running(quotas=TEN) as broker:
        way.connect(broker)
        way.count_accepted(13)
        await trio.sleep(0.099)
        assert len(way.responses()) == 10
        await trio.sleep(0.802)
        response = way.responses()[12]
        assert response.code == ResponseCode.SYSTEM_BUSY
        assert "topic T is beyond its 10 messages" in response.remark
        assert "quotas.topic_messages_per_s" in response.remark
        samples = broker_samples(broker.parts, broker.disk.usage(), 0)
        assert [(one.labels, one.value) for one in samples if "quota" in one.name] == [
            (("topic_messages_per_s", "T"), 3)
        ]


async def test_batch_above_the_rate_passes_and_is_paid_for(autojump_clock, way):
    async with running(quotas=TEN) as broker:
        way.connect(broker)
        batch = encode_batch([BatchItem(0, b"x", b"")] * 30)
        assert broker.ask(320, send_fields(m="true"), batch).code == 0
        await trio.sleep(2)
        assert way.count_accepted(5) == 0
        await trio.sleep(0.25)
        assert way.count_accepted(5) == 2


async def test_bytes_count_as_stored_and_refused_sends_cost_nothing(autojump_clock, way):
    async with running(quotas=QuotasSection(topic_bytes_per_s={"T": 5_000})) as broker:
        way.connect(broker)
        assert way.count_accepted(9, body=bytes(4_000), e="99") == 0
        assert way.count_accepted(9, body=bytes(1_100)) == 4
        await trio.sleep(2)
        assert way.send(message(body=bytes(1_100)), 9) == 4


@pytest.mark.parametrize("count", [10, 11])
async def test_sends_of_one_read_use_the_quota_up_to_its_last_token(autojump_clock, way, count):
    async with running(quotas=TEN) as broker:
        way.connect(broker)
        assert way.send(message(), count) == 10


async def test_sends_stop_at_the_quota_and_wait_at_many_refusals(autojump_clock, way):
    quotas = QuotasSection(topic_messages_per_s={"T": 50})
    async with running(quotas=quotas) as broker:
        way.connect(broker)
        assert way.send(message(), 30) == 30
        way.producer.send(message() * 1_000)
        assert (way.offered > 30) == way.is_burst
        assert way.producer.stats.frames_in == 50 + DELAYED_MAX + 1  # The last one waits.
        assert [one.code for one in way.responses()] == [0] * 50
        await trio.sleep(1)
        assert way.producer.responses().count(b"[QUOTA]") == DELAYED_MAX


async def test_quota_does_not_hold_back_an_acknowledged_delayed_message(autojump_clock, way):
    async with running("schedule", quotas=TEN) as broker:
        way.connect(broker)
        assert way.send(message(more="DELAY\x011\x02"), 10, is_usual=False) == 10
        assert way.count_accepted(1) == 0
        await trio.sleep(0.95)
        assert way.count_accepted(12) == 9
        await trio.sleep(0.2)
        assert len(broker.messages()) == 19


def test_changed_rates_keep_the_debt_of_a_name_that_is_still_limited():
    quota = Quota("topic_messages_per_s", {"a": 10, "b": 10})
    for name in "ab":
        quota.bucket(name, 5.0).tokens = -4
    quota.change_rates({"a": 6})
    assert quota.bucket("a", 6.0).tokens == 2
    assert quota.bucket("b", 6.0) is None


def test_sender_without_an_account_has_no_quota_of_an_account():
    assert Quota("account_messages_per_s", {"*": 1}).bucket("", 0.0) is None


def test_buckets_are_limited(monkeypatch):
    monkeypatch.setattr("broker_trio.broker.produce.quotas.BUCKETS_MAX", 2)
    quota = Quota("topic_messages_per_s", {"*": 1})
    assert [quota.bucket(name, 0.0) and len(quota.buckets) for name in "abc"] == [1, 2, 1]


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


async def test_throttled_sender_does_not_break_up_the_bursts_of_others(autojump_clock, way):
    async with running(quotas=TEN) as broker:
        connect(way, broker)
        Producer(broker, bursts=way.is_burst).connection.receive(message() * 11)
        way.producer.send(message("free") * 5)
        assert (len(broker.messages()), way.producer.batches) == (10, [5] * way.is_burst)

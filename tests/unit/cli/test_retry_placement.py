"""Dead letters lie on a broker that keeps their topic long enough, or `doctor` says so."""

from math import inf

import pytest

from broker_trio.client.errors import BrokerRefused
from broker_trio.model.codes import RequestCode
from broker_trio.model.route import Perm
from broker_trio.model.topic import TopicConfig
from broker_trio.wire.headers.admin import CreateTopicRequestHeader
from tests.unit.cli.retentions import live_with_retentions

pytestmark = pytest.mark.medium


@pytest.fixture(scope="module")
def cluster():
    with live_with_retentions() as running:
        running.run("topic", "create", "audit", "--retention", "30d")
        running.run("topic", "create", "clicks")
        yield running


def give_up(cluster, group, topic, broker):
    """Send a message to the retry topic as an orderly Java consumer does."""

    async def send(it):
        locks = it.rocketmq.parts(broker).locks
        locks.try_lock(group, it.queue(f"%RETRY%{group}", 0, broker), "java", inf)
        await it.send(f"%RETRY%{group}", b"x", broker=broker, RETRY_TOPIC=topic, DELAY="3")

    cluster.do(send)


def count_letters(cluster, group):
    dead = cluster.do(lambda it: it.admin.dead_letters.of(group))
    return {one.queue.broker_name: one.waiting for one in dead.queues}


def find_warnings(cluster, subject):
    findings = cluster.json("doctor", code=None)["findings"]
    return [
        one for one in findings if (one["check"], one["subject"]) == ("topic retention", subject)
    ]


def test_short_broker_refuses_a_dead_letter_with_a_code_that_java_repeats(cluster):
    cluster.run("group", "create", "auditors")
    for _ in range(2):  # The second refusal comes from the cache.
        with pytest.raises(BrokerRefused, match="dead letters to broker-b") as refusal:
            give_up(cluster, "auditors", "audit", "broker-a")
        assert refusal.value.code == 14
    for broker in ("broker-b", "broker-c"):
        give_up(cluster, "auditors", "audit", broker)
    assert count_letters(cluster, "auditors") == {"broker-b": 1, "broker-c": 1}
    assert find_warnings(cluster, "group auditors") == []


@pytest.mark.parametrize(
    ("topic", "broker"), [("clicks", "broker-a"), ("clicks", "broker-b"), ("deleted", "broker-a")]
)
def test_dead_letter_of_a_topic_without_a_retention_is_stored_anywhere(cluster, topic, broker):
    group = f"{topic}-on-{broker}"
    cluster.run("group", "create", group)
    give_up(cluster, group, topic, broker)
    assert count_letters(cluster, group) == {broker: 1}


def test_letter_that_no_better_broker_takes_is_stored_and_doctor_names_it(cluster):
    cluster.run("group", "create", "stranded")
    closed = TopicConfig("%RETRY%stranded", 1, 1, perm=int(Perm.READ))
    cluster.do(lambda it: it.admin.topics.put(closed, "", "broker-b"))
    give_up(cluster, "stranded", "audit", "broker-a")
    (finding,) = find_warnings(cluster, "group stranded")
    assert finding["level"] == "warn"
    assert "broker-a keeps 1 dead letter of topic audit for 3d, and not for 30d" in finding["text"]
    cluster.run("dlq", "dismiss", "stranded", "--yes")
    assert find_warnings(cluster, "group stranded") == []


def test_doctor_names_a_short_broker_that_has_got_the_topic_behind_its_back(cluster):
    cluster.run("topic", "create", "spread", "--retention", "30d")
    assert find_warnings(cluster, "topic spread") == []

    async def update_topic_as_mqadmin(it):
        header = CreateTopicRequestHeader(
            topic="spread", default_topic="TBW102", read_queue_nums=8, write_queue_nums=8, perm=6,
            topic_filter_type="SINGLE_TAG", order=False,
        )  # fmt: skip
        await it.calls.ask(cluster.brokers["broker-a"], RequestCode.UPDATE_AND_CREATE_TOPIC, header)

    cluster.do(update_topic_as_mqadmin)
    (finding,) = find_warnings(cluster, "topic spread")
    assert "also takes messages on broker-a, which keeps them for 3d" in finding["text"]
    cluster.run(*finding["advice"].split()[1:])
    assert find_warnings(cluster, "topic spread") == []

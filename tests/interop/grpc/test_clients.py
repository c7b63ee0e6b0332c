"""The official gRPC clients send and consume each type of message, with and without accounts."""

import time
from contextlib import suppress

import pytest

from tests.interop.driver import ClientError
from tests.interop.grpc.clients import LANGUAGES
from tests.interop.grpc.receiving import attempts, bodies, pushed, take, wait_for_acks
from tests.waiting import wait_for

BESIDES_THE_PROMISES = pytest.mark.parametrize(
    ("language", "site"),
    [
        (language, site)
        for site in ("open", "secured")
        for language in LANGUAGES
        if (language, site) != ("java", "open")
    ],
    indirect=True,
)
"""tests/interop/promises runs these scenarios with Java and without accounts."""


def test_simple_consumer_filters_changes_and_acknowledges(language, site, start):
    topic, group = site.topic(), site.group()
    producer = start(language, site, "producer", topic)
    consumer = start(language, site, "simple", topic, group=group, filter="new||paid")
    assert consumer.receive() == []
    producer.send(topic, "skipped", tag="old")
    sent = producer.send(topic, "订单", tag="new", key="o-17", colour="blue")
    (first,) = take(consumer, 1, ack=False)
    expected = {
        "id": sent, "topic": topic, "body": "订单", "tag": "new", "keys": ["o-17"],
        "properties": {"colour": "blue"}, "fifo": "", "attempt": 1,
    }  # fmt: skip
    assert expected == {name: first[name] for name in expected}
    consumer.ask("change", message=sent, invisible_s=1)
    (again,) = take(consumer, 1)
    assert expected | {"attempt": 2} == {name: again[name] for name in expected}
    producer.send(topic, "large", repeat=100_000, tag="paid")  # beyond the windows of HTTP/2
    assert bodies(take(consumer, 1)) == ["large" * 100_000]
    wait_for_acks(site, group, topic)


@BESIDES_THE_PROMISES
def test_push_consumer_retries_and_makes_dead_letters(language, site, start):
    topic, group = site.topic(), site.group(retry_max_times=1)
    producer = start(language, site, "producer", topic)
    for body in ("fine", "flaky", "poison"):
        producer.send(topic, body)
    compressed = "from remoting " * 1_000
    site.mq.send(topic, compressed)
    consumer = start(language, site, "push", topic, group=group)
    wait_for(lambda: site.stored(f"%DLQ%{group}"), "a dead letter")
    wait_for_acks(site, group, topic)
    assert sorted(attempts(consumer.seen())) == [
        ("fine", 1), ("flaky", 1), ("flaky", 2), (compressed, 1), ("poison", 1), ("poison", 2),
    ]  # fmt: skip
    assert site.stored(f"%DLQ%{group}") == ["poison"]


@BESIDES_THE_PROMISES
def test_fifo_messages_keep_their_order_through_failures(language, site, start):
    topic = site.topic("FIFO")
    producer = start(language, site, "producer", topic)
    steps = ["first", "flaky", "poison", "last"]
    for body in steps:
        producer.send(topic, body, fifo="order-17")
    # Both groups are created beforehand, and neither as an ordered one.
    group = site.group(retry_max_times=1)
    push = start(language, site, "push", topic, group=group)
    simple_group = site.group(retry_max_times=16)
    one, other = (start(language, site, "simple", topic, group=simple_group) for _ in range(2))
    held = take(one, 4, ack=False)
    producer.send(topic, "later", fifo="order-17")
    assert other.receive() == []
    for message in held:
        one.ask("ack", message=message["id"])
    assert bodies(held + take(other, 1)) == [*steps, "later"]
    assert {message["fifo"] for message in held} == {"order-17"}
    wait_for_acks(site, group, topic)
    assert bodies(push.seen()) == ["first", "flaky", "flaky", "poison", "poison", "last", "later"]
    assert site.stored(f"%DLQ%{group}") == ["poison"]


@BESIDES_THE_PROMISES
def test_delayed_and_transactional_messages_wait_for_their_time_or_commit(language, site, start):
    topics = delayed, transactional = site.topic("DELAY"), site.topic("TRANSACTION")
    producer = start(language, site, "producer", *topics)
    push = start(language, site, "push", *topics, group=site.group())
    simple = start(language, site, "simple", *topics, group=site.group())
    at_s = int(time.time()) + 3
    producer.send(delayed, "on-time", at_s=at_s)
    producer.send(delayed, "tomorrow", at_s=at_s + 86_400)
    for body in ("rollback", "commit"):
        producer.ask(body, message=producer.send(transactional, body, transaction=1))
    for body in ("rollback-by-check", "commit-by-check"):
        producer.send(transactional, body, transaction=1)
    for got in (take(simple, 3), pushed(push, 3)):
        assert sorted(bodies(got)) == ["commit", "commit-by-check", "on-time"]
        assert got[bodies(got).index("on-time")]["seen_ms"] >= at_s * 1_000
    assert sorted(site.stored(transactional)) == ["commit", "commit-by-check"]


def test_a_send_without_the_right_is_refused(language, secured_site, start):
    """Python and Node do not show why they got no route."""
    topic, no_route = secured_site.topic(), "40100" if language == "java" else "to fetch topic"
    for account, text in [
        ({"user": None}, no_route),
        ({"secret": "mistyped"}, no_route),
        ({"user": "reader"}, "reader may not Pub"),
    ]:
        with pytest.raises(ClientError, match=text):
            start(language, secured_site, "producer", topic, **account).send(topic, "refused")
    assert secured_site.stored(topic) == []


class Application:
    """One language's producer and consumers, on topics of all four types."""

    def __init__(self, language, site, start):
        kinds = ("NORMAL", "FIFO", "DELAY", "TRANSACTION")
        self.site, self.topics = site, {kind: site.topic(kind) for kind in kinds}
        normal, fifo, *later = self.topics.values()
        self.producer = start(language, site, "producer", *self.topics.values())
        self.groups = site.group(), site.group(consume_message_orderly=True), site.group()
        self.push = start(language, site, "push", normal, *later, group=self.groups[0])
        self.ordered = start(language, site, "push", fifo, group=self.groups[1])
        self.simple = start(language, site, "simple", normal, group=self.groups[2])

    def before(self):
        """Leave a reservation, a timer and a transaction open."""
        send, topics = self.producer.send, self.topics
        send(topics["NORMAL"], "before")
        (self.reserved,) = take(self.simple, 1, ack=False)
        send(topics["FIFO"], "1", fifo="order-17")
        pushed(self.push, 1)
        pushed(self.ordered, 1)
        send(topics["DELAY"], "delayed", at_s=int(time.time()) + 3)
        self.transaction = send(topics["TRANSACTION"], "commit", transaction=1)

    def wait_until_logged(self):
        """An offset moves when the record of its ack is confirmed.

        The FIFO message was sent after the open reservation began, so that reservation is logged by
        then, too.
        """
        wait_for_acks(self.site, self.groups[0], self.topics["NORMAL"])
        wait_for_acks(self.site, self.groups[1], self.topics["FIFO"])

    def reconnect(self):
        """Until its connections are back, a client fails calls by itself."""

        def works(call):
            with suppress(ClientError):
                call()
                return True
            return False

        normal = self.topics["NORMAL"]
        wait_for(lambda: works(lambda: self.simple.receive(1)), "a receive")
        wait_for(lambda: works(lambda: self.producer.send(normal, "before")), "a send")

    def after(self):
        self.producer.send(self.topics["NORMAL"], "after")
        for body in "23":
            self.producer.send(self.topics["FIFO"], body, fifo="order-17")
        self.producer.ask("commit", message=self.transaction)
        self.simple.ask("ack", message=self.reserved["id"])

    def check(self):
        """A fault may repeat messages, but neither lose nor reorder them."""
        expected = {"before", "after", "delayed", "commit"}
        wait_for(lambda: set(bodies(self.push.seen())) == expected, "the push consumer's messages")
        wait_for(lambda: "3" in bodies(self.ordered.seen()), "the ordered messages")
        assert list(dict.fromkeys(bodies(self.ordered.seen()))) == ["1", "2", "3"]
        got = []
        while "after" not in got:
            got += bodies(take(self.simple, 1))
        wait_for_acks(self.site, self.groups[1], self.topics["FIFO"])
        assert self.site.stored(self.topics["TRANSACTION"]) == ["commit"]


@pytest.mark.parametrize("fault", ["proxy_restarted", "master_killed"])
def test_handles_timers_and_transactions_outlive_a_fault(site, start, fault):
    """All languages share one fault, which takes seconds. At a failover no call may fail."""
    applications = {language: Application(language, site, start) for language in LANGUAGES}
    for application in applications.values():
        application.before()
    for application in applications.values():
        application.wait_until_logged()
    with getattr(site, fault)():
        for application in applications.values():
            if fault == "proxy_restarted":
                application.reconnect()
            application.after()
        for application in applications.values():
            application.check()

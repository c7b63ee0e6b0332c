"""The official Java and Node clients send to and consume lite topics through our proxy.

All tests share a pair and a proxy with two workers, which enforce accounts and TLS.
"""

import time
import uuid
from contextlib import ExitStack, closing

import pytest

from tests.interop.driver import ClientError
from tests.interop.grpc.clients import GrpcClient, start_driver
from tests.interop.grpc.conftest import driver_of, secure_files, start
from tests.interop.grpc.receiving import attempts, bodies, pushed, take
from tests.interop.grpc.site import GrpcSite
from tests.interop.pairs import tell
from tests.waiting import wait_for

__all__ = ["driver_of", "secure_files", "start"]

LANGUAGES = ("java", "node")
each_language = pytest.mark.parametrize("language", LANGUAGES)


@pytest.fixture(scope="module")
def site(tmp_path_factory, secure_files):
    with ExitStack() as stack:
        yield GrpcSite(tmp_path_factory.mktemp("lite"), secure_files, stack, proxy_workers=2)


@pytest.fixture(scope="module", autouse=True)
def expiring_parent(site):
    """Its one lite topic has an unread message, and expires while the first tests run."""
    parent = f"shop-{uuid.uuid4().hex[:8]}"
    site.mq.wait(site.mq.client.admin.lite.create_parent, parent, expiration_minutes=1)
    site.mq.send(parent, "unread", lite_topic="a")
    return parent


def create_group(site, parent, **options):
    name = f"shop-{uuid.uuid4().hex[:8]}"
    site.mq.wait(site.mq.client.admin.lite.create_group, name, parent, **options)
    return name


def of_lite_topic(messages, name):
    return [message for message in messages if message["lite"] == name]


def wait_for_body(consumer, body):
    wait_for(lambda: body in bodies(consumer.seen()), f"the message {body}")


@each_language
def test_push_consumer_retries_suspends_and_makes_dead_letters_in_order(language, site, start):
    parent = site.topic("LITE")
    group = create_group(site, parent, retries=1)
    producer = start(language, site, "producer", parent)
    for body in ("first", "pause", "flaky", "poison", "last"):
        producer.send(parent, body, lite="a")
    producer.send(parent, "of-nobody", lite="c")
    consumer = start(language, site, "lite_push", parent, group=group)
    consumer.ask("subscribe", lite="a")
    consumer.ask("subscribe", lite="b")
    wait_for_body(consumer, "last")
    assert attempts(consumer.seen()) == [
        ("first", 1), ("pause", 1), ("pause", 1), ("flaky", 1), ("flaky", 2), ("poison", 1),
        ("poison", 2), ("last", 1),
    ]  # fmt: skip
    assert site.stored(f"%DLQ%{group}") == ["poison"]

    consumer.ask("unsubscribe", lite="a")
    producer.send(parent, "unsubscribed", lite="a")
    site.mq.send(parent, "from-python", lite_topic="b")
    wait_for_body(consumer, "from-python")
    assert bodies(consumer.seen())[8:] == ["from-python"]
    consumer.ask("subscribe", lite="a")
    wait_for_body(consumer, "unsubscribed")
    assert bodies(consumer.seen())[8:] == ["from-python", "unsubscribed"]


def test_simple_consumers_share_a_lite_topic_one_batch_at_a_time(site, start):
    parent = site.topic("LITE")
    group = create_group(site, parent, retries=1)
    one = start("java", site, "lite_simple", parent, group=group)
    other = start("java", site, "lite_simple", parent, group=group)
    for consumer in (one, other):
        consumer.ask("subscribe", lite="a")
    site.mq.send(parent, "held", lite_topic="a")
    (held,) = take(one, 1, ack=False)
    site.mq.send(parent, "next", lite_topic="a")
    assert other.receive() == []
    one.ask("change", message=held["id"], invisible_s=1)
    assert attempts(take(other, 2)) == [("held", 1), ("next", 1)]


@each_language
def test_start_options_move_the_groups_offset(language, site, start):
    parent = site.topic("LITE")
    names = ("min", "max", "last", "offset", "tail", "time")
    for name in names:
        site.mq.send_batch(parent, ["0", "1"], lite_topic=name)
    consumer = start(language, site, "lite_push", parent, group=create_group(site, parent))
    since_ms = int(time.time() * 1_000)
    for name in names:
        site.mq.send(parent, "2", lite_topic=name)
    consumer.ask("subscribe", lite="tail", start="max")
    consumer.ask("unsubscribe", lite="tail")
    values = {"offset": 1, "tail": 2, "time": since_ms}
    for name in names:
        consumer.ask("subscribe", lite=name, start=name, value=values.get(name, 0))
        site.mq.send(parent, "3", lite_topic=name)
    wait_for(lambda: bodies(consumer.seen()).count("3") == len(names), "the last messages")
    seen = consumer.seen()
    assert {name: "".join(bodies(of_lite_topic(seen, name))) for name in names} == {
        "min": "0123", "max": "3", "last": "0123", "offset": "123", "tail": "123", "time": "23",
    }  # fmt: skip


def test_the_last_subscriber_of_an_exclusive_group_wins(site, start):
    parent = site.topic("LITE")
    group = create_group(site, parent, mode="exclusive")
    java = start("java", site, "lite_push", parent, group=group)
    node = start("node", site, "lite_push", parent, group=group)
    java.ask("subscribe", lite="a")
    node.ask("subscribe", lite="a")
    wait_for(lambda: java.ask("lite_topics") == [], "the notice to the loser")
    site.mq.send(parent, "for-node", lite_topic="a")
    wait_for_body(node, "for-node")
    java.ask("subscribe", lite="a")
    site.mq.send(parent, "for-java", lite_topic="a")
    wait_for_body(java, "for-java")
    assert (bodies(java.seen()), bodies(node.seen())) == (["for-java"], ["for-node"])


@each_language
def test_a_wildcard_group_gets_all_and_refusals_name_their_cause(language, site, start):
    parent = site.topic("LITE")
    producer = start(language, site, "producer", parent)
    producer.send(parent, "old", lite="a")
    wildcard = create_group(site, parent, mode="wildcard")
    consumer = start(language, site, "lite_push", parent, group=wildcard)
    producer.send(parent, "new", lite="b")
    assert sorted(bodies(pushed(consumer, 2))) == ["new", "old"]

    with pytest.raises(ClientError, match="characters other than"):
        producer.send(parent, "refused", lite="a/b")
    with pytest.raises(ClientError, match="wildcard"):
        consumer.ask("subscribe", lite="a")
    for group, text in [
        (site.group(), "does not exist.*--lite-parent"),
        (site.group(retry_max_times=1), "bound to no parent"),
        (create_group(site, site.topic("LITE")), f"not to {parent}"),
        ("forbidden", "shop may not Sub"),
    ]:
        with pytest.raises(ClientError, match=text):
            start(language, site, "lite_push", parent, group=group).ask("subscribe", lite="a")


def test_message_of_a_killed_consumer_goes_to_another_member(site, start, tmp_path):
    parent = site.topic("LITE")
    group = create_group(site, parent)
    options = {**site.access, "topics": parent, "group": group}
    with closing(start_driver("java", tmp_path)) as driver:
        doomed = GrpcClient(driver, "lite_push", options)
        doomed.ask("subscribe", lite="a")
        site.mq.send(parent, "slow", lite_topic="a")
        wait_for_body(doomed, "slow")
        survivor = start("node", site, "lite_push", parent, group=group)
        survivor.ask("subscribe", lite="a")
        site.mq.send(parent, "next", lite_topic="a")
    assert attempts(pushed(survivor, 2)) == [("slow", 2), ("next", 1)]


def test_an_expired_lite_topic_begins_again_without_its_unread_messages(
    site, start, expiring_parent
):
    parent = expiring_parent
    page = site.mq.client.admin.lite.page
    wait_for(lambda: not site.mq.wait(page, parent).rows, "the expiry", 150)
    consumers = [
        start(language, site, "lite_push", parent, group=create_group(site, parent))
        for language in LANGUAGES
    ]
    for consumer in consumers:
        consumer.ask("subscribe", lite="a")
    site.mq.send(parent, "new", lite_topic="a")
    for consumer in consumers:
        assert bodies(pushed(consumer, 1)) == ["new"]
    assert site.stored(parent) == ["unread", "new"]


def test_subscribers_go_on_in_order_after_a_failover(site, start, capsys):
    """The clients repeat their sets only 30 s after their start, so the proxy has done it."""
    parent = site.topic("LITE")
    producer = start("java", site, "producer", parent)
    groups = {language: create_group(site, parent) for language in LANGUAGES}
    consumers = [start(name, site, "lite_push", parent, group=groups[name]) for name in LANGUAGES]
    for consumer in consumers:
        consumer.ask("subscribe", lite="a")
    producer.send(parent, "1", lite="a")
    for consumer in consumers:
        wait_for_body(consumer, "1")
    with site.master_killed():
        wait_for(lambda: site.routed() == site.b.address, "the failover")
        routed_ms = time.time() * 1_000
        for body in "234":
            producer.send(parent, body, lite="a")
        for consumer in consumers:
            wait_for_body(consumer, "4")
    for consumer in consumers:
        seen = consumer.seen()
        assert list(dict.fromkeys(bodies(seen))) == ["1", "2", "3", "4"]
        pause_s = (seen[bodies(seen).index("2")]["seen_ms"] - routed_ms) / 1_000
        tell(capsys, f"a lite subscriber went on {pause_s:.1f} s after the route had changed")
        assert pause_s < 15

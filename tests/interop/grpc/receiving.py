"""Receives messages with the official gRPC clients."""

import time

from tests.waiting import WAIT_S, wait_for


def take(consumer, count, *, ack=True):
    """Receive at least `count` messages with a simple consumer."""
    got, end = [], time.monotonic() + WAIT_S
    while len(got) < count:
        assert time.monotonic() < end, f"{count} messages expected: {got}"
        for message in consumer.receive():
            got.append(message)
            if ack:
                consumer.ask("ack", message=message["id"])
    return got


def pushed(consumer, count):
    wait_for(lambda: len(consumer.seen()) >= count, f"{count} deliveries")
    return consumer.seen()


def wait_for_acks(site, group, *topics):
    for topic in topics:
        wait_for(lambda topic=topic: not site.unacknowledged(group, topic), f"acks in {topic}")


def bodies(messages):
    return [message["body"] for message in messages]


def attempts(messages):
    return [(message["body"], message["attempt"]) for message in messages]

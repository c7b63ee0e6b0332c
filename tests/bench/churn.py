"""Builds the requests of short-lived clients of four kinds."""

import json

from broker_trio.model.codes import RequestCode, ResponseCode
from tests.hostile import asks

GROUPS = 50  # consumer groups are stored until they are deleted, so clients share them
TOPIC, PRICED = "orders", "priced"
PRICES = 256  # messages, each with another value for the SQL92 filters
PULLED = (0, ResponseCode.PULL_NOT_FOUND, ResponseCode.PULL_RETRY_IMMEDIATELY)


def heartbeat(number, *subscriptions):
    """Every client has its own id and producer group."""
    consumer = {"groupName": group_of(number), "subscriptionDataSet": subscriptions}
    body = {
        "clientID": f"10.0.0.1@{number}",
        "producerDataSet": [{"groupName": f"job-{number}"}],
        "consumerDataSet": [consumer] if subscriptions else [],
    }
    return asks.ask(RequestCode.HEART_BEAT, body=json.dumps(body).encode())


def group_of(number):
    return f"billing-{number // len(KINDS) % GROUPS}"


def priced(number):
    return asks.send(PRICED, i=f"amount\x01{number}\x02")


def producer(number):
    sends = [
        asks.send(TOPIC, a=f"job-{number}", i=f"UNIQ_KEY\x01{number:024X}{each:08X}\x02")
        for each in range(5)
    ]
    return [heartbeat(number), *sends], []


def sql_consumer(number):
    """Its filter finds nothing in all messages of a topic, and then its pull is held."""
    text = f"amount > {PRICES + number}"
    wanted = {"topic": PRICED, "subString": text, "expressionType": "SQL92", "subVersion": number}
    body = json.dumps({"subscriptionData": wanted}).encode()
    pulls = [
        asks.pull(PRICED, group_of(number), tags=text, offset=offset, hold_ms=hold_ms)
        for offset, hold_ms in ((0, 0), (PRICES, 15_000))
    ]
    for pull in pulls:
        pull.ext["expressionType"] = "SQL92"
    check = asks.ask(RequestCode.CHECK_CLIENT_CONFIG, body=body)
    return [check, heartbeat(number, wanted), pulls[0]], pulls[1:]


def orderly_consumer(number):
    group, tags = group_of(number), f"paid || tag{number}"
    wanted = {"topic": PRICED, "subString": tags, "subVersion": number}
    lock = asks.lock(group, PRICED, client=f"10.0.0.1@{number}")
    asked = [heartbeat(number, wanted), lock, asks.commit(group, PRICED, PRICES)]
    return asked, [asks.pull(PRICED, group, tags=tags, offset=PRICES, hold_ms=15_000)]


def reader(number):
    return [heartbeat(number), asks.pull(TOPIC, group_of(number))], []


KINDS = {kind.__name__: kind for kind in (producer, sql_consumer, orderly_consumer, reader)}
"""Each gives the requests whose responses a client waits for, and those that it leaves open."""

"""Sends pop requests, and reads what they have committed."""

import time

from broker_trio.model.codes import RequestCode as Code
from broker_trio.wire.headers.base import from_ext
from broker_trio.wire.pop.handles import popped_messages
from broker_trio.wire.pop.headers import PopMessageResponseHeader
from tests.interop import raw
from tests.interop.differ import ext


def ask_pop(address, group, topic, **changes):
    fields = {
        "consumerGroup": group, "topic": topic, "queueId": -1, "maxMsgNums": 32, "initMode": 0,
        "invisibleTime": 600_000, "pollTime": 0, "bornTime": int(time.time() * 1_000) + 60_000,
    }  # fmt: skip
    return raw.ask(address, Code.POP_MESSAGE, ext(**fields | changes))


def popped(response):
    return popped_messages(
        from_ext(response.ext, PopMessageResponseHeader), response.body, "broker-a"
    )


def committed(address, group, topic):
    fields = ext(consumerGroup=group, topic=topic, queueId=0)
    return int(raw.ask(address, Code.QUERY_CONSUMER_OFFSET, fields).ext.get("offset", -1))


def admin(driver, cluster, text):
    reported = driver.ask(cluster, "mqadmin", *text.split(), "-b", cluster.broker)
    assert "success" in reported, reported

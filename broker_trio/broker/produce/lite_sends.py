"""Checks sends to lite topics. `waiting_sends.py` loads the names that are not in memory."""

from typing import Final

from broker_trio.broker.produce.admission import SendTarget
from broker_trio.broker.produce.properties import LITE_TOPIC_NAME, Scanned
from broker_trio.model.codes import ResponseCode
from broker_trio.model.errors import Refused
from broker_trio.model.lite import check_lite_topic, is_lite_parent
from broker_trio.model.message import OUR_ORIGIN_STORED, PROPERTY_SHARDING_KEY
from broker_trio.model.names import TRANS_HALF_TOPIC, is_dlq
from broker_trio.model.topic import TopicConfig
from broker_trio.store.lite.records import LiteKey
from broker_trio.wire.records.properties import find_property

EXCLUDED_PROPERTIES: Final = {
    PROPERTY_SHARDING_KEY.encode(): "message group",
    b"_SYS_MSG_PRIORITY_": "priority",
}


def choose_lite_topic(target: SendTarget, scanned: Scanned) -> str:
    """Return the lite topic that a message enters, or "". Raises `Refused`.

    It is for a message with `__LITE_TOPIC`, and for every message to a parent. A retry or a dead
    letter keeps that property only to say where it came from.
    """
    topic = target.config.topic_name
    if target.is_retry or is_dlq(topic):
        return ""
    if not scanned.lite_topic:
        # A replay restores what a topic had, also from before it became a parent.
        if find_property(scanned.stored, OUR_ORIGIN_STORED.encode()) is not None:
            return ""
        raise Refused(
            ResponseCode.MESSAGE_ILLEGAL,
            f"topic {topic} is a parent of lite topics, and no lite group would get a message "
            "without one: name it with lite_topic=, --lite-topic or the property __LITE_TOPIC",
        )
    try:
        check_lite_topic(scanned.lite_topic)
    except ValueError as error:
        raise Refused(ResponseCode.MESSAGE_ILLEGAL, str(error)) from None
    if not target.is_lite_parent:
        raise Refused(
            ResponseCode.MESSAGE_ILLEGAL,
            f"topic {topic} has no lite topics, because its message.type is not LITE: send "
            "without a lite topic (__LITE_TOPIC), or to a parent, which `broker-trio topic create "
            "NAME --lite` or the attribute +message.type=LITE makes",
        )
    excluded = _find_excluded_feature(scanned)
    if excluded:
        remark = f"a message for a lite topic takes no {excluded}"
        raise Refused(ResponseCode.MESSAGE_ILLEGAL, remark)
    return scanned.lite_topic


def _find_excluded_feature(scanned: Scanned) -> str:
    if scanned.diverted_to == TRANS_HALF_TOPIC:
        return "transaction"
    if scanned.diverted_to or scanned.delay_level:
        return "delay and no timer"
    for name, feature in EXCLUDED_PROPERTIES.items():
        if find_property(scanned.stored, name) is not None:
            return feature
    return ""


def find_lite_key(config: TopicConfig | None, properties: bytes) -> LiteKey | None:
    """Return the lite topic that a send to this topic names, unless it would be refused."""
    if config is None or not is_lite_parent(config):
        return None
    name = (find_property(properties, LITE_TOPIC_NAME) or b"").decode("utf-8", "replace")
    try:
        check_lite_topic(name)
    except ValueError:
        return None
    return config.topic_name, name

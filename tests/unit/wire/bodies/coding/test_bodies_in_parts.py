"""Tests that large bodies handled in parts give the same bytes as in one step."""

import pytest

from broker_trio.model.group import SubscriptionGroupConfig
from broker_trio.model.route import MessageQueue
from broker_trio.model.topic import DataVersion, TopicConfig
from broker_trio.runtime.slices import at_once
from broker_trio.wire.bodies.coding.codec import encode_body
from broker_trio.wire.bodies.coding.in_parts import encode_in_parts
from broker_trio.wire.bodies.group import SubscriptionGroupWrapper
from broker_trio.wire.bodies.offsets import (
    BrokerConsumeStats,
    ConsumerOffsetTable,
    ConsumeStats,
    OffsetWrapper,
)
from broker_trio.wire.bodies.route import TopicList
from broker_trio.wire.bodies.topic_config import TopicConfigSerializeWrapper
from broker_trio.wire.frames.command import Serialize

VERSION = DataVersion(1, 2, 3)
STATS = ConsumeStats({MessageQueue("T", "b", 0): OffsetWrapper(1, 2)}, 0.5)


def bodies(count: int):
    """Each kind that brokers respond with, with `count` entries; and whether keys are bare."""
    names = [f"n{number}" for number in range(count)]
    attributes = {"a": "null", 'b"': "ö"}
    topics = {name: TopicConfig(name, attributes=attributes) for name in names}
    groups = {name: SubscriptionGroupConfig(name) for name in names}
    return [
        (TopicConfigSerializeWrapper(VERSION, topics), False),
        (SubscriptionGroupWrapper(VERSION, groups, {"G": {"T": 1}}), False),
        (ConsumerOffsetTable(VERSION, {name: {0: 1, 7: 2} for name in names}), True),
        (BrokerConsumeStats(None, [{name: [STATS]} for name in names], 5), False),
        (TopicList(names), False),
    ]


@pytest.mark.parametrize("count", [0, 1, 3, 4, 23, 24, 255, 256, 300])
@pytest.mark.parametrize("serialize", [Serialize.JSON, Serialize.CBOR])
def test_parts_make_the_same_bytes(count: int, serialize: Serialize) -> None:
    """Whatever stands before `count` entries, and whichever dialect the body is written in."""
    for value, bare in bodies(count):

        def work(value=value, bare=bare):
            return encode_in_parts(value, serialize, bare_keys=bare, part=3)

        assert at_once(work()) == encode_body(value, serialize, bare_keys=bare)
        assert len(list(work())) == (-(-count // 3) if count > 3 else 0)


def test_a_table_of_65536_entries_has_a_longer_head() -> None:
    """The last step of CBOR's counts that a table here can reach."""
    value = TopicList([""] * 65_536)
    whole = at_once(encode_in_parts(value, Serialize.CBOR))
    assert whole == encode_body(value, Serialize.CBOR)

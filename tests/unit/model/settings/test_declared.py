"""The attributes that an inventory declares become keys, or are refused."""

import pytest

from broker_trio.model.settings.declared import read_declared


def test_attribute_with_a_key_is_replaced_by_it():
    entry = {"name": "orders", "attributes": {"reserve.time": 720, "message.type": "fifo"}}
    assert read_declared("topic", entry) == {
        "name": "orders", "retention": "720h", "attributes": {"message.type": "FIFO"},
    }  # fmt: skip


@pytest.mark.parametrize(
    ("kind", "keys", "attributes", "error"),
    [
        ("topic", {}, {"message.typ": "FIFO"}, "cannot be set for a topic, is it message.type?"),
        ("topic", {}, {"reserve.time": "long"}, "'long' is not a number"),
        ("topic", {"retention": "7d"}, {"reserve.time": 720}, "contradicts retention: 7d; delete"),
        ("topic", {}, {"lite.topic.expiration": 60}, "needs lite: true"),
        ("group", {}, {"lite.sub.model": "Exclusive"}, "need lite_parent"),
    ],
)
def test_wrong_attribute_is_refused_and_not_left_out(kind, keys, attributes, error):
    with pytest.raises(ValueError, match=error):
        read_declared(kind, {"name": "orders", **keys, "attributes": attributes})

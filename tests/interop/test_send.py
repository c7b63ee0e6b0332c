"""The Java client's ways to send: each message arrives whole and once, under both headers."""

import pytest

from tests.interop import send_cases
from tests.interop.clusters import Cluster
from tests.interop.driver import ClientError, Driver
from tests.interop.send_cases import bodies

MIB = 1 << 20
ZLIB = 0x300  # the bit COMPRESSED itself is gone: the reader has undone it


test_synchronous_sends_fill_each_queue_densely = (
    send_cases.synchronous_sends_fill_each_queue_densely
)


test_asynchronous_sends_each_call_back_with_success = (
    send_cases.asynchronous_sends_each_call_back_with_success
)


test_one_way_sends_arrive = send_cases.one_way_sends_arrive


test_a_batch_lies_in_one_queue_without_a_gap = send_cases.a_batch_lies_in_one_queue_without_a_gap


@pytest.mark.parametrize("options", [{}, {"random": "true"}], ids=["compressible", "random"])
def test_a_mebibyte_comes_back_as_it_was(
    cluster: Cluster, any_driver: Driver, topic: str, group: str, options: dict[str, str]
) -> None:
    """The client compresses and sets the flag; the broker keeps both as they are."""
    (result,) = any_driver.ask(cluster, "send", "sync", topic, 1, size=MIB, **options)
    assert result["status"] == "SEND_OK"
    (message,) = any_driver.ask(cluster, "pull", group, topic)
    assert message["size"] == MIB
    assert message["sysFlag"] & ZLIB == ZLIB
    assert (message["stored_size"] > MIB) is bool(options), "what was stored is the compressed body"


def test_oversized_body_is_refused_and_the_connection_survives(
    cluster: Cluster, any_driver: Driver, topic: str, group: str
) -> None:
    """5 MiB against a limit of 4 MiB: code 13, at once; the next send on the connection works."""
    with pytest.raises(ClientError) as caught:
        any_driver.ask(cluster, "send", "sync", topic, 1, size=5 * MIB, random="true")
    assert caught.value.code == 13
    any_driver.ask(cluster, "send", "sync", topic, 1)
    assert bodies(any_driver.ask(cluster, "pull", group, topic)) == ["m0"]


def test_keys_tags_and_properties_travel_with_the_message(
    cluster: Cluster, any_driver: Driver, topic: str, group: str
) -> None:
    """The consumer sees what the producer set, beside what the broker adds."""
    (result,) = any_driver.ask(
        cluster, "send", "sync", topic, 1, tag="TagA", key="order", property="colour:blue-grün"
    )
    (message,) = any_driver.ask(cluster, "pull", group, topic)
    assert (message["tags"], message["keys"]) == ("TagA", "order0")
    assert message["properties"]["colour"] == "blue-grün"
    assert message["properties"]["UNIQ_KEY"] == message["msgId"] == result["msgId"]
    assert message["properties"]["CLUSTER"] == "DefaultCluster"
    assert message["offsetMsgId"] == result["offsetMsgId"]
    assert message["bornHost"] == "127.0.0.1"


def test_a_large_property_set_is_stored_up_to_its_limit(
    cluster: Cluster, driver: Driver, topic: str, group: str
) -> None:
    """30,000 bytes of properties are kept, 33,000 are illegal (13): their length is a short."""
    driver.ask(cluster, "send", "sync", topic, 1, property="long:" + "x" * 30_000)
    (message,) = driver.ask(cluster, "pull", group, topic)
    assert message["properties"]["long"] == "x" * 30_000
    with pytest.raises(ClientError) as caught:
        driver.ask(cluster, "send", "sync", topic, 1, property="long:" + "x" * 33_000)
    assert caught.value.code == 13

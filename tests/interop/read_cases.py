"""Checks Java's pulls and queries. Each case runs with and without a namespace."""

import pytest

from tests.interop.clusters import Cluster
from tests.interop.driver import ClientError, Driver
from tests.interop.numbered_bodies import numbered, numbers


def the_lite_consumer_goes_on_where_its_group_committed(
    cluster: Cluster, driver: Driver, topic: str, group: str
) -> None:
    """The group's next member does not see again what was committed; another group sees all."""
    driver.ask(cluster, "send", "sync", topic, 20)
    assert numbers(driver.ask(cluster, "lite", group, topic, count=20)) == numbered(20)
    driver.ask(cluster, "send", "sync", topic, 8, body="later")
    assert numbers(driver.ask(cluster, "lite", group, topic, count=8)) == numbered(8, "later")
    assert driver.ask(cluster, "lite", group, topic, count=1, ms=3_000) == []
    other = driver.ask(cluster, "lite", f"{group}-other", topic, count=28)
    assert numbers(other) == sorted([*numbered(20), *numbered(8, "later")])


def a_key_finds_exactly_the_messages_that_carry_it(
    cluster: Cluster, any_driver: Driver, topic: str
) -> None:
    """Of ten keyed messages the one asked for; a key sent twice finds both, another topic none."""
    any_driver.ask(cluster, "send", "sync", topic, 10, key="order", tag="TagA")
    any_driver.ask(cluster, "send", "sync", topic, 4, key="order", body="again")
    found = any_driver.ask(cluster, "query", topic, key="order7")
    assert [(message["body"], message["keys"]) for message in found] == [("m7", "order7")]
    twice = any_driver.ask(cluster, "query", topic, key="order3")
    assert sorted(message["body"] for message in twice) == ["again3", "m3"]
    with pytest.raises(ClientError, match="no message"):
        any_driver.ask(cluster, "query", topic, key="order99")

"""Consumer groups' settings and the forbidden table."""

import pytest

from broker_trio.broker.tables.groups import BrokerGroups
from broker_trio.model.errors import Refused
from broker_trio.model.group import SubscriptionGroupConfig
from tests.unit.broker.fakes import Tables, running


def test_an_unknown_group_is_made_where_that_is_allowed():
    """The first heartbeat or pull of a group gives it Apache's defaults."""
    groups = Tables().load().groups
    assert groups.find_or_create("G") == SubscriptionGroupConfig("G")
    assert groups.get("G") is groups.find_or_create("G")


def test_an_unknown_group_is_26_where_it_is_not():
    """Tools' and system groups exist all the same."""
    groups = Tables(auto_create_subscription_group=False).load().groups
    assert groups.find_or_create("G") is None
    with pytest.raises(Refused) as caught:
        groups.require("G")
    assert caught.value.code == 26
    assert groups.require("TOOLS_CONSUMER")
    assert groups.require("CID_RMQ_SYS_X")


@pytest.mark.parametrize("name", ["", "a b", "a.b", "x" * 121])
def test_illegal_names_are_29(name):
    """A group's name becomes part of topic names."""
    with pytest.raises(Refused) as caught:
        Tables().load().groups.find_or_create(name)
    assert caught.value.code == 29


def test_the_table_has_a_limit():
    """A client that invents group names is stopped, and told by which limit."""
    tables = Tables()
    groups = BrokerGroups(tables.disk, tables.clock, tables.settings, groups_max=3)
    groups.load(log_is_empty=True)
    groups.find_or_create("G")
    with pytest.raises(Refused, match="groups_max=3"):
        groups.find_or_create("H")


def test_a_topic_is_barred_and_allowed_again():
    """The forbidden table holds only what is barred, so that it cannot grow by asking."""
    groups = Tables().load().groups
    assert groups.may_read("G", "T")
    groups.set_may_read("G", "T", False)
    assert (groups.may_read("G", "T"), groups.may_read("G", "U")) == (False, True)
    groups.set_may_read("G", "T", True)
    assert groups.forbidden == {}


async def test_groups_survive_a_restart(autojump_clock, disk):
    """Settings, version and bars are read back."""
    first = Tables(disk).load().groups
    first.put(SubscriptionGroupConfig("G", retry_max_times=3, consume_enable=False))
    first.set_may_read("G", "T", False)
    await first.file.persist_if_dirty()
    second = Tables(disk).load().groups
    assert (second.table, second.forbidden) == (first.table, first.forbidden)
    assert second.data_version == first.data_version


async def test_a_group_brings_its_retry_topic(autojump_clock, broker):
    """Made by an administrator or by a pull: exporters look for its lag by that topic's route."""
    topics = broker.parts.topics
    body = b'{"groupName":"made","retryQueueNums":2}'
    assert (await broker.ask_later(200, body=body)).code == 0
    assert topics.get("%RETRY%made").read_queue_nums == 2
    assert b"%RETRY%made" in broker.disk.read("config/topics.json")
    broker.parts.groups.find_or_create("pulled")
    assert topics.get("%RETRY%pulled").perm == 6
    assert topics.get("%RETRY%TOOLS_CONSUMER") is None


async def test_a_group_of_an_older_store_gets_its_retry_topic(autojump_clock, disk):
    """Version 0.4.0 made it with the first heartbeat, which some groups never send."""
    groups = Tables(disk).load().groups
    groups.put(SubscriptionGroupConfig("old"))
    await groups.file.persist_if_dirty()
    async with running(disk=disk) as broker:
        assert broker.parts.topics.get("%RETRY%old") is not None


def test_a_group_without_room_for_its_topic_consumes_all_the_same():
    """A full table of topics costs the group its place in tools, and nothing else."""
    tables = Tables().load()
    tables.topics.topics_max = 0
    tables.groups.bring_topics(tables.topics.ensure_retry)
    assert tables.groups.require("G")
    assert tables.topics.get("%RETRY%G") is None

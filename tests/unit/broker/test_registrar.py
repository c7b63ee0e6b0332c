"""Keeping nameservers informed: when, with what, and what happens to those that do not respond."""

import json
from itertools import pairwise

import pytest
import trio

from broker_trio.broker.registrar import SLICE, masked
from broker_trio.model.codes import RequestCode
from broker_trio.model.route import QueueData
from broker_trio.model.topic import TopicConfig
from broker_trio.runtime.slices import at_once
from broker_trio.wire.bodies.route import decode_route
from broker_trio.wire.bodies.topic_config import TopicConfigSerializeWrapper
from broker_trio.wire.frames.command import OUR_VERSION, Serialize
from broker_trio.wire.records.record import body_crc
from tests.unit.broker.registrar_kit import NS, Kit
from tests.unit.wire.whole import decode_register_body


@pytest.fixture
async def kit(nursery):
    kit = Kit()
    await nursery.start(kit.registrar.run)
    return kit


async def test_it_counts_as_started_once_each_nameserver_has_answered(autojump_clock, nursery):
    """Two that respond in the same moment cost no wait: the second one's response is not missed."""
    kit = Kit()
    await nursery.start(kit.registrar.run)
    assert trio.current_time() - kit.start < 1.0
    assert kit.statuses() == [True, True]


async def test_full_table_goes_to_every_nameserver(autojump_clock, kit):
    """Header, body and checksum are what a nameserver wants; status says that it took them."""
    assert [address for _, address, _ in kit.client.asked] in (list(NS), list(NS)[::-1])
    command = kit.client.asked[0][2]
    assert command.code == RequestCode.REGISTER_BROKER
    assert command.ext["brokerAddr"] == "10.0.0.1:10911"
    assert command.ext["brokerId"] == "0"
    assert command.ext["bodyCrc32"] == str(body_crc(command.body))
    table = json.loads(command.body)["topicConfigSerializeWrapper"]["topicConfigTable"]
    assert table.keys() == kit.topics.table.keys()
    assert kit.statuses() == [True, True]


async def test_registrations_repeat_after_10_and_then_every_25_seconds(autojump_clock, kit):
    """The second one comes early; all have ten percent of seeded jitter."""
    await trio.sleep(200)
    times = kit.client.times()
    gaps = [later - earlier for earlier, later in pairwise(times)]
    assert 9 <= gaps[0] <= 11
    assert len(gaps) >= 6
    assert all(22 <= gap <= 28 for gap in gaps[1:])


async def test_changes_are_registered_at_once_and_together(autojump_clock, kit):
    """A hundred new topics in one go cost one registration, with all of them in it."""
    before = len(kit.client.times())
    for number in range(100):
        kit.topics.put(TopicConfig(f"T{number}"))
    await kit.registrar.synced()
    assert len(kit.client.times()) == before + 1
    assert b'"T99"' in kit.client.asked[-1][2].body
    assert [status.version for status in kit.registrar.statuses] == [kit.topics.data_version] * 2


async def next_request(kit):
    """What the first nameserver is asked because of a change."""
    before = len(kit.client.asked)
    await kit.registrar.synced()
    return [command for _, address, command in kit.client.asked[before:] if address == NS[0]]


async def test_a_new_topic_goes_alone(autojump_clock, kit):
    """Its queues under the broker's permission, and nothing of the others."""
    kit.tables.settings.broker_permission = 4
    kit.topics.put(TopicConfig("T", read_queue_nums=3, write_queue_nums=2))
    (command,) = await next_request(kit)
    assert (command.code, command.ext["topic"]) == (RequestCode.REGISTER_TOPIC_IN_NAMESRV, "T")
    assert decode_route(command.body, Serialize.JSON).queue_datas == [QueueData("b", 3, 2, 4)]


async def test_cost_of_a_new_topic_does_not_grow_with_the_table(autojump_clock, kit):
    """With 2,000 more topics the nameserver is sent as many bytes for the next one."""
    sizes = []
    for count in (1, 2_000):
        kit.topics.put_many(TopicConfig(f"T{count}-{number}") for number in range(count))
        await kit.registrar.synced()
        kit.topics.put(TopicConfig(f"next-{count:04}"))
        sizes.append(sum(len(command.body) for command in await next_request(kit)))
    assert sizes[0] == sizes[1]


async def test_deleted_topic_sends_the_full_table(autojump_clock, kit):
    """Nameservers that forget what is missing have to see all the rest."""
    kit.topics.put(TopicConfig("T"))
    await kit.registrar.synced()
    kit.topics.delete("T")
    (command,) = await next_request(kit)
    assert command.code == RequestCode.REGISTER_BROKER
    assert b'"T"' not in command.body


async def test_old_nameserver_gets_the_full_table_for_a_new_topic(autojump_clock, kit):
    """A nameserver of RocketMQ 4 refuses the request, and has the topic all the same."""
    kit.client.behaviour[NS[0]] = "old"
    kit.topics.put(TopicConfig("T"))
    alone, whole = await next_request(kit)
    assert (alone.code, whole.code) == (217, 103)
    assert b'"T"' in whole.body
    assert kit.statuses() == [True, True]


async def test_a_slave_tells_no_topic(autojump_clock, kit):
    """Its topics do not count; its next registration has them."""
    kit.registrar.become(1, "5a" * 16)
    await kit.registrar.synced()
    await trio.sleep(1)
    kit.topics.put(TopicConfig("T"))
    assert await next_request(kit) == []
    await trio.sleep(30)
    assert b'"T"' in kit.client.asked[-1][2].body


async def test_a_long_table_is_encoded_in_slices(autojump_clock, kit):
    """Others have their turn after each of them, and the table is that of one moment."""
    kit.topics.put_many(TopicConfig(f"T{number}") for number in range(3 * SLICE))
    expected = TopicConfigSerializeWrapper(
        kit.topics.data_version, dict(kit.topics.table), kit.topics.data_version
    )
    work = kit.registrar._encode()
    next(work)
    kit.topics.put(TopicConfig("late"))
    table = at_once(work)
    body = decode_register_body(table.body, Serialize.JSON, version=OUR_VERSION)
    assert body.topic_config_serialize_wrapper == expected
    assert len(list(kit.registrar._encode())) == 4 + 2


async def test_hanging_nameserver_does_not_delay_the_others(autojump_clock, kit):
    """It is given up after 6 s with its connection, the other one is up to date all the time."""
    kit.client.behaviour[NS[1]] = "hang"
    kit.topics.put(TopicConfig("T"))
    await trio.sleep(5)
    assert kit.registrar.statuses[0].version == kit.topics.data_version
    await trio.sleep(2)
    assert kit.client.dropped == [NS[1]]
    assert kit.statuses() == [True, False]
    assert "6 s" in kit.registrar.statuses[1].last_error


async def test_a_nameserver_that_comes_back_is_registered_within_seconds(autojump_clock, kit):
    """Attempts go on at growing distances, 11 s at most; refusals count like silence."""
    kit.client.behaviour[NS[0]] = "down"
    kit.registrar.disconnected(NS[0])
    await trio.sleep(300)
    gaps = kit.client.times()[-4:]
    assert max(b - a for a, b in pairwise(gaps)) <= 11
    kit.client.behaviour[NS[0]] = "no"
    await trio.sleep(11)
    assert kit.registrar.statuses[0].last_error == "refused with code 1: not now"
    kit.client.behaviour[NS[0]] = "ok"
    await trio.sleep(11)
    assert kit.statuses() == [True, True]
    assert kit.registrar.statuses[0].last_error == ""


async def test_a_broken_connection_is_made_good_at_once(autojump_clock, kit):
    """Nameservers forget a broker whose connection ends, so that it must not wait 30 s."""
    before = len(kit.client.times())
    kit.registrar.disconnected(NS[0])
    await trio.sleep(0.1)
    assert len(kit.client.times()) == before + 1


async def test_synced_does_not_wait_for_a_nameserver_that_is_down(autojump_clock, kit):
    """An administrator's request is answered although one of two nameservers is gone."""
    kit.client.behaviour[NS[1]] = "down"
    kit.topics.put(TopicConfig("T"))
    with trio.fail_after(5):
        await kit.registrar.synced()
    assert kit.registrar.statuses[0].version == kit.topics.data_version


async def test_unregistering_asks_all_and_hangs_on_none(autojump_clock, kit):
    """104 goes to every nameserver; one that hangs costs 3 s."""
    kit.client.behaviour[NS[0]] = "hang"
    begin = trio.current_time()
    await kit.registrar.unregister()
    assert trio.current_time() - begin == pytest.approx(3)
    codes = [(address, command.code) for _, address, command in kit.client.asked[-2:]]
    assert sorted(codes) == [(address, 104) for address in NS]


async def test_starting_waits_for_the_first_round_only(autojump_clock, nursery):
    """With every nameserver silent the broker starts after 3 s, with none at once."""
    kit = Kit()
    kit.client.behaviour = dict.fromkeys(NS, "hang")
    await nursery.start(kit.registrar.run)
    assert trio.current_time() - kit.start == pytest.approx(3)
    begin = trio.current_time()
    await nursery.start(Kit(()).registrar.run)
    assert trio.current_time() == begin


def test_the_brokers_permission_masks_every_topic():
    """A broker that is read-only shows no writable queue, whatever its topics say."""
    plain, template = TopicConfig("T", perm=6), TopicConfig("TBW102", perm=7)
    assert (masked(plain, 4).perm, masked(template, 4).perm) == (4, 5)
    assert masked(plain, 6) is plain


async def test_a_new_role_is_registered_at_once(autojump_clock, kit):
    """A replica that became master is registered as such everywhere, under its store's id."""
    await trio.sleep(1)
    kit.registrar.become(0, "5a" * 16)
    kit.registrar.become(2, "5a" * 16)
    await trio.sleep(0.1)
    last = {address: command for _, address, command in kit.client.asked}
    next_request = [(last[address].ext["brokerId"], last[address].ext["storeId"]) for address in NS]
    assert next_request == [("2", "5a" * 16)] * 2


async def test_refusing_nameserver_is_retried_on_notification(autojump_clock, kit):
    """A nameserver that took the record since is asked at once, and only that one."""
    await trio.sleep(1)
    kit.client.behaviour[NS[0]] = "no"
    kit.registrar.become(0, "5a" * 16)
    await trio.sleep(0.1)
    assert kit.statuses() == [False, True]
    kit.client.behaviour[NS[0]] = "ok"
    before = len(kit.client.times(NS[1]))
    for address in NS:
        kit.registrar.again(address)
    await trio.sleep(0.1)
    assert kit.statuses() == [True, True]
    assert len(kit.client.times(NS[1])) == before


async def test_nobody_waits_for_a_nameserver_that_has_left_the_list(autojump_clock, kit):
    kit.client.behaviour[NS[1]] = "hang"
    kit.topics.touch()
    async with trio.open_nursery() as waiting:
        waiting.start_soon(kit.registrar.synced)
        await trio.sleep(0.5)
        kit.nameservers.replace(NS[:1])
    assert trio.current_time() - kit.start < 1.0
    await trio.sleep(60)
    assert (len(kit.client.times(NS[1])), kit.statuses()) == (2, [True])
    kit.client.behaviour[NS[1]] = "ok"
    kit.nameservers.replace(NS)
    await trio.sleep(0.1)
    assert kit.statuses() == [True, True]

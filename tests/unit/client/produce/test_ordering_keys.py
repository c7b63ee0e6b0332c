"""An ordering key stays in its queue, whichever of the topic's brokers a producer can see."""

from contextlib import suppress

import pytest
import trio

from broker_trio.client.admin.partial import allow_partial
from broker_trio.client.errors import ClientError, NoPermission
from broker_trio.model.codes import RequestCode
from broker_trio.model.key_queues import KEYS_TRUSTED_S
from broker_trio.namesrv.routes.key_queue_file import FILE, SAVE_S
from broker_trio.wire.bodies.route import decode_route
from broker_trio.wire.headers.route import GetRouteInfoRequestHeader

pytestmark = [pytest.mark.rocketmq(brokers=2, nameservers=2), pytest.mark.medium]

KEYS = [f"k{number}" for number in range(12)]
BOTH = {"broker-a", "broker-b"}


@pytest.fixture(params=["ordering_key", "lite_topic"])
async def kind(request, rocketmq_simulated):
    """The argument that carries the key, for the topic `orders`."""
    message_type = "LITE" if request.param == "lite_topic" else ""
    await rocketmq_simulated.create_topic("orders", queues=2, message_type=message_type)
    return request.param


@pytest.fixture
def cluster(rocketmq_simulated):
    return rocketmq_simulated


async def place(mq, kind="ordering_key"):
    """Send a message with each key. Returns the broker and queue of those that were stored."""
    places = {}
    for key in KEYS:
        with suppress(ClientError):  # The caller sees that the key is missing.
            receipt = await mq.send("orders", "x", timeout_s=2, **{kind: key})
            places[key] = (receipt.broker_name, receipt.queue_id)
    return places


async def place_anew(cluster, kind="ordering_key"):
    async with cluster.connect() as mq:
        return await place(mq, kind)


def only_at(broker, places):
    assert {name for name, _ in places.values()} == BOTH
    return {key: at for key, at in places.items() if at[0] == broker}


@pytest.mark.parametrize("away_s", [0, 3_600])
async def test_keys_of_a_broker_that_is_away_wait_for_it(cluster, kind, away_s):
    async with cluster.connect() as mq:
        first = await place(mq, kind)
        await cluster.kill_broker("broker-b")
        await trio.sleep(away_s)
        assert await place(mq, kind) == only_at("broker-a", first)
        assert await place_anew(cluster, kind) == only_at("broker-a", first)
        await cluster.restart_broker("broker-b")
        assert await place(mq, kind) == first


async def test_a_send_waits_for_its_broker_to_come_back(cluster, kind, nursery):
    async def restart():
        await trio.sleep(3)
        await cluster.restart_broker("broker-b")

    key, at = only_at("broker-b", await place_anew(cluster, kind)).popitem()
    await cluster.kill_broker("broker-b")
    nursery.start_soon(restart)
    async with cluster.connect() as mq:
        receipt = await mq.send("orders", "x", **{kind: key})
    assert (receipt.broker_name, receipt.queue_id) == at


async def test_restarted_nameservers_remember_a_broker_that_is_away(cluster, kind):
    first = await place_anew(cluster, kind)
    await trio.sleep(2 * SAVE_S)
    for number in range(2):
        await cluster.kill_nameserver(number)
    await cluster.kill_broker("broker-b")
    for number in range(2):
        await cluster.restart_nameserver(number)
    await trio.sleep(15)
    assert await place_anew(cluster, kind) == only_at("broker-a", first)


@pytest.mark.parametrize("number", [0, 1])
async def test_a_nameserver_that_never_heard_of_a_broker_moves_no_key(cluster, number):
    await cluster.kill_nameserver(number)
    await cluster.create_topic("orders", queues=2)
    async with cluster.connect() as mq:
        first = await place(mq)
        await cluster.kill_broker("broker-b")
        await cluster.restart_nameserver(number)
        for _ in range(3):  # A client turns to the next nameserver every 30 s.
            await trio.sleep(15)
            assert await place(mq) == only_at("broker-a", first)
    assert await place_anew(cluster) == only_at("broker-a", first)


async def test_a_nameserver_starts_with_a_damaged_file_of_key_queues(cluster, kind):
    first = await place_anew(cluster, kind)
    await trio.sleep(2 * SAVE_S)
    await cluster.machines.app("nameserver-1")._disk.replace(FILE, b"{")
    await cluster.restart_nameserver(0)
    await trio.sleep(15)
    assert await place_anew(cluster, kind) == first


@pytest.mark.parametrize("how", ["wiped", "broker_permission"])
async def test_keys_of_a_read_only_broker_raise(cluster, kind, how):
    async with cluster.connect() as mq:
        first = await place(mq, kind)
        if how == "wiped":
            await mq.admin.statistics.let_write("broker-b", writable=False)
        else:
            await mq.admin.statistics.change_settings("broker-b", {"brokerPermission": "4"})
        await trio.sleep(KEYS_TRUSTED_S)
        assert await place(mq, kind) == only_at("broker-a", first)
        with pytest.raises(NoPermission, match="broker-b"):
            await mq.send("orders", "x", **{kind: next(iter(only_at("broker-b", first)))})


async def test_a_drain_and_its_end_outlast_restarts_of_all_servers(cluster):
    await cluster.create_topic("orders", queues=2)
    for writable, expected in ((False, {"broker-a"}), (True, BOTH)):
        async with cluster.connect() as mq:
            await mq.admin.statistics.let_write("broker-b", writable=writable)
        for number in range(2):
            await cluster.restart_nameserver(number)
        await cluster.restart_broker("broker-b")
        await trio.sleep(35)
        async with cluster.connect() as mq:
            route = await mq.admin.topics.route("orders")
        assert {queue.broker_name for queue in route.queue_datas if queue.writable} == expected


@pytest.mark.parametrize("creator", [{}, {"ordering_key": "k0"}])
async def test_keys_stay_while_the_first_sends_create_the_topic_broker_by_broker(cluster, creator):
    async with cluster.connect() as mq:
        await mq.send("orders", "x", **creator)
        assert len((await mq.admin.topics.route("orders")).queue_datas) == 1
        first = await place_anew(cluster)
        assert {name for name, _ in first.values()} == BOTH
        assert await place(mq) == first
        await mq.admin.topics.create("orders", {})
        await trio.sleep(60)
        assert await place(mq) == first


async def test_keys_stay_while_a_command_has_created_the_topic_on_one_broker(cluster, monkeypatch):
    queues = {"read_queue_nums": 3, "write_queue_nums": 3}
    async with cluster.connect() as mq:
        with monkeypatch.context() as patch:
            patch.setattr(cluster.parts("broker-b").topics, "topics_max", 0)
            with pytest.raises(ClientError, match="topics_max"):
                await mq.admin.topics.create("orders", queues)
        early = await place(mq)
        await mq.admin.topics.create("orders", queues)
        assert early == only_at("broker-a", await place(mq))


async def test_keys_stay_with_a_topics_only_broker_although_a_send_creates_it_elsewhere(cluster):
    async with cluster.connect() as mq:
        await mq.admin.topics.create("orders", {}, broker="broker-b")
        first = await place(mq)
    await cluster.kill_broker("broker-b")
    async with cluster.connect() as mq:
        assert await place(mq) == {}
        assert (await mq.send("orders", "x")).broker_name == "broker-a"
        assert await place(mq) == {}
        await cluster.restart_broker("broker-b")
        assert await place(mq) == first


async def test_a_running_producer_follows_a_permitted_change_at_its_next_send(cluster):
    """With the queues of its last route, it would split keys until its next poll."""
    await cluster.create_topic("orders", queues=1)
    async with cluster.connect() as mq, cluster.connect() as operator:
        first = await place(mq)
        async with operator.subscribe("orders", group="g", start="first") as subscription:
            for _ in KEYS:
                (await anext(aiter(subscription))).ack()
        await operator.admin.topics.change("orders", {"read_queue_nums": 8, "write_queue_nums": 8})
        assert await place(mq) == await place_anew(cluster) != first


async def test_sends_with_keys_go_on_without_any_nameserver(cluster, kind):
    async with cluster.connect() as mq:
        first = await place(mq, kind)
        for number in range(2):
            await cluster.kill_nameserver(number)
        await trio.sleep(60)
        assert await place(mq, kind) == first


async def test_a_deleted_topic_leaves_no_keys_at_a_broker_that_is_away(cluster):
    await cluster.create_topic("orders")
    await cluster.kill_broker("broker-b")
    async with cluster.connect() as mq:
        with allow_partial():  # Both changes miss broker-b.
            await mq.admin.topics.delete("orders", accept_loss=True)
            await mq.admin.topics.create("orders", {})
        assert list(await place(mq)) == KEYS


@pytest.mark.parametrize(
    ("changes", "attributes", "wanted"),
    [
        ({"order": True}, "", "broker-a:8;broker-b:8"),
        ({}, "+message.type=FIFO", "broker-a:8;broker-b:8"),
        ({}, "", None),
    ],
)
async def test_apaches_producers_see_an_absent_broker_of_an_ordered_topic(
    cluster, changes, attributes, wanted
):
    async def read_order_conf():
        header = GetRouteInfoRequestHeader(topic="orders")
        code = RequestCode.GET_ROUTEINFO_BY_TOPIC
        response = await mq.session.calls.ask(cluster.nameserver, code, header)
        return decode_route(response.body, response.serialize).order_topic_conf

    async with cluster.connect() as mq:
        await mq.admin.topics.create("orders", changes, attributes=attributes)
        await cluster.kill_broker("broker-b")
        assert await read_order_conf() == wanted
        await trio.sleep(2 * SAVE_S)
        await cluster.restart_nameserver(0)
        await trio.sleep(15)
        assert await read_order_conf() == wanted

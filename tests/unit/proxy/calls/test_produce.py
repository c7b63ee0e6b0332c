"""Routes, sends of every type, transactions and recalls, through a proxy."""

import gzip
import zlib

import pytest
import trio

from broker_trio.model.hashes import jump_hash
from broker_trio.proxy.calls.messages import to_broker
from broker_trio.proxy.grpc.schema import pb
from broker_trio.proxy.status import StatusCode
from tests.simulator.scenarios.proxy import requests
from tests.simulator.scenarios.proxy.channel import CallBroken
from tests.unit.proxy.rig import OK, ids

pytestmark = pytest.mark.rocketmq(proxies=1)


def test_status_codes_are_those_of_the_definitions():
    assert {code.name: code.value for code in StatusCode}.items() <= vars(pb.Code).items()


def test_message_group_gets_the_queue_that_apache_gives_it():
    assert [jump_hash(group, 8) for group in ("a", "order-4711", "订单")] == [0, 3, 7]


async def test_route_repeats_the_clients_endpoints_and_names_the_type(rig):
    await rig.mq.create_topic("ordered", queues=3, message_type="FIFO")
    caller = await rig.caller()
    queues = (await caller.call("QueryRoute", requests.route("ordered"))).message_queues
    assert [(one.broker.name, one.broker.id, one.id) for one in queues] == [
        ("broker-a", 0, number) for number in range(3)
    ]
    assert {one.broker.endpoints.addresses[0].host for one in queues} == {"balancer"}
    assert queues[0].permission == pb.Permission.READ_WRITE
    assert queues[0].accept_message_types == [pb.MessageType.FIFO]
    untyped = (await caller.call("QueryRoute", requests.route("t"))).message_queues[0]
    assert len(untyped.accept_message_types) == 5


async def test_unknown_topic_is_not_created_and_names_the_command(rig):
    caller = await rig.caller()
    for method, request in (
        ("QueryRoute", requests.route("new")),
        ("SendMessage", requests.send("new", "m")),
    ):
        status = await caller.status(method, request)
        assert (status.code, status.message) == (
            40402,
            "topic new does not exist: broker-trio topic create new",
        )
    assert rig.mq.parts().topics.get("new") is None


async def test_send_to_a_deleted_topic_does_not_create_it_again(rig):
    caller = await rig.caller()
    await caller.send("before")
    async with rig.mq.connect() as mq:
        await mq.admin.topics.delete("t", accept_loss=True)
    assert (await caller.status("SendMessage", requests.send("t", "after"))).code == 40402
    assert rig.mq.parts().topics.get("t") is None


async def test_remoting_consumer_sees_every_field_of_a_send(rig):
    request = requests.send("t", "m1", b"hello", tag="new", keys=["a", "b"], message_group="ada")
    request.messages[0].user_properties["colour"] = "röt"
    assert (await (await rig.caller()).status("SendMessage", request)).code == OK
    (stored,) = rig.mq.messages("t")
    assert (stored.message_id, stored.body, stored.tag) == ("m1", b"hello", "new")
    assert (stored.keys, stored.ordering_key) == (["a", "b"], "ada")
    assert stored.properties["colour"] == "röt"


@pytest.mark.rocketmq(proxies=1, brokers=2)
async def test_sends_take_turns_and_a_message_group_keeps_its_queue(rig):
    caller = await rig.caller()
    for number in range(4):
        await caller.send(f"plain{number}")
        await caller.send(f"fifo{number}", message_group="ada")
    queues = {"plain": set(), "fifo": set()}
    for one in rig.mq.messages("t"):
        queues[one.message_id[:-1]].add(one.queue)
    assert {kind: len(found) for kind, found in queues.items()} == {"plain": 4, "fifo": 1}


async def test_several_messages_of_a_request_keep_their_order(rig):
    request = pb.SendMessageRequest()
    for number in range(3):
        request.MergeFrom(requests.send("t", f"m{number}", message_group="ada"))
    response = await (await rig.caller()).call("SendMessage", request)
    assert [(one.status.code, one.offset) for one in response.entries] == [
        (OK, n) for n in range(3)
    ]


ILLEGAL = [
    (40002, {"topic": "a b"}),
    (40002, {"topic": "SCHEDULE_TOPIC_XXXX"}),
    (40002, {"topic": "%RETRY%g"}),
    (40004, {"tag": "a|b"}),
    (40004, {"tag": "a\x02DELAY\x013"}),
    (40005, {"keys": ["a\x02"]}),
    (40006, {"message_group": "x" * 64}),
    (40007, {"born_host": "h\x02TRAN_MSG\x01true"}),
    (40007, {"trace_context": "\x02"}),
    (40007, {"properties": {"DELAY": "3"}}),
    (40007, {"properties": {"a": "b\x02DELAY\x013"}}),
    (40009, {"message_id": ""}),
    (40012, {"delivery_timestamp": {"seconds": 1 << 36}}),
    (40014, {"message_group": "g", "message_type": "TRANSACTION"}),
    (40014, {"topic": "typed", "message_group": "g"}),
    (40016, {"body": b"\x1f\x8bnonsense", "body_encoding": "GZIP"}),
    (41301, {"body": gzip.compress(bytes(5 << 20)), "body_encoding": "GZIP"}),
    (41302, {"body": b""}),
    (43101, {"properties": {str(number): "v" for number in range(129)}}),
    (43101, {"properties": {"a": "ü" * 8_192}}),
    (43101, {"keys": ["k" * 32_000]}),
    (40020, {"message_type": "LITE"}),
    (40020, {"lite_topic": "a b"}),
    (40014, {"lite_topic": "chat-17"}),
]


async def test_illegal_messages_get_their_status_and_store_nothing(rig):
    await rig.mq.create_topic("typed", message_type="NORMAL")
    caller, found = await rig.caller(), []
    for _, fields in ILLEGAL:
        given = {"topic": "t", "message_id": "m", **fields}
        properties = given.pop("properties", {})
        request = requests.send(**given)
        request.messages[0].user_properties.update(properties)
        status = await caller.status("SendMessage", request)
        assert status.message
        found.append(status.code)
    assert found == [code for code, _ in ILLEGAL]
    assert rig.mq.messages("t") == rig.mq.messages("typed") == []


async def test_system_properties_do_not_count_against_the_limit_of_user_properties(rig):
    caller = await rig.caller()
    properties = {f"{number:03}": "v" * 125 for number in range(128)}  # 16,384 bytes
    request = requests.send("t", "m", tag="paid", keys=["order-1"])
    request.messages[0].user_properties.update(properties)
    assert (await caller.status("SendMessage", request)).code == OK
    (received,) = await caller.receive()
    assert dict(received.user_properties) == properties


async def test_mixed_topic_takes_every_type(rig):
    async with rig.mq.connect() as mq:
        await mq.admin.topics.create("any", {}, attributes="+message.type=MIXED")
    caller = await rig.caller()
    queue = (await caller.call("QueryRoute", requests.route("any"))).message_queues[0]
    assert len(queue.accept_message_types) == 5
    due = {"seconds": int(rig.mq.now().timestamp()) + 4}
    for fields in (
        {},
        {"message_group": "g"},
        {"delivery_timestamp": due},
        {"priority": 1},
        {"message_type": "TRANSACTION"},
    ):
        assert (await caller.status("SendMessage", requests.send("any", "m", **fields))).code == OK


async def test_compressed_bodies_reach_every_consumer_unpacked(rig):
    caller = await rig.caller()
    await caller.send("zlib", zlib.compress(b"one"), body_encoding="GZIP")
    await caller.send("gzip", gzip.compress(b"two"), body_encoding="GZIP")
    assert [one.body for one in rig.mq.messages("t")] == [b"one", b"two"]
    messages = await caller.receive()
    assert {one.body for one in messages} == {b"one", b"two"}
    assert {one.system_properties.body_encoding for one in messages} == {pb.Encoding.IDENTITY}


async def test_delayed_message_comes_at_its_time_unless_recalled(rig):
    caller, due = await rig.caller(), {"seconds": int(rig.mq.now().timestamp()) + 4}
    await caller.send("kept", delivery_timestamp=due)
    entry = await caller.send("recalled", delivery_timestamp=due)
    recall = pb.RecallMessageRequest(topic={"name": "t"}, recall_handle=entry.recall_handle)
    assert (await caller.call("RecallMessage", recall)).message_id == "recalled"
    assert await caller.receive() == []
    (message,) = await caller.receive(poll_s=10)
    assert ids([message]) == ["kept"]
    assert message.system_properties.message_type == pb.MessageType.DELAY
    assert rig.mq.now().timestamp() >= due["seconds"]


async def test_highest_priority_is_received_first(rig):
    await rig.mq.create_topic("urgent", queues=3, message_type="PRIORITY")
    caller = await rig.caller()
    for priority in (0, 9, 1):
        await caller.send(f"p{priority}", topic="urgent", priority=priority)
    messages = [(await caller.receive(topic="urgent", count=1))[0] for _ in range(3)]
    assert [one.system_properties.priority for one in messages] == [9, 1, 0]


@pytest.mark.rocketmq(proxies=2)
async def test_transaction_is_decided_through_another_proxy(rig):
    first, second = await rig.caller(0), await rig.caller(1)
    for name, commit in (("yes", True), ("no", False)):
        entry = await first.send(name, message_type="TRANSACTION")
        decision = requests.decision("t", name, entry.transaction_id, commit=commit)
        assert (await second.status("EndTransaction", decision)).code == OK
    assert ids(await first.receive()) == ["yes"]


@pytest.mark.slow
@pytest.mark.rocketmq(proxies=2)
async def test_check_reaches_the_proxy_that_has_a_producers_stream(rig):
    sender, listener = await rig.caller(0), await rig.caller(1)
    stream, _ = await listener.telemetry(requests.producer_settings("t"))
    await sender.send("orphan", b"half", message_type="TRANSACTION")
    with trio.fail_after(120):
        check = (await stream.next()).recover_orphaned_transaction_command
    assert (check.message.topic.name, check.message.body) == ("t", b"half")
    decision = requests.decision("t", *ids([check.message]), check.transaction_id, commit=True)
    decision.source = pb.TransactionSource.SOURCE_SERVER_CHECK
    assert (await listener.status("EndTransaction", decision)).code == OK
    assert ids(await sender.receive(poll_s=1)) == ["orphan"]


async def next_check(stream):
    """The id of the next message that a producer is asked about."""
    check = (await stream.next()).recover_orphaned_transaction_command
    assert dict(check.message.user_properties) == {}
    return check.message.system_properties.message_id


@pytest.mark.slow
@pytest.mark.rocketmq(proxies=2)
async def test_checks_go_to_the_sender_until_it_leaves(rig):
    """The send passes a proxy that has only another producer's stream, as behind a balancer."""
    as_sender = {"x-mq-client-id": "sender"}
    callers = [await rig.caller(0), await rig.caller(1), await rig.caller(1, **as_sender)]
    streams = [(await one.telemetry(requests.producer_settings("t")))[0] for one in callers]
    await (await rig.caller(0, **as_sender)).send("open", message_type="TRANSACTION")
    asked = []

    async def listen(number):
        while True:
            assert await next_check(streams[number]) == "open"
            asked.append(number)

    async with trio.open_nursery() as nursery:
        for number in range(3):
            nursery.start_soon(listen, number)
        await trio.sleep(100)
        while_connected = asked.copy()
        await callers[2].status("NotifyClientTermination", pb.NotifyClientTerminationRequest())
        await trio.sleep(65)
        nursery.cancel_scope.cancel()
    assert while_connected == [2, 2, 2]
    assert 0 in asked


async def test_client_id_adds_no_property_to_a_half_message(rig):
    client_id = "a\x02TAGS\x01forged"
    caller = await rig.caller(**{"x-mq-client-id": client_id})
    with pytest.raises(CallBroken, match="PROTOCOL_ERROR"):  # HTTP/2 allows no such header.
        await caller.send("yes", message_type="TRANSACTION")
    (message,) = requests.send("t", "yes", message_type="TRANSACTION").messages
    assert "forged" not in to_broker(message, "t", "host", client_id, 100).properties


async def test_calls_that_are_left_out_say_so(rig):
    caller = await rig.caller()
    for method in ("PullMessage", "GetOffset", "UpdateOffset", "QueryOffset"):
        assert (await caller.status(method, getattr(pb, f"{method}Request")())).code == 50100

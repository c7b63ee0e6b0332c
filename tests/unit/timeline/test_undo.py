"""`offset undo` returns a group to where it was before its last reset, or says why it cannot."""

import pytest
from structlog.testing import capture_logs

from broker_trio.model.codes import RequestCode
from broker_trio.wire.events import UNDO
from tests.unit.console.served import command_at

pytestmark = [pytest.mark.medium, pytest.mark.rocketmq(brokers=2)]
QUEUES = [(broker, queue) for broker in ("broker-a", "broker-b") for queue in (0, 1)]


@pytest.fixture
async def orders(cluster):
    """Each of four queues has four messages, and billing is at 0, 1, 2 and 3."""
    await cluster.topic("orders", 2)
    await cluster.admin.groups.create("billing", {})
    for offset, (broker, queue) in enumerate(QUEUES):
        for _ in range(4):
            await cluster.send("orders", b"x", queue=queue, broker=broker)
        await cluster.commit(offset, queue=queue, broker=broker)
    return cluster


def read_offsets(cluster):
    parts = cluster.rocketmq.parts
    return [parts(broker).offsets.query("billing", "orders", queue) for broker, queue in QUEUES]


async def reset(cluster, to, **options):
    moves = await cluster.admin.offsets.plan_reset("billing", "orders", to, **options)
    await cluster.admin.offsets.reset("billing", moves)
    return moves


async def undo(cluster, *words, code=0):
    return (
        await command_at(cluster.rocketmq, "offset", "undo", "billing", *words, code=code)
    ).output


async def test_undo_asks_first_outlives_a_restart_and_never_resets_again(orders):
    assert "no reset" in await undo(orders, "--yes", code=1)
    await reset(orders, "last")
    await orders.rocketmq.restart_broker("broker-a")
    assert "10 messages to be consumed again" in await undo(orders, code=3)
    await undo(orders, "--dry-run", "--yes")
    assert read_offsets(orders) == [4, 4, 4, 4]
    await undo(orders, "--yes")
    assert "undone already" in await undo(orders, "--yes", code=1)
    assert read_offsets(orders) == [0, 1, 2, 3]


async def test_only_the_last_of_two_resets_is_undone(orders):
    await reset(orders, "last", queue_id=0)
    await reset(orders, "first", queue_id=1)
    await undo(orders, "--yes")
    assert read_offsets(orders) == [4, 1, 4, 3]


async def test_repeated_plan_and_interrupted_undo_end_at_the_first_offsets(orders):
    moves = await reset(orders, "last")
    await orders.admin.offsets.reset("billing", moves)
    await orders.admin.offsets.reset("billing", [moves[0]._replace(after=0)], operation_id=UNDO)
    assert "6 messages to be consumed again" in await undo(orders, "--yes")
    assert read_offsets(orders) == [0, 1, 2, 3]


async def test_reset_as_mqadmin_sends_it_is_audited_with_its_offsets_and_undone(orders):
    fields = {"group": "billing", "topic": "orders", "timestamp": -1, "isForce": "true"}
    with capture_logs() as lines:
        for broker in orders.brokers.values():
            await orders.calls.ask(
                broker.address, RequestCode.INVOKE_BROKER_TO_RESET_OFFSET, fields
            )
    assert [(one["before"], one["after"]) for one in lines if one["event"] == "audit.changed"] == [
        ("orders/0=0 orders/1=1", "orders/0=4 orders/1=4"),
        ("orders/0=2 orders/1=3", "orders/0=4 orders/1=4"),
    ]
    await undo(orders, "--yes")
    assert read_offsets(orders) == [0, 1, 2, 3]


async def test_dead_broker_needs_consent_and_is_undone_when_it_is_back(orders):
    await reset(orders, "last")
    await orders.rocketmq.kill_broker("broker-b")
    assert "--accept-incomplete" in await undo(orders, "--yes", code=3)
    assert "broker-b at" in await undo(orders, "--yes", "--accept-incomplete")
    await orders.rocketmq.restart_broker("broker-b")
    assert read_offsets(orders) == [0, 1, 4, 4]
    await undo(orders, "--yes")
    assert read_offsets(orders) == [0, 1, 2, 3]


async def test_offsets_of_a_deleted_topic_are_not_applied_to_its_successor(orders):
    await reset(orders, "last")
    await command_at(orders.rocketmq, "topic", "delete", "orders", "--yes")
    await orders.topic("orders", 2)
    assert "after this change: delete Topic:orders" in await undo(orders, "--yes", code=1)


async def test_reset_of_a_lite_group_is_not_reported_as_undone(rocketmq, cluster):
    await rocketmq.create_topic("chats", message_type="LITE")
    await rocketmq.create_lite_group("billing", "chats")
    await command_at(rocketmq, "offset", "reset", "billing", "chats", "--to", "last", "--yes")
    assert "consumes lite topics" in await undo(cluster, "--yes", code=1)

"""Tests the API and the worker together, with a real broker in this process: pytest"""

import asyncio
import json
import logging
from contextlib import suppress
from datetime import UTC, datetime

import httpx
import pytest

import api
import database
import worker
from events import OrderPlaced, Tag, Topic


@pytest.fixture
def broker(rocketmq_threaded):
    for topic in Topic:
        rocketmq_threaded.create_topic(topic, queues=1)
    return rocketmq_threaded


@pytest.fixture
async def http(broker, tmp_path, monkeypatch):
    """A client of the API, while the API and the worker run."""
    monkeypatch.setenv("BROKER_TRIO_NAMESERVER", broker.url)
    monkeypatch.setenv("ORDERS_DATABASE", str(tmp_path / "orders.sqlite3"))
    transport = httpx.ASGITransport(api.app)
    async with (
        api.lifespan(api.app),
        broker.connect() as mq,
        worker.app.running(mq),
        httpx.AsyncClient(transport=transport, base_url="http://orders") as client,
    ):
        await client.put("/stock/tea", json={"quantity": 2})
        yield client


async def place(http, item="tea"):
    """Returns the path of the new order."""
    response = await http.post("/orders", json={"item": item, "quantity": 1})
    assert response.status_code == 201
    return f"/orders/{response.json()['id']}"


async def status(http, order):
    await worker.app.caught_up()
    return (await http.get(order)).json()["status"]


async def test_paid_order_is_shipped_and_outlives_its_deadline(http, broker):
    order = await place(http)
    assert (await http.post(f"{order}/payment")).status_code == 204
    assert await status(http, order) == "shipped"

    broker.jump("31m")
    assert len(broker.messages(Topic.DEADLINES)) == 1
    assert await status(http, order) == "shipped"


async def test_unpaid_order_is_cancelled_after_thirty_minutes(http, broker):
    order = await place(http)
    await worker.app.caught_up()
    broker.jump("25m")
    assert await status(http, order) == "unpaid"
    broker.jump("6m")
    assert await status(http, order) == "cancelled"

    assert (await http.post(f"{order}/payment")).status_code == 409
    assert [message.tag for message in broker.messages(Topic.ORDERS)] == ["placed"]


async def test_customer_hears_of_both_events(http, caplog):
    caplog.set_level(logging.INFO, "orders")
    await http.post(f"{await place(http)}/payment")
    await worker.app.caught_up()
    for text in ("please pay by", "thank you", "handled"):
        assert text in caplog.text


async def test_duplicate_message_takes_stock_once(http, broker):
    first, second = await place(http), await place(http)
    await http.post(f"{first}/payment")
    await api.app.state.mq.send(Topic.ORDERS, broker.messages(Topic.ORDERS)[-1].body, tag=Tag.PAID)
    await worker.app.caught_up()
    await http.post(f"{second}/payment")
    assert await status(http, second) == "shipped"
    assert broker.dead_letters("shipping") == []


async def test_order_without_stock_is_a_dead_letter(http, broker):
    order = await place(http, item="coffee")
    await http.post(f"{order}/payment")
    assert await status(http, order) == "paid"
    (dead,) = broker.dead_letters("shipping")
    assert order == f"/orders/{json.loads(dead.body)['orderId']}"


async def test_malformed_message_is_a_dead_letter(http, broker):
    await api.app.state.mq.send(Topic.ORDERS, "not JSON", tag=Tag.PAID)
    await worker.app.caught_up()
    assert [dead.body for dead in broker.dead_letters("shipping")] == [b"not JSON"]


async def test_no_order_is_stored_without_its_message(http, broker):
    with broker.disk_full():
        response = await http.post("/orders", json={"item": "tea", "quantity": 1})
    assert response.status_code == 503
    with database.transaction() as db:
        assert db.execute("select * from orders").fetchall() == []


async def test_message_is_delivered_if_the_request_dies_after_the_database_commit(http, broker):
    order = database.Order(id="o-17", item="tea", quantity=1, pay_by=datetime.now(UTC))
    event = OrderPlaced(order_id=order.id, pay_by=order.pay_by)
    with suppress(asyncio.CancelledError):
        async with api.app.state.mq.transaction(Topic.ORDERS, event, tag=Tag.PLACED) as sent:
            database.place(order, sent.message_id)
            raise asyncio.CancelledError
    assert broker.messages(Topic.ORDERS) == []

    broker.jump("1m")  # the broker now asks check_transaction
    async with asyncio.timeout(60):
        while await status(http, "/orders/o-17") != "cancelled":  # noqa: ASYNC110
            await asyncio.sleep(0.05)

"""A `dict` or a `list` is sent as JSON without a codec, by every method that takes a body."""

import inspect
from datetime import date

import anyio
import anyio.to_thread
import pytest
from pydantic import BaseModel, Field

from broker_trio import Client, InvalidArgument, Json, Message
from broker_trio.client.blocking import BlockingClient, connect
from broker_trio.worker import Worker


class Line(BaseModel):
    unit_price: int = Field(alias="unitPrice")


ORDER = {"id": "é", "due": date(2030, 1, 2), "lines": [Line(unitPrice=3)]}
ORDER_JSON = '{"id":"é","due":"2030-01-02","lines":[{"unitPrice":3}]}'.encode()
WAYS = {"send", "send_oneway", "send_batch", "transaction", "request", "reply"}


@pytest.mark.parametrize("client", [Client, BlockingClient])
def test_every_method_that_takes_a_body_is_tested_here(client):
    methods = inspect.getmembers(client, inspect.isfunction)
    assert {
        name
        for name, method in methods
        if {"body", "messages"} & inspect.signature(method).parameters.keys()
    } == WAYS


async def send_in_every_way(mq, body):
    await mq.send_oneway("orders", body)
    await mq.send("orders", body)
    await mq.send_batch("orders", [body, Message(body, tag="new")])
    async with mq.transaction("orders", body):
        pass


def send_in_every_blocking_way(url, body):
    with connect(url) as mq:
        mq.answer_checks("orders", lambda _: True, group="blocking")
        mq.send_oneway("orders", body)
        mq.send("orders", body)
        mq.send_batch("orders", [body, Message(body, tag="new")])
        with mq.transaction("orders", body):
            pass
        with mq.subscribe("questions", group="blocking", start="first") as requests:
            mq.reply(next(iter(requests)), body)
        return mq.request("echo", body).body


@pytest.mark.medium
@pytest.mark.parametrize(("body", "sent"), [(ORDER, ORDER_JSON), ([1, None], b"[1,null]")])
def test_every_way_of_sending_writes_json(rocketmq_threaded, body, sent):
    replies = []

    async def main():
        async def echo(request):
            replies.append(request.body)
            await mq.reply(request, body)

        async def ask():
            replies.append((await mq.request("questions", body, timeout_s=60)).body)

        async with (
            rocketmq_threaded.connect() as mq,
            anyio.create_task_group() as tasks,
            mq.subscribe("echo", group="echo", start="first") as requests,
        ):
            mq.answer_checks("orders", lambda _: True, group="shop")
            tasks.start_soon(requests.each, echo)
            tasks.start_soon(ask)
            await send_in_every_way(mq, body)
            url = rocketmq_threaded.url
            replies.append(await anyio.to_thread.run_sync(send_in_every_blocking_way, url, body))

    for topic in ("orders", "echo", "questions"):
        rocketmq_threaded.create_topic(topic)
    anyio.run(main)
    assert [message.body for message in rocketmq_threaded.messages("orders")] == [sent] * 10
    assert [message.body for message in rocketmq_threaded.messages("questions")] == [sent]
    assert replies == [sent] * 3


async def test_a_handler_gets_the_dict_or_list_that_was_sent(rocketmq_simulated):
    app, got = Worker(), []

    @app.handler("orders", group="g", ordered=True)
    async def handle(body: dict | list):
        got.append(body)

    bodies = [{"id": 1, "tags": ["new"]}, {}, [1, {"a": None}], []]
    await rocketmq_simulated.create_topic("orders")
    async with rocketmq_simulated.connect() as mq, app.running(mq):
        for body in bodies:
            await mq.send("orders", body)
        await app.caught_up()
    assert got == bodies
    assert [
        one.decode(Json(dict | list)) for one in rocketmq_simulated.messages("orders")
    ] == bodies


async def test_a_dict_in_place_of_a_batch_is_refused(rocketmq_simulated):
    async with rocketmq_simulated.connect() as mq:
        with pytest.raises(InvalidArgument, match=r"\{'id': 1\} is of type dict.* use send\(\)"):
            await mq.send_batch("orders", {"id": 1})
    assert rocketmq_simulated.messages("orders") == []

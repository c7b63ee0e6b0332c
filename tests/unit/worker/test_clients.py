"""What a plain handler sends is stored before its message is acknowledged."""

import asyncio
import threading
from functools import partial

import anyio
import anyio.from_thread
import pytest

from broker_trio import Client, ClientClosed, InvalidArgument
from broker_trio.client.blocking import BlockingClient
from broker_trio.worker import Worker
from tests.unit.worker.services import Service


def replies(service):
    return [(one.body, one.tag) for one in service.cluster.messages(service.replies)]


def test_a_blocking_client_sends_and_returns_the_receipt(service, caplog):
    receipts = []

    @service.handler(concurrency=1)
    def bill(text: str, mq: BlockingClient):
        receipts.append(mq.send(service.replies, text, tag="billed"))
        mq.close()  # It is the worker's client, and stays open.

    service.run(["a", "b"])
    assert replies(service) == [(b"a", "billed"), (b"b", "billed")]
    assert ([one.queue_offset for one in receipts], caplog.text) == ([0, 1], "")


@pytest.mark.parametrize("has_middleware", [False, True])
def test_a_send_that_a_plain_handler_cannot_await_is_made(service, caplog, has_middleware):
    at_commit = []

    @service.handler(concurrency=1)
    def bill(text: str, mq: Client):
        mq.send(service.replies, text, tag="billed")

    def commit(_message):
        yield
        at_commit.append(len(replies(service)))

    if has_middleware:
        service.app.middleware(commit)
    service.run(["a", "b"])
    assert replies(service) == [(b"a", "billed"), (b"b", "billed")]
    assert at_commit == ([1, 2] if has_middleware else [])
    assert caplog.text.count("cannot await Client.send()") == 1


@pytest.mark.parametrize("kind", [Client, BlockingClient])
def test_a_send_that_fails_fails_the_message(service, kind):
    @service.handler(retries_max=0)
    def bill(mq: kind):
        mq.send("no name", "x")

    service.run(["a"])
    assert service.dead_letters()[b"a"].startswith("InvalidName")


@pytest.mark.parametrize("way", ["from_thread", "partial", "returned", "threadsafe", "not awaited"])
def test_a_plain_handler_that_passes_its_send_to_the_loop_sends_once(threaded_cluster, caplog, way):
    service = Service(threaded_cluster, "asyncio", "cluster")

    @service.handler()
    def bill(text: str, mq: Client):
        assert isinstance(mq, Client)
        if way == "from_thread":
            return anyio.from_thread.run(mq.send, service.replies, text)
        if way == "partial":
            return anyio.from_thread.run(partial(mq.send, service.replies, text, tag=""))
        if way == "returned":
            return mq.send(service.replies, text)
        loop = anyio.from_thread.run_sync(asyncio.get_running_loop)
        sending = asyncio.run_coroutine_threadsafe(mq.send(service.replies, text), loop)
        return sending.result() if way == "threadsafe" else None

    service.run(["a"], until=lambda: replies(service))
    assert (replies(service), service.counts(), caplog.text) == ([(b"a", "")], (1, 0, 0), "")


def test_a_blocking_call_that_outlasts_the_drain_does_not_keep_the_worker(service):
    clients, waits = [], threading.Event()

    async def wait_for_ever():
        waits.set()
        await anyio.sleep_forever()

    @service.handler(drain_s=0)
    def bill(mq: BlockingClient):
        clients.append(mq)
        mq.wait(wait_for_ever)

    async def main():
        async with service.cluster.connect() as mq, service.app.running(mq):
            await mq.send(service.name, "a")
            await anyio.to_thread.run_sync(waits.wait, 30)

    anyio.run(main, backend=service.backend)
    with pytest.raises(ClientClosed):
        clients[0].send(service.replies, "too late")


def test_an_async_handler_gets_no_blocking_client():
    async def bill(mq: BlockingClient): ...

    with pytest.raises(InvalidArgument, match="would block the event loop: take a Client"):
        Worker().handler("orders", group="g")(bill)

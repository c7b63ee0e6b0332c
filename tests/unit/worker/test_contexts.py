"""A message has context variables of its own, with the trace and the baggage of its sender."""

import logging
from contextlib import asynccontextmanager
from contextvars import ContextVar

import anyio
import anyio.from_thread
import pytest
import trio
from opentelemetry import baggage, trace

from broker_trio import Delivered, Message
from broker_trio.client.blocking import BlockingClient
from broker_trio.worker import Worker
from tests.unit.worker.services import in_style

TENANT = ContextVar("tenant", default="nobody")
TRACE = {"traceparent": f"00-{0xABC:032x}-{0xDEF:016x}-01"}


def trace_id():
    return trace.get_current_span().get_span_context().trace_id


@pytest.mark.parametrize("setter", ["handler", "middleware"])
def test_the_next_message_does_not_see_a_variable(service, style, setter):
    found = []

    def note_and_set(text):
        found.append(TENANT.get())
        TENANT.set(text)

    def handle(text: str):
        if setter == "handler":
            note_and_set(text)
        assert TENANT.get() == text

    async def choose_tenant(message):
        note_and_set(message.body.decode())
        yield

    service.handler(concurrency=1)(in_style(style, handle))
    if setter == "middleware":
        service.app.middleware(choose_tenant)
    service.run(["a", "b", "c"])
    assert (found, service.counts()) == (["nobody"] * 3, (3, 0, 0))


def test_a_variable_outlives_waits_and_timeouts_and_reaches_child_tasks(service):
    found = {}

    @asynccontextmanager
    async def lifespan(_mq):
        TENANT.set("of the lifespan")
        yield

    async def child(text, inherited):
        found[text] = (inherited, TENANT.get())

    service.app = Worker(lifespan=lifespan)

    @service.handler()
    async def handle(text: str):
        inherited = TENANT.get()
        TENANT.set(text)
        with anyio.move_on_after(0.001):
            await anyio.sleep_forever()
        async with anyio.create_task_group() as tasks:
            tasks.start_soon(child, text, inherited)

    service.run(["a", "b"])
    assert found == {text: ("of the lifespan", text) for text in "ab"}


async def test_a_call_back_from_a_trio_thread_has_that_threads_variables(rocketmq):
    app, found = Worker(), []

    def in_thread():
        TENANT.set("of the thread")
        found.append(trio.from_thread.run_sync(TENANT.get))

    @app.handler("orders", group="g", start="first")
    async def handle():
        TENANT.set("of the handler")
        await trio.to_thread.run_sync(in_thread)
        found.append(TENANT.get())

    async with rocketmq.connect() as mq:
        await mq.send("orders", "x")
        async with app.running(mq):
            await app.caught_up()
    assert found == ["of the thread", "of the handler"]


def test_baggage_reaches_the_handler_of_its_message_only(service, style):
    found = {}

    def handle(text: str):
        found[text] = (trace_id(), baggage.get_baggage("tenant"))

    service.handler(concurrency=1)(in_style(style, handle))
    service.run(
        [
            Message("both", properties={**TRACE, "baggage": "tenant=a"}),
            Message("neither"),
            Message("baggage", properties={"baggage": "tenant=b"}),
        ]
    )
    assert found == {"both": (0xABC, "a"), "neither": (0, None), "baggage": (0, "b")}


def test_a_plain_handler_passes_trace_and_baggage_on(service):
    @service.handler()
    def forward(text: str, mq: BlockingClient):
        mq.send(service.replies, text)

    service.run([Message("x", properties={**TRACE, "baggage": "tenant=a"})])
    (reply,) = service.cluster.messages(service.replies)
    assert reply.properties["traceparent"].startswith(f"00-{0xABC:032x}")
    assert reply.properties["baggage"] == "tenant=a"


@pytest.fixture
def logged(caplog):
    """Each warning or error, with the trace in which it was written."""
    lines = []

    def note(record):
        if record.levelno >= logging.WARNING:
            lines.append((record.getMessage(), trace_id(), baggage.get_baggage("tenant")))
        return True

    caplog.handler.addFilter(note)
    yield lines
    caplog.handler.removeFilter(note)


def test_a_handlers_error_is_logged_in_its_trace(service, style, logged):
    def handle(_message: Delivered):
        raise KeyError

    service.handler(retries_max=0)(in_style(style, handle))
    service.run([Message("x", properties={**TRACE, "baggage": "tenant=a"})])
    failed, given_up = logged
    assert "a handler failed" in failed[0]
    assert "becomes a dead letter" in given_up[0]
    assert failed[1:] == given_up[1:] == (0xABC, "a")


async def test_an_overdue_handler_is_logged_in_its_trace(rocketmq_simulated, logged):
    app = Worker()

    @app.handler("orders", group="g", start="first", handle_timeout_s=5)
    async def handle():
        await trio.sleep_forever()

    async with rocketmq_simulated.connect() as mq:
        await mq.send("orders", "x", properties=TRACE)
        async with app.running(mq):
            await trio.sleep(9)
    overdue, cancelled = logged
    assert "was not handled within 5 s" in overdue[0]
    assert "cancelled in attempt 1" in cancelled[0]
    assert overdue[1] == cancelled[1] == 0xABC

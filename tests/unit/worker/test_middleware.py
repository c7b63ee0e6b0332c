"""Middleware wraps handlers, and a worker includes those of other modules."""

import threading
from contextlib import asynccontextmanager, suppress

import pytest

from broker_trio import Delivered, InvalidArgument
from broker_trio.worker import HandlerConflict, Worker


async def run(rocketmq, app, *bodies):
    await rocketmq.create_topic("orders")
    async with rocketmq.connect() as mq, app.running(mq):
        for body in bodies:
            await mq.send("orders", body)
            await app.caught_up()


def noting(steps, name):
    def note(message):
        steps.append(f"{name} {message.body.decode()}")
        yield
        steps.append(f"/{name}")

    return note


async def test_middleware_and_lifespans_nest_in_the_order_of_inclusion(rocketmq_simulated):
    steps = []

    def lifespan_of(name):
        @asynccontextmanager
        async def lifespan(_mq):
            steps.append(f"open {name}")
            yield
            steps.append(f"close {name}")

        return lifespan

    app, billing = Worker(lifespan=lifespan_of("app")), Worker(lifespan=lifespan_of("billing"))

    @billing.handler("orders", group="g", filter="*")
    async def bill(text: str):
        steps.append(text)

    @app.handler("mails", group="mailer")
    async def mail(text: str):
        steps.append(text)

    billing.middleware(noting(steps, "inner"))
    app.include(billing)
    app.middleware(noting(steps, "outer"))
    await rocketmq_simulated.create_topic("orders")
    await rocketmq_simulated.create_topic("mails")
    async with rocketmq_simulated.connect() as mq, app.running(mq):
        for topic in ("orders", "mails"):
            await mq.send(topic, topic)
            await app.caught_up()
    assert steps == [
        "open app", "open billing",
        "outer orders", "inner orders", "orders", "/inner", "/outer",
        "outer mails", "mails", "/outer",
        "close billing", "close app",
    ]  # fmt: skip


async def test_the_end_of_a_middleware_decides_on_the_message(rocketmq_simulated):
    """A commit that fails must not leave the message acknowledged."""
    app = Worker()

    @app.middleware
    async def commit(message):
        with suppress(KeyError):
            yield
        if message.body == b"conflict":
            raise OSError("commit failed")

    @app.handler("orders", group="g", retries_max=0)
    async def handle(text: str):
        if text == "duplicate":
            raise KeyError(text)

    await run(rocketmq_simulated, app, "fine", "duplicate", "conflict")
    (dead,) = rocketmq_simulated.dead_letters("g")
    assert (dead.body, dead.dead_letter_cause) == (b"conflict", "OSError: commit failed")


async def test_plain_middleware_runs_in_the_thread_of_a_plain_handler(rocketmq):
    app, threads = Worker(), {}

    @app.middleware
    async def on_loop(_message):
        threads["async"] = threading.get_ident()
        yield

    @app.middleware
    def blocking(_message):
        threads["before"] = threading.get_ident()
        yield
        threads["after"] = threading.get_ident()

    @app.handler("orders", group="g")
    def handle(_message: Delivered):
        threads["handler"] = threading.get_ident()

    await run(rocketmq, app, "x")
    assert threads["before"] == threads["handler"] == threads["after"] != threading.get_ident()
    assert threads["async"] == threading.get_ident()


def test_what_would_never_run_is_refused_where_it_is_declared():
    async def without_yield(message): ...
    def without_message():
        yield

    def handle(body: bytes): ...

    app, billing = Worker(), Worker()
    billing.handler("orders", group="g")(handle)
    app.include(billing)
    for declare, text in (
        (lambda: app.middleware(without_yield), "without_yield needs a `yield`"),
        (lambda: app.middleware(without_message), "must take one argument"),
        (lambda: billing.handler("mails", group="h")(handle), "is included in another"),
        (lambda: app.include(Worker(send_timeout_s=1)), "its own option send_timeout_s"),
        (lambda: app.include(pytest), "is of type module; give another Worker"),
    ):
        with pytest.raises(InvalidArgument, match=text):
            declare()
    with pytest.raises(HandlerConflict):
        app.include(billing)

"""Middleware wraps handlers, and a worker includes those of other modules."""

import threading
from contextlib import asynccontextmanager, contextmanager, suppress

import pytest

from broker_trio import Delivered, InvalidArgument
from broker_trio.worker import HandlerConflict, Worker
from tests.unit.worker.services import in_style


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


def test_plain_middleware_nests_in_the_order_of_its_declaration(service, style):
    steps = []

    def handle(text: str):
        steps.append(text)

    for name in ("first", "second", "third"):
        service.app.middleware(noting(steps, name))
    service.handler()(in_style(style, handle))
    service.run(["x"])
    assert steps == ["first x", "second x", "third x", "x", "/third", "/second", "/first"]


@pytest.fixture(params=["plain", "async", "contextmanager", "asynccontextmanager"])
def as_middleware(request):
    """Turns a generator function into a middleware of each kind."""

    def convert(function):
        async def on_loop(message):
            steps = function(message)
            for _ in steps:
                try:
                    yield
                except Exception as error:  # noqa: BLE001 -- the generator gets it
                    steps.throw(error)

        return {
            "plain": function,
            "async": on_loop,
            "contextmanager": contextmanager(function),
            "asynccontextmanager": asynccontextmanager(on_loop),
        }[request.param]

    return convert


def test_a_failed_commit_retries_whatever_the_handler_chose(service, style, as_middleware):
    def commit(message):
        yield
        if message.body == b"own":
            message.reject("by the middleware")
        raise OSError("commit failed")

    def handle(text: str, message: Delivered):
        if text == "retry":
            message.retry(cause="by the handler")
        elif text == "reject":
            message.reject("by the handler")
        else:
            message.ack()

    service.app.middleware(as_middleware(commit))
    service.handler(retries_max=0)(in_style(style, handle))
    service.run(["ack", "reject", "retry", "own"])
    assert service.dead_letters() == {
        b"ack": "OSError: commit failed",
        b"reject": "OSError: commit failed",
        b"retry": "by the handler",
        b"own": "by the middleware",
    }
    assert service.counts() == (0, 3, 1)


def test_a_verdict_outlives_the_exception_of_whoever_chose_it(service, style, as_middleware):
    def check(message):
        if message.body == b"forbidden":
            message.reject("no tenant")
            raise PermissionError
        yield

    def handle(text: str, message: Delivered):
        getattr(message, text)()
        raise KeyError(7)

    service.app.middleware(noting([], "outer"))
    service.app.middleware(as_middleware(check))
    service.handler()(in_style(style, handle))
    service.run(["ack", "reject", "forbidden"])
    assert service.dead_letters() == {b"reject": "KeyError: 7", b"forbidden": "no tenant"}
    assert service.counts() == (1, 0, 2)


def test_a_return_before_the_yield_skips_the_handler(service, style, as_middleware, caplog):
    steps = []

    def deduplicate(message):
        if message.body == b"wrong":
            message.reject("no tenant")
        if message.body == b"new":
            yield

    def handle(text: str):
        steps.append(text)

    service.app.middleware(noting(steps, "outer"))
    service.app.middleware(as_middleware(deduplicate))
    service.app.middleware(noting(steps, "inner"))
    service.handler(concurrency=1)(in_style(style, handle))
    service.run(["duplicate", "wrong", "new"])
    assert steps == [
        "outer duplicate", "/outer", "outer wrong", "/outer",
        "outer new", "inner new", "new", "/inner", "/outer",
    ]  # fmt: skip
    assert service.counts() == (2, 0, 1)
    (logged,) = caplog.messages
    assert logged.endswith("becomes a dead letter after attempt 1: no tenant")


def test_an_error_that_looks_like_a_skip_acknowledges_nothing(service, style, as_middleware):
    @contextmanager
    def broken():
        yield from ()

    def check(message):
        if message.body == b"exhausted":
            next(iter(()))
        with broken():
            yield

    service.app.middleware(as_middleware(check))
    service.handler(retries_max=0)(in_style(style, unreachable))
    service.run(["exhausted", "broken"])
    assert service.dead_letters() == {
        b"exhausted": "RuntimeError: generator raised StopIteration",
        b"broken": "RuntimeError: generator didn't yield",
    }


def test_a_middleware_that_forgot_its_yield_acknowledges_nothing(service, style):
    service.app.middleware(lambda _message: None)
    service.handler(retries_max=0)(in_style(style, unreachable))
    service.run(["x"])
    assert service.dead_letters()[b"x"].startswith("TypeError")


def unreachable():
    raise AssertionError("the handler has run")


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

"""Runs a handler inside of context managers, which an application declares as middleware.

A plain `def` handler runs in a thread. The plain context managers right around it run in that
thread too, because they may block, and a database connection belongs to one thread.
"""

import inspect
from collections.abc import Awaitable, Callable, Sequence
from contextlib import (
    AbstractAsyncContextManager,
    AbstractContextManager,
    AsyncExitStack,
    ExitStack,
    asynccontextmanager,
    contextmanager,
)
from typing import Any

import anyio.from_thread

from broker_trio.client.consume.queues.delivered import Delivered
from broker_trio.client.consume.workers import call_in_thread, seems_async
from broker_trio.client.errors import InvalidArgument
from broker_trio.worker.signatures import name_handler

HandlerContext = AbstractContextManager[object] | AbstractAsyncContextManager[object]
Middleware = Callable[[Delivered], HandlerContext]


def read_middleware(function: Callable[..., Any]) -> Middleware:
    """Make a context manager of a generator function. Raises `InvalidArgument`."""
    name = name_handler(function)
    try:
        inspect.signature(function).bind("the message")
    except TypeError:
        raise InvalidArgument(f"middleware {name} must take one argument, the message") from None
    if inspect.isasyncgenfunction(function):
        return asynccontextmanager(function)
    if inspect.isgeneratorfunction(function):
        return contextmanager(function)
    if inspect.iscoroutinefunction(function):
        raise InvalidArgument(f"middleware {name} needs a `yield`, at which the handler runs")
    return function


async def call_in_contexts(
    contexts: list[HandlerContext], handler: Callable[..., Any], arguments: Sequence[object]
) -> None:
    """Enter the contexts in their order, and call the handler inside of the last."""
    is_async = seems_async(handler)
    in_thread: list[AbstractContextManager[object]] = []
    while not is_async and contexts and isinstance(contexts[-1], AbstractContextManager):
        in_thread.insert(0, contexts[-1])
        del contexts[-1]
    async with AsyncExitStack() as stack:
        for context in contexts:
            if isinstance(context, AbstractAsyncContextManager):
                await stack.enter_async_context(context)
            else:
                stack.enter_context(context)
        if is_async:
            await handler(*arguments)
        else:
            await call_in_thread(_call_plain, in_thread, handler, arguments)


def _call_plain(
    contexts: list[AbstractContextManager[object]],
    handler: Callable[..., object],
    arguments: Sequence[object],
) -> None:
    with ExitStack() as stack:
        for context in contexts:
            stack.enter_context(context)
        result = handler(*arguments)
        if inspect.isawaitable(result):  # a plain wrapper around an `async def`
            anyio.from_thread.run(_wait_for, result)


async def _wait_for(result: Awaitable[object]) -> None:
    await result

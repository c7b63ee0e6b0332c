"""Calls an application's handler or hook: with its arguments, on the event loop or in a thread."""

import inspect
from collections.abc import Callable, Sequence
from functools import partial
from typing import Any, NamedTuple, final

from broker_trio.client.blocking import BlockingClient
from broker_trio.client.connect import Client
from broker_trio.client.consume.queues.delivered import Delivered
from broker_trio.client.consume.workers import call_in_thread, seems_async
from broker_trio.worker.middleware import HandlerContext, call_in_contexts
from broker_trio.worker.signatures import ArgumentSource, name_handler, refuse_handler
from broker_trio.worker.unawaited import UnawaitedCalls


class HandlerClients(NamedTuple):
    """The worker's one client, for the event loop and for threads."""

    awaited: Client
    blocking: BlockingClient


@final
class ApplicationFunction:
    """A function with the source of each argument. Raises `InvalidArgument` if it cannot work."""

    def __init__(self, function: Callable[..., object], sources: Sequence[ArgumentSource]) -> None:
        self.name = name_handler(function)
        self._is_async = seems_async(function)
        if inspect.isgeneratorfunction(function) or inspect.isasyncgenfunction(function):
            raise refuse_handler(function, "it is a generator function, whose body would never run")
        if self._is_async and ArgumentSource.BLOCKING_CLIENT in sources:
            why = "a BlockingClient would block the event loop: take a Client, or use a plain def"
            raise refuse_handler(function, why)
        if not self._is_async and ArgumentSource.CLIENT in sources:
            function = UnawaitedCalls(function).call
        self._function = function
        self._sources = sources
        self.takes_only_payload = list(sources) == [ArgumentSource.PAYLOAD]
        self.call: Callable[..., Any] = function if self._is_async else self._call_blocking

    def list_arguments(
        self, payload: object, message: object, clients: HandlerClients
    ) -> list[object]:
        arguments: list[object] = []
        for source in self._sources:
            if source is ArgumentSource.PAYLOAD:
                arguments.append(payload)
            elif source is ArgumentSource.MESSAGE:
                arguments.append(message)
            elif source is ArgumentSource.CLIENT:
                arguments.append(clients.awaited)
            else:
                arguments.append(clients.blocking)
        return arguments

    async def _call_blocking(self, *arguments: object) -> None:
        result = await call_in_thread(self._function, *arguments)
        if inspect.isawaitable(result):  # a plain wrapper around an `async def`
            await result

    async def call_inside(
        self, contexts: list[HandlerContext], messages: Sequence[Delivered], arguments: list[object]
    ) -> None:
        """Call it for these messages, inside of the contexts of their middleware."""
        if contexts:
            call = partial(self._function, *arguments)
            await call_in_contexts(contexts, messages, call, is_async=self._is_async)
        else:
            await self.call(*arguments)

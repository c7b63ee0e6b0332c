"""Joins the handlers of one consumer group, and calls the right one for each message.

A *handler* is an application's function that is declared with `Worker.handler`. A client can be
only one member of a group, so the handlers of a group share one subscription. It has the topics and
tags of all of them, and their options, which must be equal. Only `retry_delay` may differ.
"""

import inspect
from bisect import bisect_left
from collections.abc import Awaitable, Callable, Sequence
from copy import copy
from dataclasses import dataclass, field, replace
from functools import partial
from time import perf_counter
from typing import Any, Final, final

from broker_trio.client.connect import Client
from broker_trio.client.consume.error_log import ConsumerLog
from broker_trio.client.consume.options import ConsumerOptions, SubscribeNames
from broker_trio.client.consume.queues.delivered import Delivered, Verdict
from broker_trio.client.consume.queues.retry_delays import read_schedule
from broker_trio.client.consume.sql_filter import SqlFilter
from broker_trio.client.consume.subscribe import Subscription
from broker_trio.client.consume.tag_filter import TagFilter, filters_of
from broker_trio.client.consume.workers import call_in_thread, seems_async
from broker_trio.client.errors import InvalidArgument
from broker_trio.client.produce.codecs import Codec
from broker_trio.metrics.families_worker import HANDLER_SECONDS
from broker_trio.worker.middleware import Middleware, call_in_contexts
from broker_trio.worker.signatures import (
    ArgumentSource,
    name_handler,
    read_signature,
    refuse_handler,
)
from broker_trio.worker.stats import HandlerStats

BOUNDS: Final = tuple(map(float, HANDLER_SECONDS))  # floats compare faster with floats


class HandlerConflict(InvalidArgument):
    """Two handlers of one group want the same messages, or different options."""


@final
class DeclaredHandler:
    """A function with its subscription. Raises `InvalidArgument` if it cannot be a handler."""

    def __init__(
        self,
        function: Callable[..., object],
        options: ConsumerOptions,
        codec: Codec[Any] | None,
    ) -> None:
        self.name = name_handler(function)
        self.options = options
        self.schedule = read_schedule(options.retry_delay)
        if self.options.on_error != "retry":
            raise refuse_handler(
                function, "a worker logs and retries every exception: remove on_error"
            )
        if inspect.isgeneratorfunction(function) or inspect.isasyncgenfunction(function):
            raise refuse_handler(function, "it is a generator function, whose body would never run")
        self.call: Callable[..., Any] = (
            function if seems_async(function) else partial(_call_blocking, function)
        )
        self._function = function
        self.middleware: tuple[Middleware, ...] = ()  # of the included workers that it came from
        signature = read_signature(function, codec)
        self.decode = signature.decode
        self.takes_only_payload = signature.sources == (ArgumentSource.PAYLOAD,)
        self._sources = signature.sources

    def wrapped_in(self, middleware: Sequence[Middleware]) -> "DeclaredHandler":
        wrapped = copy(self)
        wrapped.middleware = (*middleware, *self.middleware)
        return wrapped

    async def call_inside(
        self, outer: Sequence[Middleware], message: Delivered, arguments: list[object]
    ) -> None:
        contexts = [middleware(message) for middleware in (*outer, *self.middleware)]
        await call_in_contexts(contexts, self._function, arguments)

    def list_arguments(self, payload: object, message: Delivered, mq: Client) -> list[object]:
        arguments: list[object] = []
        for source in self._sources:
            if source is ArgumentSource.PAYLOAD:
                arguments.append(payload)
            elif source is ArgumentSource.MESSAGE:
                arguments.append(message)
            else:
                arguments.append(mq)
        return arguments

    def tags(self, topic: str) -> frozenset[str]:
        """The tags that this handler wants of `topic`; empty if it does not filter by tag."""
        wanted = self.options.filters[topic]
        return wanted.tags if isinstance(wanted, TagFilter) else frozenset()


async def _call_blocking(function: Callable[..., object], *args: object) -> None:
    result = await call_in_thread(function, *args)
    if inspect.isawaitable(result):  # a plain wrapper around an `async def`
        await result


@dataclass(slots=True)
class TopicHandlers:
    """The handlers of one topic in a group: one for all its messages, or one for each tag."""

    stats: HandlerStats
    for_all: DeclaredHandler | None = None
    by_tag: dict[str, DeclaredHandler] = field(default_factory=dict)

    def find_overlap(self, tags: frozenset[str]) -> DeclaredHandler | None:
        """A handler that gets messages with one of these tags. No tags stand for all messages."""
        if self.for_all is not None:
            return self.for_all
        for tag, handler in self.by_tag.items():
            if not tags or tag in tags:
                return handler
        return None

    def join_filters(self) -> str | SqlFilter:
        """The filter that lets the messages of all these handlers through."""
        if self.for_all is None:
            return " || ".join(sorted(self.by_tag))
        wanted = self.for_all.options.filters[self.stats.topic]
        return wanted if isinstance(wanted, SqlFilter) else "*"


@final
class HandlerGroup:
    """The handlers of one consumer group."""

    def __init__(self, first: DeclaredHandler) -> None:
        self.first = first
        self.name = first.options.group
        self._topics: dict[str, TopicHandlers] = {}
        self._log = ConsumerLog(self.name)
        self.add(first)

    @property
    def stats(self) -> list[HandlerStats]:
        return [handlers.stats for handlers in self._topics.values()]

    def add(self, new: DeclaredHandler) -> None:
        """Add a handler to its group. Raises `HandlerConflict`."""
        self._check_fits(new)
        for topic in new.options.filters:
            if topic not in self._topics:
                self._topics[topic] = TopicHandlers(HandlerStats(self.name, topic))
            handlers = self._topics[topic]
            if tags := new.tags(topic):
                handlers.by_tag.update(dict.fromkeys(tags, new))
            else:
                handlers.for_all = new

    def _check_fits(self, new: DeclaredHandler) -> None:
        for option in ("lite_topics", *SubscribeNames.__annotations__):
            old_value = getattr(self.first.options, option)
            new_value = getattr(new.options, option)
            if old_value != new_value and option != "retry_delay":
                why = f"have {option}={old_value!r} and {option}={new_value!r}: make them equal"
                raise self._conflict(self.first, new, why)
        if new.options.is_lite and self._topics:
            raise self._conflict(self.first, new, "both want its lite topics: remove one")
        for topic in new.options.filters.keys() & self._topics.keys():
            old = self._topics[topic].find_overlap(new.tags(topic))
            if old is not None:
                why = f"both want messages of topic {topic}: filter by different tags"
                raise self._conflict(old, new, why)

    def _conflict(self, old: DeclaredHandler, new: DeclaredHandler, why: str) -> HandlerConflict:
        return HandlerConflict(
            f"handlers {old.name} and {new.name} of group {self.name} {why}, or give each "
            "handler a group of its own"
        )

    def subscribe(self, mq: Client, drain_s: float | None) -> Subscription:
        """The one subscription of all handlers. Each applies its own `retry_delay`."""
        joined = {topic: handlers.join_filters() for topic, handlers in self._topics.items()}
        options = replace(self.first.options, filters=filters_of(joined, joined), retry_delay=None)
        if drain_s is not None:
            options = replace(options, drain_s=drain_s)
        return mq.subscribe_with(options)

    def dispatcher(
        self, mq: Client, middleware: Sequence[Middleware]
    ) -> Callable[[Delivered], Awaitable[None]]:
        """Return the callback for `Subscription.each`. For speed, it is one long function."""
        topics = self._topics

        async def dispatch(message: Delivered) -> None:
            # A retry is stored in the group's retry topic, so it goes to the handlers of the topic
            # that it was first sent to. The stored topic wins, for a handler of dead letters.
            handlers = topics.get(message.record.topic) or topics.get(message.topic)
            if handlers is None:
                raise _make_no_handler_error(message)
            handler = handlers.for_all or handlers.by_tag.get(message.tag)
            if handler is None:
                raise _make_no_handler_error(message)

            message.schedule = handler.schedule
            stats = handlers.stats
            stats.in_flight += 1
            began = perf_counter()
            has_returned = False
            try:
                try:
                    payload = None if handler.decode is None else handler.decode(message.body)
                except Exception as error:  # noqa: BLE001 -- a codec may raise anything
                    # A payload that cannot be decoded would fail again, so it gets no retry.
                    self._reject(message, handler, error)
                    return
                if middleware or handler.middleware:
                    arguments = handler.list_arguments(payload, message, mq)
                    await handler.call_inside(middleware, message, arguments)
                elif handler.takes_only_payload:
                    await handler.call(payload)
                else:
                    await handler.call(*handler.list_arguments(payload, message, mq))
                has_returned = True
            finally:
                seconds = perf_counter() - began
                stats.in_flight -= 1
                stats.seconds += seconds
                stats.buckets[bisect_left(BOUNDS, seconds)] += 1
                # `chosen` is set by an explicit ack, retry or reject of the message. Without one,
                # a handler that returns has handled it, and one that raises has it retried.
                if has_returned and message.chosen is None:
                    stats.handled += 1
                else:
                    _count_verdict(stats, message)

        return dispatch

    def _reject(self, message: Delivered, handler: DeclaredHandler, error: Exception) -> None:
        cause = f"payload does not fit {handler.name}: {error}"
        message.reject(cause)
        fate = "skipped" if handler.options.broadcast else "now a dead letter"
        self._log.advise(f"a message of {message.topic} is {fate}: {cause}", perf_counter())


def _make_no_handler_error(message: Delivered) -> LookupError:
    """Build the error for a message without a handler, such as an older version's retry."""
    return LookupError(f"no handler for topic {message.topic} with tag {message.tag!r}")


def _count_verdict(stats: HandlerStats, message: Delivered) -> None:
    if message.chosen is None or message.chosen.verdict is Verdict.RETRY:
        stats.retried += 1
    elif message.chosen.verdict is Verdict.REJECTED:
        stats.rejected += 1
    else:
        stats.handled += 1
